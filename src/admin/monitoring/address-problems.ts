// The problems about commands that were sent to a wrong address.
import type { WrongAddress } from '../../../protocols/port/devices.ts';
import type { Principal } from '../../../protocols/port/index.ts';
import { isDevice } from '../commands/recipients.ts';
import type { AdminTarget } from '../http/target.ts';

const QUOTED_LENGTH_MAX = 128;

/** Keys and names are shown only to a user who may read the topic. */
export async function* wrongAddressMessages(
  target: AdminTarget,
  principal: Principal,
): AsyncGenerator<{ readonly topic: string; readonly message: string }> {
  const { access } = target.hub;
  for (const address of target.messaging?.devices.wrongAddresses() ?? []) {
    const { topic, reason, device } = address;
    if (!access.allows(principal, 'describe', 'topic', topic)) continue;
    if (reason === 'unknown' && (await isDevice(target, device).catch(() => false))) continue;
    const text = access.allows(principal, 'read', 'topic', topic) ? describe(address) : SUMMARIES[reason];
    yield { topic, message: `a command in topic "${topic}" ${text}` };
  }
}

const SUMMARIES = {
  'wrong-key': "was dropped, because its key is not its device's MQTT topic",
  removed: 'was dropped, because its device was removed',
  unknown: 'asks for a receipt, but no device has its name',
} as const;

function describe({ reason, device, mqttTopic, key = '', rightKey }: WrongAddress): string {
  if (reason === 'removed') return `was dropped, because device ${quote(device)} was removed`;
  if (reason === 'unknown')
    return `asks for a receipt, but no device is named ${quote(device)}; unless a gateway receives it, correct the name or add the device`;
  const fix =
    rightKey === undefined
      ? `send the header mqtt.topic with a topic that matches ${quote(mqttTopic)}`
      : `use the key ${quote(rightKey)}, without quotes`;
  return `was dropped, because its key ${quote(key)} does not lead to device ${quote(device)}; ${fix}`;
}

function quote(text: string): string {
  return JSON.stringify(text.slice(0, QUOTED_LENGTH_MAX));
}
