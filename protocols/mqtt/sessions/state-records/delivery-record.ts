// A session's delivery state in `__mqtt_sessions`. The delivery record `c` has in-flight messages, and the cursors that
// differ from a snapshot of every partition: a shared checkpoint `k`, or the session's own base `b`. Changes are written
// in one batch.
//
//   b: version = 1; snapshot ID (position-snapshot.ts); positions
//   c: version = 2; has-subscriptions flag; positions if set; last packet ID; topic IDs; in-flight messages;
//      optionally, the messages lost to retention; optionally after that, a checkpoint's ID and its exceptions;
//      optionally after that, the passed stamp
//   k: a checkpoint, in the format of `b`. The sessions of one state partition share it.
//
// A checkpoint takes the place of the base. A stored session that has both stays correct without its checkpoint.
//
// Version 1 of `c` has the same layout but no base, so it lists every cursor.
import { NO_ENTRIES } from '../../../../storage/base/empty.ts';
import { type HeldCommand, isEmptyHeldRecord, type QueueNotes } from './held-record.ts';
import {
  type LogPosition,
  openRecord,
  readList,
  readPositions,
  skipPositions,
  writePositions,
} from './log-positions.ts';
import { RecordUnreadable, RecordWriter } from './record-bytes.ts';

const CURSORS_VERSION = 1;
const DELIVERY_VERSION = 2;
/** Added to the partition of a replay end, which is stored among the cursors. */
const REPLAY_END_BIAS = 2 ** 30;

export interface StoredCursors {
  /** The snapshot ID. Equal IDs mean equal positions, across all sessions. */
  readonly id: string;
  readonly positions: readonly LogPosition[];
}

export interface CheckpointReference {
  readonly id: string;
  /** Next offsets that differ from the checkpoint. {@link StoredDelivery.cursors} take precedence. */
  readonly exceptions: readonly LogPosition[];
  /**
   * Set if cursors lie before records that the session has passed as not matching. For this session, the records up to
   * this arrival stamp keep the MQTT topics that they had on arrival, so that a later mapping rule cannot queue them.
   */
  readonly passedStamp?: number | undefined;
}

export interface StoredDelivery {
  /**
   * Next offsets that differ from the base; undefined if the session has no subscriptions. A partition in neither
   * record is delivered from its beginning.
   */
  readonly cursors: readonly LogPosition[] | undefined;
  /** The offsets at which unfinished replays end, so that they cause no receipts after a reconnect. */
  readonly replayEnds?: readonly LogPosition[] | undefined;
  readonly lastPacketId: number;
  /** In original send order. */
  readonly inFlight: readonly StoredInFlight[];
  readonly lostToRetention?: number;
  /** Stored only with `cursors`. */
  readonly hasUnknownLoss?: boolean;
  /** No message has carried `polylog.skipped` since the last skip. Stored only with `cursors`. */
  readonly hasUnreportedSkips?: boolean;
  readonly checkpoint?: CheckpointReference | undefined;
  /** They have a record of their own, which an empty list deletes. Stored only with `cursors`. */
  readonly held?: readonly HeldCommand[] | undefined;
  /** Part of the record of `held`, and stored only with that. */
  readonly notes?: QueueNotes | undefined;
}

export type ExpectedAck = 'puback' | 'pubrec' | 'pubcomp';

export interface StoredInFlight extends LogPosition {
  readonly packetId: number;
  readonly awaited: ExpectedAck;
  /** The RETAIN flag as sent, which cannot be derived from the record. */
  readonly retain: boolean;
  /** Whether the message's outcome causes a receipt. */
  readonly wantsReceipt?: boolean | undefined;
  /** Set for a command of an added device: `HeldCommand.sends`, including this one. */
  readonly commandSends?: number | undefined;
}

/** The `commandSends` of a command that must not be repeated as a new message, because a later one has been sent. */
export const OVERTAKEN = 15;

/**
 * The commands among the in-flight messages of a session that ends. Only the oldest keeps its count, because it may have
 * kept the device from reading the others.
 */
export function unacknowledgedCommands(inFlight: readonly StoredInFlight[]): HeldCommand[] {
  return inFlight
    .filter(({ commandSends, awaited }) => commandSends && awaited !== 'pubcomp')
    .map(({ topicId, partition, offset, awaited, commandSends }, index) => ({
      topicId,
      partition,
      offset,
      wasSent: true,
      isUnrepeatable: awaited === 'pubrec' || commandSends === OVERTAKEN,
      sends: index === 0 && commandSends !== OVERTAKEN ? commandSends! : 0,
      waits: 0,
    }));
}

export function encodeCursors({ id, positions }: StoredCursors): Buffer {
  const writer = new RecordWriter();
  writer.byte(CURSORS_VERSION);
  writer.topicId(id);
  writePositions(writer, positions);
  return writer.finish();
}

export function decodeCursors(value: Buffer): StoredCursors {
  const { parser } = openRecord(value, CURSORS_VERSION);
  return { id: parser.topicId(), positions: readPositions(parser) };
}

/** {@link snapshotIdOf} needs no more of a record than this. */
export const SNAPSHOT_HEAD_BYTES = 40;

export function snapshotIdOf(value: Buffer): string {
  return openRecord(value, CURSORS_VERSION).parser.topicId();
}

const IN_FLIGHT_FIELDS = 5;
const EXPECTED_ACKS: readonly ExpectedAck[] = ['puback', 'pubrec', 'pubcomp'];

/** Bits of the byte that announces the cursors. */
const UNKNOWN_LOSS = 2;
const UNREPORTED_SKIPS = 4;
const HAS_HELD = 8;
/** `commandSends` takes the high bits of an in-flight message's flags. */
const SENDS_SHIFT = 4;

