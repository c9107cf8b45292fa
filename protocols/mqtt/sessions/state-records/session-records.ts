// Record formats of `__mqtt_sessions`. A key is a kind byte followed by the UTF-8 client ID; a value starts with its
// version. A client's records share one partition, so related changes are written as one atomic batch.
//
//   s  session: number, expiry interval, disconnect time, will, owner; optionally, the interrupted stamp
//   u  a chunk of subscriptions (subscription-record.ts)
//      or the held commands of an added device (held-record.ts)
//   b  base cursors (delivery-record.ts)
//   c  cursor overrides and in-flight messages (delivery-record.ts)
//   k  a checkpoint of cursors that sessions share, keyed by snapshot ID (delivery-record.ts)
//   r  inbound QoS 2 publishes awaiting PUBREL, and the offsets up to which that list is complete
//   w  the will of a connection without a persistent session (will-record.ts)
//   o  in a cluster, the connection that holds the client ID (holder-record.ts)
//   p  the last client event of a client ID (presence-record.ts)
//   d  the last state of a device (device-state.ts)
//   a  the applied addition or removal of a device (added-record.ts)
//   q  QoS 2 recovery checkpoints, keyed by topic ID (log-positions.ts)
//   g, h  shared groups, keyed by filter (share-record.ts)
//   x  an unused backlog index, with an empty ID; deleted at the start
//   y  the stamp ceiling, with an empty ID (stamp-record.ts)

import { pack, unpack } from 'msgpackr/pack';
import type { Principal } from '../../../port/index.ts';
import type { QoS } from '../../wire/packets/publish.ts';
import type { LogPosition } from './log-positions.ts';
import { openRecord, readList, readPositions, writePositions } from './log-positions.ts';
import { packetIdsOf } from './packet-id-set.ts';
import type { RecordParser } from './record-bytes.ts';
import { RecordUnreadable, RecordWriter } from './record-bytes.ts';
import type { StoredSubscription } from './subscription-record.ts';
import { decodeQos, readSubscription } from './subscription-record.ts';

export const SESSIONS_TOPIC = '__mqtt_sessions';

export const RECORD_KIND = {
  SESSION: 0x73,
  SUBSCRIPTIONS: 0x75,
  CURSORS: 0x62,
  DELIVERY: 0x63,
  CHECKPOINT: 0x6b,
  RECEIVED: 0x72,
  QOS2_CHECKPOINT: 0x71,
  WILL: 0x77,
  HOLDER: 0x6f,
  PRESENCE: 0x70,
  DEVICE: 0x64,
  ADDED: 0x61,
  SHARED: 0x67,
  SHARED_CURSORS: 0x68,
  BACKLOG_INDEX: 0x78,
  STAMP_CEILING: 0x79,
  SILENCE: 0x7a,
} as const;
export type RecordKind = (typeof RECORD_KIND)[keyof typeof RECORD_KIND];

/** Version 1 embeds the subscriptions and has no will principal. */
const SESSION_VERSION = 2;
const RECEIVED_VERSION = 1;
/** Adds {@link StoredReceived.scan}. Only cluster members write it. */
const RECEIVED_SCAN_VERSION = 2;
/** Starts with a byte that is 1 if the record has a scan, and a bitmap of further packet IDs. */
const RECEIVED_BITMAP_VERSION = 3;
/** Stands for the position of a publish that was stored in a bitmap. No topic has this ID. */
const NO_POSITION: LogPosition = { topicId: '-', partition: 0, offset: 0 };
export const SESSION_NUMBER_LIMIT = 2 ** 47;
/** Session Expiry Interval of a session that never expires (section 3.1.2.11.2). */
export const NEVER_EXPIRES = 0xffff_ffff;

export interface StoredSession {
  /** Distinguishes successive sessions of one client ID. Less than 2^48. */
  readonly sessionNumber: number;
  readonly expirySeconds: number;
  /** Milliseconds since the epoch; −1 while its client is connected. */
  readonly disconnectedAtMs: number;
  readonly will: StoredWill | undefined;
  /** The owning user, as last connected. Absent if the session was stored while security was disabled. */
  readonly owner?: Principal | undefined;
  /** The session is only an added device's queue, and no persistent connection that got a CONNACK has ended since. */
  readonly isPrepared?: boolean | undefined;
  /**
   * Set from the first CONNECT to a prepared session. A device whose record lacks it may
   * rely on the prepared subscriptions as its own.
   */
  readonly wasPrepared?: boolean | undefined;
  /** The latest connection's session ends with it, so only its commands are stored. Implies `isPrepared`. */
  readonly isQueueOnly?: boolean | undefined;
  /** The device had connected before the session became `isPrepared`. */
  readonly hasConnected?: boolean | undefined;
  /** Every connection so far had an empty client ID. Release 0.10.0 ignores this. */
  readonly hasOnlyStandIns?: boolean | undefined;
  /**
   * Set once a connection has ended without storing its progress, as in a crash. The messages up to this arrival stamp may
   * have been sent, although they are not in flight. Release 0.11.0 ignores this.
   */
  readonly interruptedStamp?: number | undefined;
}

