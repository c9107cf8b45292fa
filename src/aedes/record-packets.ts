// Converts the records of other writers to aedes packets.

import { keyEquals } from '../../protocols/mapping/byte-keyed-cache.ts';
import type { Partition, RecordCursor, RecordMessage } from '../../protocols/port/index.ts';
import { ORIGIN_ATTRIBUTE } from '../../protocols/records/origin.ts';
import type { Port } from '../embedded/port.ts';
import type { AedesPacket, PacketProperties } from './packets.ts';

const ORIGIN_NAME = Buffer.from(ORIGIN_ATTRIBUTE);

/** Whether the current record was published with this origin. */
export function hasOrigin(cursor: RecordCursor, origin: Buffer): boolean {
  for (cursor.rewindAttributes(); cursor.nextAttribute();)
    if (keyEquals(ORIGIN_NAME, cursor.bytes, cursor.nameStart, cursor.nameEnd))
      return keyEquals(origin, cursor.bytes, cursor.itemStart, cursor.itemEnd);
  return false;
}

/** Converts the current record. Returns undefined if it has expired or its mapping rule disables delivery. */
export function recordToPacket(
  { messaging }: Port,
  cursor: RecordCursor,
  { topic, partition }: Partition,
): AedesPacket | undefined {
  const { bytes, valueStart, valueEnd } = cursor;
  const message = messaging.records.messageOf(cursor, topic, partition);
  if (!message.delivers || message.expired) return undefined;
  const { qos, retain, remainingMs } = message;
  const properties = toPacketProperties(message);
  return {
    cmd: 'publish',
    topic: message.topic,
    // MQTT has no null payload.
    payload: valueEnd < 0 ? Buffer.alloc(0) : Buffer.from(bytes.subarray(valueStart, valueEnd)),
    qos: qos === 1 || qos === 2 ? qos : 0,
    retain,
    dup: false,
    ...(Object.keys(properties).length > 0 && { properties }),
    // aedes compares this with the system clock.
    ...(Number.isFinite(remainingMs) && { messageExpiry: Date.now() + remainingMs }),
  };
}

function toPacketProperties(message: RecordMessage): PacketProperties {
  const { contentType, responseTopic, correlationData, payloadFormat, expirySeconds, remainingMs } = message;
  const properties: PacketProperties = {};
  if (contentType !== undefined) properties.contentType = contentType;
  if (responseTopic !== undefined) properties.responseTopic = responseTopic;
  if (correlationData !== undefined) properties.correlationData = correlationData;
  if (payloadFormat !== undefined) properties.payloadFormatIndicator = payloadFormat === 'utf8';
  if (expirySeconds !== undefined)
    properties.messageExpiryInterval = Math.min(expirySeconds, Math.ceil(remainingMs / 1000));
  if (message.userProperties.length > 0) properties.userProperties = toUserProperties(message);
  return properties;
}

/** Uses mqtt-packet's representation, in which a repeated name maps to an array. */
function toUserProperties({ userProperties }: RecordMessage): Record<string, string | string[]> {
  const byName = new Map<string, string | string[]>();
  for (const { name, value } of userProperties) {
    const existing = byName.get(name);
    byName.set(name, existing === undefined ? value : [existing, value].flat());
  }
  return Object.fromEntries(byName);
}
