// Converts the records of other writers to aedes packets.

import { keyEquals } from '../../protocols/mapping/byte-keyed-cache.ts';
import { seekPublishedTopic } from '../../protocols/mapping/routing-headers.ts';
import type { Partition, RecordCursor } from '../../protocols/port/index.ts';
import { DECODED_HEADERS_MAX } from '../../protocols/records/decoded-headers.ts';
import { ORIGIN_ATTRIBUTE } from '../../protocols/records/origin.ts';
import { RECEIVED_ATTRIBUTE, RECEIVED_BYTES } from '../../storage/base/received-attribute.ts';
import { messageTimeMs } from '../../storage/base/wall-time.ts';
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
  { hub, messaging }: Port,
  cursor: RecordCursor,
  { topic, partition }: Partition,
): AedesPacket | undefined {
  const { bytes, valueStart, valueEnd } = cursor;
  const fields = readRecordFields(cursor);
  const mapping = messaging.records.mappingOf(cursor, topic, partition);
  if (!mapping.delivers) return undefined;
  const mqttField = (name: string): string | undefined =>
    fields.mqttFields.get(`mqtt.${name}`)?.toString('utf8');
  const expirySeconds = Number(mqttField('expiry') ?? Number.NaN);
  const received = fields.mqttFields.get(RECEIVED_ATTRIBUTE);
  const receivedAtMs =
    received?.length === RECEIVED_BYTES ? received.readUIntBE(0, RECEIVED_BYTES) : cursor.timestampMs;
  const expiresAtMs = messageTimeMs(hub.clock, receivedAtMs) + expirySeconds * 1000;
  if (expiresAtMs <= hub.clock.now()) return undefined;
  const qos = fields.isFromMqtt ? Number(mqttField('qos') ?? 0) : mapping.qos;
  const properties = toPacketProperties(fields, mqttField, expirySeconds);
  return {
    cmd: 'publish',
    topic: mapping.messageTopic,
    // MQTT has no null payload.
    payload: valueEnd < 0 ? Buffer.alloc(0) : Buffer.from(bytes.subarray(valueStart, valueEnd)),
    qos: qos === 1 || qos === 2 ? qos : 0,
    retain: mqttField('retain') === '1' && !mapping.ignoresRetain,
    dup: false,
    ...(properties === undefined ? {} : { properties }),
    ...(Number.isNaN(expirySeconds) ? {} : { messageExpiry: expiresAtMs }),
  };
}

interface RecordFields {
  readonly isFromMqtt: boolean;
  /** The attributes, or for a Kafka record the headers, whose names start with `mqtt.`. */
  readonly mqttFields: ReadonlyMap<string, Buffer>;
  readonly headers: readonly (readonly [name: string, value: string])[];
}

function readRecordFields(cursor: RecordCursor): RecordFields {
  const mqttFields = new Map<string, Buffer>();
  const headers: (readonly [string, string])[] = [];
  const { bytes } = cursor;
  const copyValue = (): Buffer =>
    Buffer.from(bytes.subarray(cursor.itemStart, Math.max(cursor.itemStart, cursor.itemEnd)));
  const name = (): string => bytes.toString('utf8', cursor.nameStart, cursor.nameEnd);
  cursor.rewindAttributes();
  while (cursor.nextAttribute()) if (cursor.itemEnd >= 0) mqttFields.set(name(), copyValue());
  const isFromMqtt = seekPublishedTopic(cursor);
  cursor.rewindHeaders();
  for (let count = 0; count < DECODED_HEADERS_MAX && cursor.nextHeader(); count++) {
    const headerName = name();
    if (!headerName.startsWith('mqtt.'))
      headers.push([headerName, cursor.itemEnd < 0 ? '' : copyValue().toString('utf8')]);
    else if (!isFromMqtt && cursor.itemEnd >= 0) mqttFields.set(headerName, copyValue());
  }
  return { isFromMqtt, mqttFields, headers };
}

function toPacketProperties(
  { mqttFields, headers }: RecordFields,
  mqttField: (name: string) => string | undefined,
  expirySeconds: number,
): PacketProperties | undefined {
  const properties: PacketProperties = {};
  const contentType = mqttField('content-type');
  const responseTopic = mqttField('response-topic');
  const correlationData = mqttFields.get('mqtt.correlation-data');
  const format = mqttField('payload-format');
  if (contentType !== undefined) properties.contentType = contentType;
  if (responseTopic !== undefined) properties.responseTopic = responseTopic;
  if (correlationData !== undefined) properties.correlationData = correlationData;
  if (format !== undefined) properties.payloadFormatIndicator = format === '1';
  if (!Number.isNaN(expirySeconds)) properties.messageExpiryInterval = expirySeconds;
  if (headers.length > 0) properties.userProperties = toUserProperties(headers);
  return Object.keys(properties).length > 0 ? properties : undefined;
}

/** Uses mqtt-packet's representation, in which a repeated name maps to an array. */
function toUserProperties(headers: RecordFields['headers']): Record<string, string | string[]> {
  const byName = new Map<string, string | string[]>();
  for (const [name, value] of headers) {
    const existing = byName.get(name);
    byName.set(name, existing === undefined ? value : [existing, value].flat());
  }
  return Object.fromEntries(byName);
}
