// Keeps a command that was scheduled for a removed device from the next device of that name, and a delayed message
// from outlasting its device's erasure.
import { deviceTopicsOf } from '../../../protocols/mapping/device-topics.ts';
import type { DelayRefusal, Hub } from '../../../protocols/port/index.ts';
import { mqttTopicOf } from './kafka-target.ts';
import type { StoredMessage } from './records.ts';

export function checkRecipient(hub: Hub, message: StoredMessage): DelayRefusal | undefined {
  if (hub.erasures.coversDelayed(() => mqttTopicOf(hub, message), message.acceptedAtMs))
    return { refused: 'forbidden', message: "The messages of the topic's device are being erased." };
  const logins = hub.users.deviceLogins;
  if (logins === undefined) return undefined;
  const topic = mqttTopicOf(hub, message);
  const name = deviceTopicsOf(hub.settings).targetOf(topic);
  if (name === undefined) return undefined;
  // The command would get a stamp after the removal, so the name's next device could replay it.
  if (hub.users.devices.removed.has(name))
    return { refused: 'forbidden', message: `The device "${name}" has been removed.` };
  const removedAtMs = hub.users.get(name) === undefined ? logins.formerRemovalMs(name) : undefined;
  const startMs = removedAtMs === undefined ? logins.historyStartMs(name) : removedAtMs + 1;
  if (message.acceptedAtMs >= (startMs ?? 0)) return undefined;
  return { refused: 'forbidden', message: `The command was for an earlier device named "${name}".` };
}
