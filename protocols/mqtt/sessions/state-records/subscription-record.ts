// One chunk of a session's subscriptions in `__mqtt_sessions`; see sessions/persistence/subscription-chunks.ts.
//
//   key: `u`; two-byte chunk number; client ID
//   value: version = 1; count; per subscription: filter, QoS and option bits, identifier, start positions
//          then, per subscription with option bit 128: its `waitCount`
//
// The last chunk number is for ended subscriptions. Its count is 0, and is followed by
// a second count, and each subscription with its end positions.
import type { QoS } from '../../wire/packets/publish.ts';
import type { LogPosition } from './log-positions.ts';
import { openRecord, readList, readPositions, writePositions } from './log-positions.ts';
import type { RecordParser } from './record-bytes.ts';
import { RecordUnreadable, RecordWriter } from './record-bytes.ts';

const VERSION = 1;

export interface StoredSubscription {
  readonly filter: string;
  readonly qos: QoS;
  readonly noLocal: boolean;
  readonly retainAsPublished: boolean;
  /** Subscription Identifier; 0 if absent. */
  readonly identifier: number;
  /** Retained messages of the filter have not all been sent. */
  readonly isRetainedPending?: boolean;
  /** The pending or unacknowledged messages are the last values of a `$last/` subscription. */
  readonly isLast?: boolean | undefined;
  /** The hub made the subscription for an added device. */
  readonly isPrepared?: boolean;
  /** The connections that have subscribed, and ended without claiming the prepared subscription. */
  readonly waitCount?: number;
  /** The subscription's first offset in partitions where the session's cursor may be earlier, and its epoch starts. */
  readonly starts: readonly LogPosition[];
}

/** A subscription that still has records to receive after its UNSUBSCRIBE. */
export interface EndedSubscription extends StoredSubscription {
  /** Exclusive. It receives nothing from other partitions. */
  readonly ends: readonly LogPosition[];
}

/** Chunk numbers are two bytes. */
export const ENDED_CHUNK = 0xffff;
/** See held-record.ts. */
export const HELD_CHUNK = 0xfffe;
/** The chunks from here to {@link HELD_CHUNK} have owed topics. */
export const OWED_CHUNK = 0x8000;
const KEY_HEAD_BYTES = 3;

export function subscriptionsKey(kind: number, chunkNumber: number, clientId: string): Buffer {
  const key = Buffer.allocUnsafe(KEY_HEAD_BYTES + Buffer.byteLength(clientId));
  key[0] = kind;
  key.writeUInt16BE(chunkNumber, 1);
  key.write(clientId, KEY_HEAD_BYTES, 'utf8');
  return key;
}

export function decodeSubscriptionsKey(key: Buffer): { readonly number: number; readonly clientId: string } {
  if (key.length < KEY_HEAD_BYTES) throw new RecordUnreadable('Subscription record key is truncated');
  return { number: key.readUInt16BE(1), clientId: key.toString('utf8', KEY_HEAD_BYTES) };
}

export function encodeSubscriptions(subscriptions: readonly StoredSubscription[]): Buffer {
  const writer = new RecordWriter();
  writer.byte(VERSION);
  writer.integer(subscriptions.length);
  for (const subscription of subscriptions) writeSubscription(writer, subscription);
  for (const { waitCount } of subscriptions) if (waitCount) writer.integer(waitCount);
  return writer.finish();
}

export function decodeSubscriptions(value: Buffer): StoredSubscription[] {
  const { parser } = openRecord(value, VERSION);
  return readList(parser, 4, () => readSubscription(parser)).map((each) =>
    each.waitCount === undefined ? each : { ...each, waitCount: parser.integer() },
  );
}

export function encodeEnded(subscriptions: readonly EndedSubscription[]): Buffer {
  const writer = new RecordWriter();
  writer.byte(VERSION);
  writer.integer(0);
  writer.integer(subscriptions.length);
  for (const subscription of subscriptions) {
    writeSubscription(writer, subscription);
    writePositions(writer, subscription.ends);
  }
  return writer.finish();
}

export function decodeEnded(value: Buffer): EndedSubscription[] {
  const { parser } = openRecord(value, VERSION);
  if (parser.integer() > 0) return [];
  return readList(parser, 5, () => ({ ...readSubscription(parser), ends: readPositions(parser) }));
}

export function countSubscriptions(value: Buffer): number {
  return openRecord(value, VERSION).parser.count(4);
}

function writeSubscription(writer: RecordWriter, subscription: StoredSubscription): void {
  const { qos, noLocal, retainAsPublished, isRetainedPending, isLast, isPrepared, waitCount } = subscription;
  writer.string(subscription.filter);
  writer.byte(
    qos |
      (noLocal ? 4 : 0) |
      (retainAsPublished ? 8 : 0) |
      (isRetainedPending ? 16 : 0) |
      (isLast ? 32 : 0) |
      (isPrepared ? 64 : 0) |
      (waitCount ? 128 : 0),
  );
  writer.integer(subscription.identifier);
  writePositions(writer, subscription.starts);
}

export function readSubscription(parser: RecordParser): StoredSubscription {
  const filter = parser.string();
  const bits = parser.byte();
  const identifier = parser.integer();
  const starts = readPositions(parser);
  return {
    filter,
    qos: decodeQos(bits),
    noLocal: (bits & 4) !== 0,
    retainAsPublished: (bits & 8) !== 0,
    identifier,
    starts,
    ...((bits & 16) === 0 ? {} : { isRetainedPending: true }),
    ...((bits & 32) === 0 ? {} : { isLast: true }),
    ...((bits & 64) === 0 ? {} : { isPrepared: true }),
    ...((bits & 128) === 0 ? {} : { waitCount: 0 }),
  };
}

export function decodeQos(bits: number): QoS {
  const qos = bits & 3;
  if (qos === 3) throw new RecordUnreadable('State record has invalid QoS 3');
  return qos as QoS;
}
