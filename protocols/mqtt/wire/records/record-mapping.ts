// The record attributes that preserve a PUBLISH's metadata.
// See message-view.ts for the inverse.

import { RECEIVED_ATTRIBUTE, RECEIVED_BYTES } from '../../../../storage/base/received-attribute.ts';
import type { Owner } from '../../../access/owners.ts';
import { ATTRIBUTE } from '../../../mapping/attribute-names.ts';
import { keyEquals } from '../../../mapping/byte-keyed-cache.ts';
import type { RecordCursor } from '../../../port/index.ts';
import { DELAY_ID_ATTRIBUTE } from '../../../records/delay-topic.ts';
import { ORIGIN_ATTRIBUTE } from '../../../records/origin.ts';
import { SCHEMA_ATTRIBUTE } from '../../../records/schema-attribute.ts';
import type { MessageProperties } from '../packets/message-properties.ts';

/** Reserved for the hub's headers. User properties with this prefix are dropped. */
export const RESERVED_PREFIX = 'mqtt.';
const RESERVED_PREFIX_BYTES = Buffer.from(RESERVED_PREFIX);

export function isReservedName(bytes: Uint8Array, start: number, end: number): boolean {
  if (end - start < RESERVED_PREFIX_BYTES.length) return false;
  for (let at = 0; at < RESERVED_PREFIX_BYTES.length; at++) {
    if (bytes[start + at] !== RESERVED_PREFIX_BYTES[at]) return false;
  }
  return true;
}

interface PublishAttributes {
  readonly origin?: Buffer | undefined;
  readonly topic: Uint8Array;
  readonly clientId: Uint8Array;
  readonly qos: 0 | 1 | 2;
  readonly retain: boolean;
  /** Stored only with `retain` or `isCommand`. */
  readonly owner?: Owner;
  /** Set for a command of the admin API, whose ID belongs to its sender. */
  readonly isCommand?: boolean;
  /** Stored only at QoS 2; 0 if absent. */
  readonly packetId: number;
  /** Set for persistent sessions. */
  readonly sessionNumber?: number | undefined;
  /** Set for a delayed message that is due. */
  readonly delayId?: string | undefined;
  /** See `ValidValue.schemaId`. */
  readonly schemaId?: Uint8Array | undefined;
  /** The hub's time, if the publisher chose the record's timestamp. */
  readonly receivedAtMs?: number | undefined;
}

/** Encodes source attributes. The topic is first, for fast lookup; the packet ID is last, for {@link patchPacketId}. */
export function encodeAttributes(
  publish: PublishAttributes,
  properties?: { readonly bytes: Buffer; readonly values: MessageProperties },
): Uint8Array {
  pairs.count = 0;
  addPair(ATTRIBUTE.TOPIC, publish.topic);
  addPair(ATTRIBUTE.CLIENT_ID, publish.clientId);
  addPair(ATTRIBUTE.QOS, DIGITS[publish.qos]!);
  if (publish.retain) addPair(ATTRIBUTE.RETAIN, DIGITS[1]!);
  if ((publish.retain || publish.isCommand) && publish.owner !== undefined)
    addPair(ATTRIBUTE.USER, Buffer.from(publish.owner));
  if (properties) addProperties(properties.bytes, properties.values);
  if (publish.delayId !== undefined) addPair(DELAY_ID_ATTRIBUTE, Buffer.from(publish.delayId));
  if (publish.origin !== undefined) addPair(ORIGIN_ATTRIBUTE, publish.origin);
  if (publish.schemaId !== undefined) addPair(SCHEMA_ATTRIBUTE, publish.schemaId);
  if (publish.receivedAtMs !== undefined) {
    const time = Buffer.allocUnsafe(RECEIVED_BYTES);
    time.writeUIntBE(publish.receivedAtMs, 0, RECEIVED_BYTES);
    addPair(RECEIVED_ATTRIBUTE, time);
  }
  const keepsPacketId = publish.qos === 2 && publish.packetId > 0;
  if (keepsPacketId) addPair(ATTRIBUTE.PACKET_ID, packetIdBytes(publish.sessionNumber));
  const encoded = encodePairs();
  if (keepsPacketId) patchPacketId(encoded, publish.packetId);
  return encoded;
}

