// Decides whether a record was meant for a device that it cannot reach.
import { isKnownDevice } from '../../../mapping/command-storage.ts';
import { deviceTopicsOf } from '../../../mapping/device-topics.ts';
import { mappingOf } from '../../../mapping/hub-mapping.ts';
import type { RecordTopic } from '../../../mapping/record-topic.ts';
import type { WrongAddress } from '../../../port/devices.ts';
import type { Hub, RecordCursor } from '../../../port/index.ts';

const KEY_BYTES_MAX = 2048;

export type AddressFault = Pick<WrongAddress, 'reason' | 'device' | 'mqttTopic' | 'key' | 'rightKey'>;

/** @param topic has read the cursor's record */
export function addressFaultOf(
  hub: Hub,
  kafkaTopic: string,
  cursor: RecordCursor,
  { by, text: mqttTopic }: RecordTopic,
): AddressFault | undefined {
  const { added, removed } = hub.users.devices;
  const device = deviceTopicsOf(hub.settings).targetOf(mqttTopic);
  if (device !== undefined && (device.startsWith('@') || added.has(device))) return undefined;
  if (device !== undefined && removed.has(device)) return { reason: 'removed', device, mqttTopic };
  // A rule copies the quotes of a key into the MQTT topic.
  const mayHaveWrongKey = by === 'name' || (by === 'rule' && device !== undefined);
  const fault = mayHaveWrongKey ? keyFaultOf(hub, kafkaTopic, cursor) : undefined;
  return fault ?? (device === undefined ? undefined : { reason: 'unknown', device, mqttTopic });
}

function keyFaultOf(
  hub: Hub,
  kafkaTopic: string,
  { bytes, keyStart, keyEnd }: RecordCursor,
): AddressFault | undefined {
  if (keyStart < 0 || keyEnd - keyStart > KEY_BYTES_MAX) return undefined;
  const topics = deviceTopicsOf(hub.settings);
  const key = bytes.toString('utf8', keyStart, keyEnd);
  const text = unquoted(key);
  const device = topics.targetOf(text) ?? text;
  if (!isKnownDevice(hub, device)) return undefined;
  const mqttTopic =
    device === text
      ? (topics.commandTopic({ kind: 'device', name: device }) ?? topics.filters('commands', device)[0])
      : text;
  if (mqttTopic === undefined) return undefined;
  if (hub.users.devices.removed.has(device)) return { reason: 'removed', device, mqttTopic };
  const reachesDevice = (candidate: string) =>
    topics.targetOf(
      mappingOf(hub).topicOfUnstored(kafkaTopic, { key: Buffer.from(candidate), headers: [] }),
    ) === device;
  return { reason: 'wrong-key', device, mqttTopic, key, rightKey: [text, mqttTopic].find(reachesDevice) };
}

/** Kafka Connect's JSON converter writes a string in quotes, or as the `payload` beside its schema. */
function unquoted(key: string): string {
  if (!key.startsWith('"') && !key.startsWith('{"schema"')) return key;
  try {
    const value = JSON.parse(key);
    const text: unknown = value.payload ?? value;
    return typeof text === 'string' ? text : key;
  } catch {
    return key;
  }
}
