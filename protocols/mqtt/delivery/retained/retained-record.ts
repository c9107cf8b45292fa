// Record format of `__mqtt_retained`. The key is the MQTT topic. The value is big-endian:
//
//   version = 1   u8
//   QoS           u8
//   expiry        u8       position of the expiry value within the properties; 255 = none
//   timestamp     u48      of the source record, in epoch milliseconds
//   topic ID      u8 + n   of the source record
//   partition     u32      of the source record
//   offset        u48      of the source record
//   client ID     u16 + n  of the publisher; length 65535 = not published over MQTT
//   properties    u32 + n  in MQTT 5 encoding, without subscription identifiers
//   payload       the rest
//
// A message, tombstone or owner record has the arrival stamp of its source record as its `StateRecord.stamp`.
//
// Internal keys start with a zero byte, which an MQTT string cannot contain:
//
//   00 'p' topic ID 00 partition u32   tailer checkpoint: version u8, offset u48
//   00 'o' MQTT topic                  the user who published its message: version u8, name. In the topic's partition
//   00 's' MQTT topic                  a message that a later record has followed: version u8, its offset u48, its
//                                      stamp f64. In the topic's partition
//   00 'm'                             initialisation marker: version u8
//   00 'u' topic ID '/' partition '/' offset
//                                      the unretained commands among 4,096 offsets: version u8, then a bit for each
//                                      offset, lowest first, without trailing zero bytes. The key's numbers are decimal

import { Slabs } from '../../../../storage/base/slabs.ts';
import type { Owner } from '../../../access/owners.ts';
import type { StateRecord } from '../../../port/index.ts';
import type { QoS } from '../../wire/packets/publish.ts';
import type { StoredParts } from '../../wire/records/message-view.ts';
import type { RetainedEntry, SourcePartition } from './topic-index.ts';

const VERSION = 1;
const NO_EXPIRY = 255;
const NO_CLIENT = 0xffff;
const INTERNAL_KEY = 0x00;
const POSITION_KEY = 0x70;
const OWNER_KEY = 0x6f;
const SUPERSEDED_PREFIX = '\0s';
const SUPERSEDED_BYTES = 15;
const UNRETAINED_PREFIX = '\0u';

export const UNRETAINED_CHUNK_OFFSETS = 4096;

/** Total size of a value's fixed-width fields and length prefixes. */
const FIXED_BYTES = 3 + 6 + 1 + 4 + 6 + 2 + 4;

export interface RetainedMessage extends StoredParts {
  readonly source: SourcePartition;
  readonly sourceOffset: number;
}

interface RetainedFields {
  readonly qos: QoS;
  readonly expiryAt: number;
  readonly timestampMs: number;
  readonly source: SourcePartition;
  readonly sourceOffset: number;
  readonly clientId: Uint8Array | undefined;
  readonly properties: Uint8Array;
  readonly payload: Uint8Array;
}

/** Encoded size of a value, excluding the topic ID. */
export function retainedLength(clientIdBytes: number, propertyBytes: number, payloadBytes: number): number {
  return FIXED_BYTES + clientIdBytes + propertyBytes + payloadBytes;
}

const topicIdBytes = new WeakMap<SourcePartition, Uint8Array>();

function topicIdBytesOf(source: SourcePartition): Uint8Array {
  let bytes = topicIdBytes.get(source);
  if (bytes === undefined) {
    bytes = new TextEncoder().encode(source.topicId);
    topicIdBytes.set(source, bytes);
  }
  return bytes;
}

const slabs = new Slabs(32 * 1024);