const USER_NAME = Buffer.from(ATTRIBUTE.USER);

/** The {@link ATTRIBUTE.USER} of the cursor's record. Only the hub writes attributes, so no client can forge it. */
export function readUser(cursor: RecordCursor): Owner {
  for (cursor.rewindAttributes(); cursor.nextAttribute();)
    if (keyEquals(USER_NAME, cursor.bytes, cursor.nameStart, cursor.nameEnd))
      return cursor.bytes.toString('utf8', cursor.itemStart, cursor.itemEnd);
  return undefined;
}

function packetIdBytes(sessionNumber: number | undefined): Buffer {
  if (sessionNumber === undefined) return Buffer.alloc(2);
  const bytes = Buffer.alloc(PACKET_ID_BYTES);
  bytes.writeUIntBE(sessionNumber, 0, 6);
  return bytes;
}

/** Length of {@link ATTRIBUTE.PACKET_ID} with a session number. */
export const PACKET_ID_BYTES = 8;

export function readPacketId(
  bytes: Buffer,
  start: number,
): { readonly sessionNumber: number; readonly packetId: number } {
  return { sessionNumber: bytes.readUIntBE(start, 6), packetId: bytes.readUInt16BE(start + 6) };
}

/** Overwrites the packet ID in encoded QoS 2 attributes. */
export function patchPacketId(attributes: Uint8Array, packetId: number): void {
  attributes[attributes.length - 2] = packetId >> 8;
  attributes[attributes.length - 1] = packetId & 0xff;
}

/** The attributes of the current {@link encodeAttributes} call, in order. Names are ASCII. */
const pairs = { count: 0, names: [] as string[], values: [] as Uint8Array[] };

function addPair(name: string, value: Uint8Array): void {
  pairs.names[pairs.count] = name;
  pairs.values[pairs.count++] = value;
}

function addProperties(bytes: Buffer, values: MessageProperties): void {
  const addSlice = (name: string, start: number, end: number) => {
    if (start >= 0) addPair(name, bytes.subarray(start, end));
  };
  addSlice(ATTRIBUTE.CONTENT_TYPE, values.contentTypeStart, values.contentTypeEnd);
  addSlice(ATTRIBUTE.RESPONSE_TOPIC, values.responseTopicStart, values.responseTopicEnd);
  addSlice(ATTRIBUTE.CORRELATION_DATA, values.correlationDataStart, values.correlationDataEnd);
  const addNumber = (name: string, value: number) => {
    if (value >= 0) addPair(name, Buffer.from(String(value)));
  };
  addNumber(ATTRIBUTE.PAYLOAD_FORMAT, values.payloadFormat);
  addNumber(ATTRIBUTE.EXPIRY, values.expirySeconds);
}

/** Encodes the pairs as a flat MessagePack array. Assumes under 16 pairs, names under 32 bytes, values under 64 KiB. */
function encodePairs(): Uint8Array {
  const { names, values } = pairs;
  const count = pairs.count * 2;
  let size = count < 16 ? 1 : 3;
  for (let index = 0; index < pairs.count; index++) {
    const { length } = values[index]!;
    size += 1 + names[index]!.length + (length < 256 ? 2 : 3) + length;
  }
  const encoded = Buffer.allocUnsafe(size);
  let at =
    count < 16
      ? encoded.writeUInt8(0x90 | count, 0)
      : encoded.writeUInt16BE(count, encoded.writeUInt8(0xdc, 0));
  for (let index = 0; index < pairs.count; index++) {
    const name = names[index]!;
    const value = values[index]!;
    encoded[at++] = 0xa0 | name.length;
    for (let character = 0; character < name.length; character++) encoded[at++] = name.charCodeAt(character);
    if (value.length < 256) at = encoded.writeUInt8(value.length, encoded.writeUInt8(0xc4, at));
    else at = encoded.writeUInt16BE(value.length, encoded.writeUInt8(0xc5, at));
    encoded.set(value, at);
    at += value.length;
    // A value can be a view of a large packet.
    values[index] = DIGITS[0]!;
  }
  return encoded;
}

const DIGITS = ['0', '1', '2'].map((digit) => Buffer.from(digit));