/** Whether a crash may have lost the record that a message was sent. A message without a stamp has 0. */
export function mayHaveBeenSent(interruptedStamp: number | undefined, stamp = 0): boolean {
  return interruptedStamp !== undefined && stamp <= interruptedStamp;
}

/** Whether no client knows of the session, which has no connection. */
export function isQueue({ isPrepared, isQueueOnly, disconnectedAtMs }: StoredSession): boolean {
  return isPrepared === true && (disconnectedAtMs >= 0 || isQueueOnly === true);
}

/** Whether the session's device has never connected. */
export function isUnused(
  session: Pick<StoredSession, 'isPrepared' | 'hasConnected' | 'disconnectedAtMs'> | undefined,
): boolean {
  return session?.isPrepared === true && !session.hasConnected && session.disconnectedAtMs >= 0;
}

/** Whether the session's device has connected with its name as the client ID. */
export function hasUsedName(session: StoredSession): boolean {
  return !isUnused(session) && !session.hasOnlyStandIns;
}

export interface StoredWill {
  readonly topic: string;
  readonly payload: Buffer;
  readonly qos: QoS;
  readonly retain: boolean;
  /** The encoded will properties from CONNECT, without the length prefix. */
  readonly properties: Buffer;
  readonly delaySeconds: number;
  /** The principal that publishes the will; undefined in version 1. */
  readonly principal: Principal | undefined;
}

export interface StoredReceived {
  /** Every publish of the session below these positions has been released or is listed in `publishes`. */
  readonly completeUpTo: readonly LogPosition[];
  readonly publishes: readonly ReceivedPublish[];
  /** The packet IDs of further publishes; see packet-id-set.ts. Decoding moves them to `publishes`. */
  readonly bitmap?: Uint8Array | undefined;
  /** In a cluster, set while the logs may hold publishes that are missing from `publishes`. */
  readonly scan?: PublishScan;
}

/** Selects the records from `starts` on whose publish number is at least `firstNumber`. */
export interface PublishScan {
  readonly firstNumber: number;
  readonly starts: readonly LogPosition[];
}

export interface ReceivedPublish extends LogPosition {
  readonly packetId: number;
}

export function recordKey(kind: RecordKind, id: string): Buffer {
  const key = Buffer.allocUnsafe(1 + Buffer.byteLength(id));
  key[0] = kind;
  key.write(id, 1, 'utf8');
  return key;
}

export function idOfKey(key: Buffer): string {
  return key.toString('utf8', 1);
}

/** Session record flags. */
const FLAG = {
  WILL: 1,
  CONNECTED: 2,
  OWNER: 4,
  PREPARED: 8,
  WAS_PREPARED: 16,
  QUEUE_ONLY: 32,
  HAS_CONNECTED: 64,
  ONLY_STAND_INS: 128,
} as const;

export function encodeSession(session: StoredSession): Buffer {
  const { will, owner, disconnectedAtMs } = session;
  const writer = new RecordWriter();
  writer.byte(SESSION_VERSION);
  writer.byte(
    (will ? FLAG.WILL : 0) |
      (disconnectedAtMs < 0 ? FLAG.CONNECTED : 0) |
      (owner ? FLAG.OWNER : 0) |
      (session.isPrepared ? FLAG.PREPARED : 0) |
      (session.wasPrepared ? FLAG.WAS_PREPARED : 0) |
      (session.isQueueOnly ? FLAG.QUEUE_ONLY : 0) |
      (session.hasConnected ? FLAG.HAS_CONNECTED : 0) |
      (session.hasOnlyStandIns ? FLAG.ONLY_STAND_INS : 0),
  );
  writer.integer(session.sessionNumber);
  writer.integer(session.expirySeconds);
  writer.integer(Math.max(0, disconnectedAtMs));
  if (will) writeWill(writer, will);
  if (owner) writer.bytes(packOwner(owner));
  if (session.interruptedStamp !== undefined) writer.integer(session.interruptedStamp);
  return writer.finish();
}