export function encodeRetained(fields: RetainedFields): Buffer {
  const { source, clientId, properties, payload } = fields;
  const topicId = topicIdBytesOf(source);
  const length = retainedLength(clientId?.length ?? 0, properties.length, payload.length) + topicId.length;
  const value = slabs.allocate(length);
  let at = value.writeUInt8(VERSION, 0);
  at = value.writeUInt8(fields.qos, at);
  at = value.writeUInt8(fields.expiryAt < 0 ? NO_EXPIRY : fields.expiryAt, at);
  at = value.writeUIntBE(Math.max(fields.timestampMs, 0), at, 6);
  at = value.writeUInt8(topicId.length, at);
  value.set(topicId, at);
  at = value.writeUInt32BE(source.partition, at + topicId.length);
  at = value.writeUIntBE(fields.sourceOffset, at, 6);
  at = value.writeUInt16BE(clientId?.length ?? NO_CLIENT, at);
  if (clientId !== undefined) value.set(clientId, at);
  at = value.writeUInt32BE(properties.length, at + (clientId?.length ?? 0));
  value.set(properties, at);
  value.set(payload, at + properties.length);
  return value;
}

/** Returns undefined if the value is corrupt or has an unknown version. */
export function decodeRetained(bytes: Buffer): RetainedMessage | undefined {
  if (bytes.length < FIXED_BYTES || bytes[0] !== VERSION || bytes[1]! > 2) return undefined;
  const expiry = bytes[2]!;
  const topicIdEnd = 10 + bytes[9]!;
  const clientIdStart = topicIdEnd + 4 + 6 + 2;
  if (clientIdStart + 4 > bytes.length) return undefined;
  const clientIdBytes = bytes.readUInt16BE(topicIdEnd + 10);
  const clientIdEnd = clientIdBytes === NO_CLIENT ? clientIdStart : clientIdStart + clientIdBytes;
  const propertiesStart = clientIdEnd + 4;
  if (propertiesStart > bytes.length) return undefined;
  const propertiesEnd = propertiesStart + bytes.readUInt32BE(clientIdEnd);
  if (propertiesEnd > bytes.length) return undefined;
  if (expiry !== NO_EXPIRY && propertiesStart + expiry + 4 > propertiesEnd) return undefined;
  return {
    qos: bytes[1] as QoS, // checked above
    expiryAt: expiry === NO_EXPIRY ? -1 : expiry,
    timestampMs: bytes.readUIntBE(3, 6),
    source: {
      topicId: bytes.toString('utf8', 10, topicIdEnd),
      partition: bytes.readUInt32BE(topicIdEnd),
    },
    sourceOffset: bytes.readUIntBE(topicIdEnd + 4, 6),
    bytes,
    clientIdStart: clientIdBytes === NO_CLIENT ? -1 : clientIdStart,
    clientIdEnd: clientIdBytes === NO_CLIENT ? -1 : clientIdEnd,
    propertiesStart,
    propertiesEnd,
    payloadStart: propertiesEnd,
  };
}

/** Expiry time in epoch milliseconds; Infinity if the message does not expire. */
export function expiresAtMs({ bytes, timestampMs, expiryAt, propertiesStart }: RetainedMessage): number {
  if (expiryAt < 0) return Number.POSITIVE_INFINITY;
  return timestampMs + bytes.readUInt32BE(propertiesStart + expiryAt) * 1000;
}

/** Written once all partitions that predate the table have a checkpoint. */
export const MARKER_KEY = Buffer.from([INTERNAL_KEY, 0x6d]);
export const MARKER_VALUE = Buffer.from([VERSION]);

export function isInternalKey(key: Buffer): boolean {
  return key[0] === INTERNAL_KEY;
}

/** The record that names a topic's owner, or that deletes the name. */
export function ownerRecord(topic: string, owner: Owner): StateRecord {
  return {
    key: Buffer.from(`${String.fromCharCode(INTERNAL_KEY, OWNER_KEY)}${topic}`),
    value: owner === undefined ? null : Buffer.from(`${String.fromCharCode(VERSION)}${owner}`),
  };
}

/** Returns undefined if the record is not an owner record. */
export function decodeOwner({
  key,
  value,
}: StateRecord): { readonly topic: string; readonly owner: Owner } | undefined {
  if (key[1] !== OWNER_KEY) return undefined;
  return {
    topic: key.toString('utf8', 2),
    owner: value?.[0] === VERSION ? value.toString('utf8', 1) : undefined,
  };
}

/** The MQTT topic of a message, tombstone or owner record. */
export function topicOf(record: StateRecord): string {
  return (isInternalKey(record.key) ? decodeOwner(record)?.topic : undefined) ?? record.key.toString('utf8');
}