export function encodeDelivery(delivery: StoredDelivery): Buffer {
  const writer = new RecordWriter();
  writer.byte(DELIVERY_VERSION);
  const lossFlags =
    (delivery.hasUnknownLoss ? UNKNOWN_LOSS : 0) | (delivery.hasUnreportedSkips ? UNREPORTED_SKIPS : 0);
  writer.byte(
    delivery.cursors === undefined ? 0 : 1 | lossFlags | (isEmptyHeldRecord(delivery) ? 0 : HAS_HELD),
  );
  const replayEnds = delivery.replayEnds?.map((end) => ({
    ...end,
    partition: end.partition + REPLAY_END_BIAS,
  }));
  if (delivery.cursors !== undefined)
    writePositions(writer, replayEnds?.concat(delivery.cursors) ?? delivery.cursors);
  writer.integer(delivery.lastPacketId);
  const indexByTopicId = indexTopicIds(delivery.inFlight);
  writer.integer(indexByTopicId.size);
  for (const topicId of indexByTopicId.keys()) writer.topicId(topicId);
  writer.integer(delivery.inFlight.length);
  for (const sent of delivery.inFlight) {
    const { packetId, awaited, retain, wantsReceipt, commandSends = 0, topicId, partition, offset } = sent;
    writer.integer(packetId);
    writer.byte(
      EXPECTED_ACKS.indexOf(awaited) |
        (retain ? 4 : 0) |
        (wantsReceipt ? 8 : 0) |
        (commandSends << SENDS_SHIFT),
    );
    writer.integer(indexByTopicId.get(topicId) as number);
    writer.integer(partition);
    writer.integer(offset);
  }
  const { lostToRetention = 0, checkpoint } = delivery;
  if (lostToRetention > 0 || checkpoint !== undefined) writer.integer(lostToRetention);
  if (checkpoint !== undefined) {
    writer.topicId(checkpoint.id);
    writePositions(writer, checkpoint.exceptions);
    if (checkpoint.passedStamp !== undefined) writer.integer(checkpoint.passedStamp);
  }
  return writer.finish();
}

function indexTopicIds(inFlight: readonly StoredInFlight[]): ReadonlyMap<string, number> {
  if (inFlight.length === 0) return NO_ENTRIES;
  const indexes = new Map<string, number>();
  for (const { topicId } of inFlight) indexes.getOrInsert(topicId, indexes.size);
  return indexes;
}

/** Reads the fields that are indexed, without allocating the in-flight messages or the cursors. */
export function summarizeDelivery(value: Buffer): {
  inFlightCount: number;
  checkpointId: string | undefined;
} {
  const { parser } = openRecord(value, DELIVERY_VERSION);
  if (parser.byte() !== 0) skipPositions(parser);
  parser.integer();
  for (let remaining = parser.count(1); remaining > 0; remaining--) parser.topicId();
  const inFlightCount = parser.count(IN_FLIGHT_FIELDS);
  for (let fields = inFlightCount * IN_FLIGHT_FIELDS; fields > 0; fields--) parser.integer();
  if (parser.remaining > 0) parser.integer();
  return { inFlightCount, checkpointId: parser.remaining > 0 ? parser.topicId() : undefined };
}

/** Whether the session's record of held commands is valid. */
export function hasHeldCommands(deliveryValue: Buffer): boolean {
  return (deliveryValue[1]! & HAS_HELD) !== 0;
}

function isReplayEnd({ partition }: LogPosition): boolean {
  return partition >= REPLAY_END_BIAS;
}

export function decodeDelivery(value: Buffer): StoredDelivery {
  const { parser } = openRecord(value, DELIVERY_VERSION);
  const cursorFlags = parser.byte();
  const cursors = cursorFlags === 0 ? undefined : readPositions(parser);
  const lastPacketId = parser.integer();
  const topicIds = readList(parser, 1, () => parser.topicId());
  const inFlight = readList(parser, IN_FLIGHT_FIELDS, () => {
    const packetId = parser.integer();
    const bits = parser.byte();
    const awaited = EXPECTED_ACKS[bits & 3];
    const retain = (bits & 4) !== 0;
    const topicId = topicIds[parser.integer()];
    if (awaited === undefined || topicId === undefined)
      throw new RecordUnreadable('State record has an invalid in-flight message');
    const sent = {
      packetId,
      awaited,
      retain,
      topicId,
      partition: parser.integer(),
      offset: parser.integer(),
      ...(bits >> SENDS_SHIFT > 0 && { commandSends: bits >> SENDS_SHIFT }),
    };
    return (bits & 8) === 0 ? sent : { ...sent, wantsReceipt: true };
  });
  return {
    cursors,
    ...(cursors?.some(isReplayEnd) && {
      cursors: cursors.filter((cursor) => !isReplayEnd(cursor)),
      replayEnds: cursors
        .filter(isReplayEnd)
        .map((end) => ({ ...end, partition: end.partition - REPLAY_END_BIAS })),
    }),
    lastPacketId,
    inFlight,
    ...((cursorFlags & UNKNOWN_LOSS) !== 0 && { hasUnknownLoss: true }),
    ...((cursorFlags & UNREPORTED_SKIPS) !== 0 && { hasUnreportedSkips: true }),
    ...(parser.remaining > 0 && { lostToRetention: parser.integer() }),
    ...(parser.remaining > 0 && {
      checkpoint: {
        id: parser.topicId(),
        exceptions: readPositions(parser),
        ...(parser.remaining > 0 && { passedStamp: parser.integer() }),
      },
    }),
  };
}