/** The fields after the address are optional. */
function packOwner({
  name,
  listener,
  remoteAddress,
  generation = 0,
  subject,
  loginRules,
}: Principal): Buffer {
  const additions = [generation, subject ?? null, loginRules];
  while (additions.length > 0 && !additions.at(-1)) additions.pop();
  return pack([name, listener, remoteAddress, ...additions]);
}

/** These fields of a will's principal are stored outside the will: with the session's owner, or at the end of a will record. */
export function withWillIdentity(
  will: StoredWill,
  { generation, subject, loginRules }: Pick<Principal, 'generation' | 'subject' | 'loginRules'> = {},
): StoredWill {
  if (will.principal === undefined) return will;
  return {
    ...will,
    principal: {
      ...will.principal,
      ...(generation && { generation }),
      ...(subject && { subject }),
      ...(loginRules && { loginRules }),
    },
  };
}

type SessionHead = Pick<StoredSession, 'sessionNumber' | 'expirySeconds' | 'disconnectedAtMs'> & {
  readonly hasWill: boolean;
  readonly hasOwner: boolean;
  readonly isPrepared: boolean;
  readonly wasPrepared: boolean;
  readonly isQueueOnly: boolean;
  readonly hasConnected: boolean;
  readonly hasOnlyStandIns: boolean;
};

/** `subscriptions` is defined only for version 1 records, which embed them. */
export function decodeSession(value: Buffer): {
  readonly session: StoredSession;
  readonly subscriptions: readonly StoredSubscription[] | undefined;
} {
  const { version, parser } = openRecord(value, SESSION_VERSION);
  const head = readHead(parser);
  const { hasWill, hasOwner, isPrepared, wasPrepared, sessionNumber, expirySeconds, disconnectedAtMs } = head;
  const will = hasWill ? readWill(parser, version) : undefined;
  const owner = hasOwner ? readOwner(parser) : undefined;
  const session =
    owner === undefined
      ? { sessionNumber, expirySeconds, disconnectedAtMs, will }
      : {
          sessionNumber,
          expirySeconds,
          disconnectedAtMs,
          will: will && withWillIdentity(will, owner),
          owner,
          ...(isPrepared && { isPrepared }),
          ...(wasPrepared && { wasPrepared }),
          ...(head.isQueueOnly && { isQueueOnly: true }),
          ...(head.hasConnected && { hasConnected: true }),
          ...(head.hasOnlyStandIns && { hasOnlyStandIns: true }),
        };
  if (version === 1) return { session, subscriptions: readList(parser, 4, () => readSubscription(parser)) };
  if (parser.remaining === 0) return { session, subscriptions: undefined };
  return { session: { ...session, interruptedStamp: parser.integer() }, subscriptions: undefined };
}

/** Reads the fields that are indexed, without allocating the will. `willDelaySeconds` is −1 if there is none. */
export function summarizeSession(value: Buffer) {
  const { version, parser } = openRecord(value, SESSION_VERSION);
  const { hasWill, hasOwner, hasConnected, expirySeconds, disconnectedAtMs, ...head } = readHead(parser);
  const isPrepared = head.isPrepared && !hasConnected;
  const willDelaySeconds = hasWill ? skipWill(parser, version) : -1;
  const owner = hasOwner ? readOwner(parser) : undefined;
  const inlineSubscriptionCount =
    version > 1 ? 0 : readList(parser, 4, () => readSubscription(parser)).length;
  return { expirySeconds, disconnectedAtMs, willDelaySeconds, owner, isPrepared, inlineSubscriptionCount };
}

function readOwner(parser: RecordParser): Principal {
  try {
    const [name, listener, remoteAddress, generation, subject, loginRules] = unpack(
      parser.bytes(),
    ) as unknown[];
    if (typeof name === 'string' && typeof listener === 'string' && typeof remoteAddress === 'string') {
      return {
        name,
        listener,
        remoteAddress,
        ...(typeof generation === 'number' && generation > 0 && { generation }),
        ...(typeof subject === 'string' && { subject }),
        ...(typeof loginRules === 'string' && { loginRules }),
      };
    }
  } catch {
    // Invalid MessagePack is reported like an invalid field.
  }
  throw new RecordUnreadable('Session record has an invalid owner');
}