/** Identifies a message among those of its topic. */
export type SupersededMark = Pick<RetainedEntry, 'sourceOffset' | 'stamp'>;

export function supersededKey(topic: string): string {
  return SUPERSEDED_PREFIX + topic;
}

/** Returns undefined if the key is not a {@link supersededKey}. */
export function supersededTopicOf(key: string): string | undefined {
  return key.startsWith(SUPERSEDED_PREFIX) ? key.slice(SUPERSEDED_PREFIX.length) : undefined;
}

export function encodeSuperseded({ sourceOffset, stamp }: SupersededMark): Buffer {
  const value = Buffer.alloc(SUPERSEDED_BYTES);
  value[0] = VERSION;
  value.writeDoubleBE(stamp, value.writeUIntBE(sourceOffset, 1, 6));
  return value;
}

export function decodeSuperseded(value: Buffer | null): SupersededMark | undefined {
  if (value?.length !== SUPERSEDED_BYTES || value[0] !== VERSION) return undefined;
  return { sourceOffset: value.readUIntBE(1, 6), stamp: value.readDoubleBE(7) };
}

export function positionKey({ topicId, partition }: SourcePartition): Buffer {
  const key = Buffer.alloc(2 + Buffer.byteLength(topicId) + 5);
  key[0] = INTERNAL_KEY;
  key[1] = POSITION_KEY;
  key.write(topicId, 2);
  key.writeUInt32BE(partition, key.length - 4);
  return key;
}

/** Returns undefined if the key is not a checkpoint key. */
export function decodePositionKey(key: Buffer): SourcePartition | undefined {
  if (key.length < 7 || key[0] !== INTERNAL_KEY || key[1] !== POSITION_KEY) return undefined;
  return { topicId: key.toString('utf8', 2, key.length - 5), partition: key.readUInt32BE(key.length - 4) };
}

export function encodePosition(offset: number): Buffer {
  const value = Buffer.alloc(7);
  value[0] = VERSION;
  value.writeUIntBE(offset, 1, 6);
  return value;
}

export function decodePosition(value: Buffer): number | undefined {
  return value.length === 7 && value[0] === VERSION ? value.readUIntBE(1, 6) : undefined;
}

export interface UnretainedChunk extends SourcePartition {
  readonly startOffset: number;
  readonly bits: Uint8Array;
}

/** The key of the chunk that covers the offset. */
export function unretainedKey({ topicId, partition }: SourcePartition, offset: number): string {
  return `${UNRETAINED_PREFIX}${topicId}/${partition}/${offset - (offset % UNRETAINED_CHUNK_OFFSETS)}`;
}

export function isUnretainedKey(key: Buffer): boolean {
  return key.toString('latin1', 0, UNRETAINED_PREFIX.length) === UNRETAINED_PREFIX;
}

/** Returns a tombstone if no bit is set. */
export function encodeUnretained(bits: Uint8Array): Buffer | null {
  const length = bits.findLastIndex((byte) => byte !== 0) + 1;
  return length === 0 ? null : Buffer.concat([Buffer.of(VERSION), bits.subarray(0, length)]);
}

/** Returns undefined if the record is corrupt or has an unknown version. */
export function decodeUnretained(key: string, value: Buffer): UnretainedChunk | undefined {
  const fields = /^(.+)\/(\d+)\/(\d+)$/.exec(key.slice(UNRETAINED_PREFIX.length));
  if (fields === null || value[0] !== VERSION || value.length > 1 + UNRETAINED_CHUNK_OFFSETS / 8)
    return undefined;
  // A view would keep the record's whole batch in memory.
  const bits = new Uint8Array(value.subarray(1));
  return { topicId: fields[1]!, partition: Number(fields[2]), startOffset: Number(fields[3]), bits };
}

/** A message's key as an MQTT string. */
export function encodeTopic(topic: Buffer): Buffer {
  const encoded = Buffer.allocUnsafe(2 + topic.length);
  encoded.writeUInt16BE(topic.length, 0);
  encoded.set(topic, 2);
  return encoded;
}
