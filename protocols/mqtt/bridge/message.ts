// The PUBLISH packets that cross a bridge. mqtt-packet holds user properties in an object, which loses their order, so
// properties are kept here as a list of encoded values.

import { malformed } from '../errors.ts';
import { PACKET_TYPE } from '../wire/packets/framing.ts';
import { PROPERTY, PROPERTY_RULES } from '../wire/packets/properties.ts';
import {
  publishBounds,
  type QoS,
  readPublish,
  variableByteIntegerLength,
  writeVariableByteInteger,
} from '../wire/packets/publish.ts';
import { DUP } from '../wire/packets/publish-writer.ts';
import type { KeptTime } from '../wire/records/arrival-time.ts';
import type { RawPacket } from './raw-packets.ts';

export interface Property {
  readonly id: number;
  /** The encoded value, including its length prefixes. */
  readonly value: Buffer;
}

export interface Message {
  readonly topic: string;
  readonly payload: Buffer;
  readonly qos: QoS;
  readonly retain: boolean;
  /** 0 at QoS 0. */
  readonly packetId: number;
  /** The DUP flag. */
  readonly isDuplicate?: boolean;
  /** The time of the message's record on the source hub; see record-time.ts. */
  readonly recordTime?: KeptTime | undefined;
  readonly properties: readonly Property[];
}

const FIXED_VALUE_BYTES = { byte: 1, 'two-byte': 2, 'four-byte': 4 } as const;

export function decodeMessage({ firstByte, body }: RawPacket, version: 4 | 5): Message {
  const bounds = publishBounds();
  readPublish(bounds, firstByte, body, 0, body.length, version);
  const { qos, retain, packetId } = bounds;
  return {
    topic: body.toString('utf8', bounds.topicStart, bounds.topicEnd),
    payload: body.subarray(bounds.payloadStart),
    qos,
    retain,
    packetId,
    isDuplicate: (firstByte & DUP) !== 0,
    recordTime: undefined,
    properties: splitProperties(body.subarray(bounds.propertiesStart, bounds.propertiesEnd)),
  };
}

/** Returns the packet up to its payload. */
export function encodeHeader(message: Message, version: 4 | 5): Buffer {
  const { topic, payload, qos, retain, packetId } = message;
  const fields = [encodeText(topic)];
  if (qos > 0) fields.push(Buffer.of(packetId >> 8, packetId & 0xff));
  if (version === 5) {
    const properties = joinProperties(message.properties);
    fields.push(encodeLength(properties.length), properties);
  }
  const length = fields.reduce((sum, field) => sum + field.length, payload.length);
  const firstByte =
    (PACKET_TYPE.PUBLISH << 4) | (message.isDuplicate ? DUP : 0) | (qos << 1) | Number(retain);
  return Buffer.concat([Buffer.of(firstByte), encodeLength(length), ...fields]);
}

export function joinProperties(properties: readonly Property[]): Buffer {
  const bytes = Buffer.allocUnsafe(properties.reduce((sum, { value }) => sum + 1 + value.length, 0));
  let at = 0;
  for (const { id, value } of properties) {
    bytes[at++] = id;
    at += value.copy(bytes, at);
  }
  return bytes;
}

/** Creates a property from one string, or from the name and value of a user property. */
export function textProperty(id: number, texts: readonly string[]): Property {
  return { id, value: Buffer.concat(texts.map(encodeText)) };
}

/** The inverse of {@link textProperty}. */
export function textsOf({ id, value }: Property): string[] {
  const end = 2 + value.readUInt16BE(0);
  const first = value.toString('utf8', 2, end);
  return id === PROPERTY.USER_PROPERTY ? [first, value.toString('utf8', end + 2)] : [first];
}

function splitProperties(bytes: Buffer): Property[] {
  const properties: Property[] = [];
  for (let at = 0; at < bytes.length;) {
    const id = bytes[at++]!;
    const end = valueEnd(bytes, id, at);
    if (end > bytes.length) throw malformed('PUBLISH is truncated in Properties');
    properties.push({ id, value: bytes.subarray(at, end) });
    at = end;
  }
  return properties;
}

function valueEnd(bytes: Buffer, id: number, start: number): number {
  const afterString = (at: number) => at + 2 + (((bytes[at] ?? 0) << 8) | (bytes[at + 1] ?? 0));
  const type = PROPERTY_RULES.get(id)?.type;
  if (type === undefined) throw malformed(`Unknown property 0x${id.toString(16)}`);
  if (type === 'string' || type === 'binary') return afterString(start);
  if (type === 'pair') return afterString(afterString(start));
  if (type !== 'variable') return start + FIXED_VALUE_BYTES[type];
  let at = start;
  while ((bytes[at++] ?? 0) >= 0x80);
  return at;
}

function encodeText(text: string): Buffer {
  const bytes = Buffer.allocUnsafe(2 + Buffer.byteLength(text));
  bytes.writeUInt16BE(bytes.write(text, 2));
  return bytes;
}

function encodeLength(length: number): Buffer {
  const bytes = Buffer.allocUnsafe(variableByteIntegerLength(length));
  writeVariableByteInteger(bytes, 0, length);
  return bytes;
}