function readHead(parser: RecordParser): SessionHead {
  const flags = parser.byte();
  const sessionNumber = parser.integer();
  const expirySeconds = parser.integer();
  const endedAtMs = parser.integer();
  const disconnectedAtMs = (flags & FLAG.CONNECTED) === 0 ? endedAtMs : -1;
  return {
    sessionNumber,
    expirySeconds,
    disconnectedAtMs,
    hasWill: (flags & FLAG.WILL) !== 0,
    hasOwner: (flags & FLAG.OWNER) !== 0,
    isPrepared: (flags & FLAG.PREPARED) !== 0,
    wasPrepared: (flags & FLAG.WAS_PREPARED) !== 0,
    isQueueOnly: (flags & FLAG.QUEUE_ONLY) !== 0,
    hasConnected: (flags & FLAG.HAS_CONNECTED) !== 0,
    hasOnlyStandIns: (flags & FLAG.ONLY_STAND_INS) !== 0,
  };
}

export function writeWill(writer: RecordWriter, will: StoredWill): void {
  writer.string(will.topic);
  writer.bytes(will.payload);
  writer.byte(will.qos | (will.retain ? 4 : 0));
  writer.bytes(will.properties);
  writer.integer(will.delaySeconds);
  const { name = '', listener = '', remoteAddress = '' } = will.principal ?? {};
  writer.string(name);
  writer.string(listener);
  writer.string(remoteAddress);
}

export function readWill(parser: RecordParser, version: number): StoredWill {
  const topic = parser.string();
  const payload = parser.bytes();
  const bits = parser.byte();
  const properties = parser.bytes();
  const delaySeconds = parser.integer();
  const principal = version === 1 ? undefined : readPrincipal(parser);
  return {
    topic,
    payload,
    qos: decodeQos(bits),
    retain: (bits & 4) !== 0,
    properties,
    delaySeconds,
    principal,
  };
}

/** Validates the fields of {@link readWill}, and returns the delay in seconds. */
function skipWill(parser: RecordParser, version: number): number {
  parser.skipBytes();
  parser.skipBytes();
  decodeQos(parser.byte());
  parser.skipBytes();
  const delaySeconds = parser.integer();
  for (let strings = version === 1 ? 0 : 3; strings > 0; strings--) parser.skipBytes();
  return delaySeconds;
}

function readPrincipal(parser: RecordParser): Principal | undefined {
  const name = parser.string();
  const listener = parser.string();
  const remoteAddress = parser.string();
  return name === '' ? undefined : { name, listener, remoteAddress };
}

export function encodeReceived(received: StoredReceived): Buffer {
  const writer = new RecordWriter();
  if (received.bitmap === undefined) {
    writer.byte(received.scan === undefined ? RECEIVED_VERSION : RECEIVED_SCAN_VERSION);
  } else {
    writer.byte(RECEIVED_BITMAP_VERSION);
    writer.byte(Number(received.scan !== undefined));
    writer.bytes(received.bitmap);
  }
  writePositions(writer, received.completeUpTo);
  writer.integer(received.publishes.length);
  for (const { packetId, topicId, partition, offset } of received.publishes) {
    writer.integer(packetId);
    writer.topicId(topicId);
    writer.integer(partition);
    writer.integer(offset);
  }
  if (received.scan !== undefined) {
    writer.integer(received.scan.firstNumber);
    writePositions(writer, received.scan.starts);
  }
  return writer.finish();
}

export function decodeReceived(value: Buffer): StoredReceived {
  const { parser, version } = openRecord(value, RECEIVED_BITMAP_VERSION);
  let bitmap: Buffer | undefined;
  if (version === RECEIVED_BITMAP_VERSION) {
    parser.byte(); // read by hasPublishScan
    bitmap = parser.bytes();
  }
  const completeUpTo = readPositions(parser);
  const publishes = readList(parser, 5, () => ({
    packetId: parser.integer(),
    topicId: parser.topicId(),
    partition: parser.integer(),
    offset: parser.integer(),
  }));
  const received = withoutBitmap({ completeUpTo, publishes, bitmap });
  if (!hasPublishScan(value)) return received;
  return { ...received, scan: { firstNumber: parser.integer(), starts: readPositions(parser) } };
}

/** Moves the packet IDs of the bitmap to the list. */
export function withoutBitmap({ bitmap, ...received }: StoredReceived): StoredReceived {
  if (bitmap === undefined) return received;
  const unlisted = packetIdsOf(bitmap).map((packetId) => ({ packetId, ...NO_POSITION }));
  return { ...received, publishes: [...unlisted, ...received.publishes] };
}

export function hasPosition({ topicId }: ReceivedPublish): boolean {
  return topicId !== NO_POSITION.topicId;
}

export function hasPublishScan(receivedValue: Buffer): boolean {
  const version = receivedValue[0];
  return version === RECEIVED_BITMAP_VERSION ? receivedValue[1] === 1 : version === RECEIVED_SCAN_VERSION;
}
