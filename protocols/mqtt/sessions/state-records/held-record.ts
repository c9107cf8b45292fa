// The commands behind an added device's cursors that it has yet to receive; see fleet/commands/held-commands.ts.
//
//   key: the subscription chunk HELD_CHUNK
//   value: version = 1; 0; count; per command: topic ID, partition, offset, flags, sends, waits;
//     optionally, the notes: the first chunk of owed topics; declined filters; an oversized command's size, or 0; if it
//     is not 0, log ends;
//     optionally after that, the exemptions: count; per exemption: MQTT topic, stamp, offset, last stamp;
//     optionally after that, the number of further chunks of owed topics; count; per claim: filter, log ends
//   key: the subscription chunk OWED_CHUNK + n, for each further chunk of owed topics
//   value: version = 1; 0; topics
//
// Each reads as a chunk without subscriptions. The first is valid only while the delivery record has a flag, and the
// others only while the first counts them.
import { NO_ITEMS } from '../../../../storage/base/empty.ts';
import { STAMPS_PER_MS } from '../../../../storage/base/wall-time.ts';
import { type LogPosition, openRecord, readList, readPositions, writePositions } from './log-positions.ts';
import { type RecordParser, RecordWriter } from './record-bytes.ts';
import { HELD_CHUNK, OWED_CHUNK } from './subscription-record.ts';

export const OWED_CHUNKS_MAX = HELD_CHUNK - OWED_CHUNK;
/** The record is written whole. Further commands without a matching subscription wait in the log, and delay later ones. */
export const HELD_MAX = 4096;

const VERSION = 1;
const FIELDS = 6;
const EXEMPTION_FIELDS = 4;
/** Earlier releases also set the bit 4, which is ignored. */
const FLAG = { WAS_SENT: 1, UNREPEATABLE: 2 } as const;

export interface HeldCommand extends LogPosition {
  /** The device may have it. */
  readonly wasSent: boolean;
  /** It may have been sent at QoS 0 or 2, so it is dropped instead of being sent again. */
  readonly isUnrepeatable: boolean;
  /** The consecutive clean connections in which it was the oldest unacknowledged command. */
  readonly sends: number;
  /** The connections that have subscribed, and were lost without a filter for it. */
  readonly waits: number;
}

/** The log ends at which a device subscribed to a filter, while commands waited. */
export interface StoredClaim {
  readonly filter: string;
  readonly ends: readonly LogPosition[];
}

interface Exemption {
  readonly topic: string;
  readonly stamp: number;
  readonly offset: number;
  readonly lastStamp: number;
}

/** The facts about a device's queue that outlast a connection. Empty lists are omitted. */
export interface QueueNotes {
  /** The first chunk; see fleet/commands/owed-topics.ts. */
  readonly owedTopics?: readonly string[] | undefined;
  /** The further chunks. Release 0.10.0 omits them, and also lists topics that had no later command. */
  readonly moreOwedTopics?: readonly (readonly string[])[] | undefined;
  /** Derived for the notes of that release: the arrival stamp at which the connection ended. */
  readonly endStamp?: number | undefined;
  readonly claims?: readonly StoredClaim[] | undefined;
  /** The prepared filters whose commands the device has not wanted. */
  readonly declinedFilters?: readonly string[] | undefined;
  /** The payload size of a command that was given up, and the log ends at that time. */
  readonly oversized?: { readonly bytes: number; readonly ends: readonly LogPosition[] } | undefined;
  /** From release 0.10.0: each topic is owed if it has an unfinished command up to that arrival stamp. */
  readonly exemptions?: readonly Exemption[] | undefined;
}

export interface HeldRecord {
  readonly held?: readonly HeldCommand[] | undefined;
  readonly notes?: QueueNotes | undefined;
}

export function isEmptyHeldRecord({ held, notes }: HeldRecord): boolean {
  return !held?.length && !notes;
}

export function encodeHeld({ held: commands = [], notes }: HeldRecord): Buffer {
  const writer = new RecordWriter();
  writer.byte(VERSION);
  writer.integer(0);
  writer.integer(commands.length);
  for (const { topicId, partition, offset, wasSent, isUnrepeatable, sends, waits } of commands) {
    writer.topicId(topicId);
    writer.integer(partition);
    writer.integer(offset);
    writer.byte((wasSent ? FLAG.WAS_SENT : 0) | (isUnrepeatable ? FLAG.UNREPEATABLE : 0));
    writer.integer(sends);
    writer.integer(waits);
  }
  if (notes) {
    const { owedTopics = [], declinedFilters = [], exemptions = [], claims = [] } = notes;
    const moreOwedTopics = notes.moreOwedTopics ?? (claims.length > 0 ? [] : undefined);
    for (const list of [owedTopics, declinedFilters]) writeStrings(writer, list);
    writer.integer(notes.oversized?.bytes ?? 0);
    if (notes.oversized) writePositions(writer, notes.oversized.ends);
    if (moreOwedTopics || exemptions.length > 0) writer.integer(exemptions.length);
    for (const { topic, stamp, offset, lastStamp } of exemptions) {
      writer.string(topic);
      for (const value of [stamp, offset, lastStamp]) writer.integer(value);
    }
    for (const { length } of moreOwedTopics ? [moreOwedTopics, claims] : []) writer.integer(length);
    for (const { filter, ends } of claims) {
      writer.string(filter);
      writePositions(writer, ends);
    }
  }
  return writer.finish();
}

/** The topics that are owed for certain, in chunks, and those that are if they have a command up to a stamp. */
export function owedTopicsOf({
  owedTopics = [],
  moreOwedTopics,
  exemptions = [],
  endStamp,
}: QueueNotes = {}) {
  const possible = exemptions.map(({ topic, lastStamp }) => [topic, lastStamp] as const);
  for (const topic of moreOwedTopics ? [] : owedTopics)
    possible.push([topic, endStamp ?? Number.MAX_SAFE_INTEGER]);
  return {
    chunks:
      moreOwedTopics && owedTopics.length + moreOwedTopics.length > 0 ? [owedTopics, ...moreOwedTopics] : [],
    possible: possible.length > 0 ? new Map(possible) : undefined,
  };
}

/** The inverse of {@link owedTopicsOf}. */
export function owedNotesOf(
  chunks: readonly (readonly string[])[],
  possible: ReadonlyMap<string, number> | undefined,
): QueueNotes {
  const [owedTopics, ...moreOwedTopics] = chunks;
  const exemptions =
    possible && [...possible].map(([topic, lastStamp]) => ({ topic, stamp: 0, offset: 0, lastStamp }));
  return { ...(owedTopics && { owedTopics, moreOwedTopics }), ...(exemptions && { exemptions }) };
}

export function isOwedChunk(chunkNumber: number): boolean {
  return chunkNumber >= OWED_CHUNK && chunkNumber < HELD_CHUNK;
}

/** The further chunks of owed topics that are not the same array as before, by chunk number. */
export function changedOwedChunks(
  stored: QueueNotes['moreOwedTopics'] = NO_ITEMS,
  current: QueueNotes['moreOwedTopics'] = NO_ITEMS,
): Map<number, readonly string[]> | undefined {
  let changed: Map<number, readonly string[]> | undefined;
  for (let index = 0; index < Math.max(stored.length, current.length); index++)
    if (stored[index] !== current[index])
      changed = (changed ?? new Map()).set(OWED_CHUNK + index, current[index] ?? []);
  return changed;
}

export function encodeOwed(topics: readonly string[]): Buffer {
  const writer = new RecordWriter();
  writer.byte(VERSION);
  writer.integer(0);
  writeStrings(writer, topics);
  return writer.finish();
}

function decodeOwed(value: Buffer | undefined): string[] {
  const parser = value && openRecord(value, VERSION).parser;
  return parser?.integer() === 0 ? readStrings(parser) : [];
}

function writeStrings(writer: RecordWriter, list: readonly string[]): void {
  writer.integer(list.length);
  for (const item of list) writer.string(item);
}

function readStrings(parser: RecordParser): string[] {
  return readList(parser, 1, () => parser.string());
}

/**
 * @param chunks the session's other subscription records, by chunk number
 * @param disconnectedAtMs negative if it is not known
 */
export function decodeHeld(
  value: Buffer,
  chunks?: ReadonlyMap<number, Buffer | undefined>,
  disconnectedAtMs = -1,
): HeldRecord {
  const { parser } = openRecord(value, VERSION);
  if (parser.integer() > 0) return { held: [] };
  const held = readList(parser, FIELDS, () => {
    const position = { topicId: parser.topicId(), partition: parser.integer(), offset: parser.integer() };
    const flags = parser.byte();
    return {
      ...position,
      wasSent: (flags & FLAG.WAS_SENT) !== 0,
      isUnrepeatable: (flags & FLAG.UNREPEATABLE) !== 0,
      sends: parser.integer(),
      waits: parser.integer(),
    };
  });
  if (parser.remaining === 0) return { held };
  const [owedTopics, declinedFilters] = [readStrings(parser), readStrings(parser)];
  const bytes = parser.integer();
  const oversized = bytes > 0 && { bytes, ends: readPositions(parser) };
  const readOptional = <Item>(bytesMin: number, readItem: () => Item) =>
    parser.remaining > 0 ? readList(parser, bytesMin, readItem) : [];
  const exemptions = readOptional(EXEMPTION_FIELDS, () => ({
    topic: parser.string(),
    stamp: parser.integer(),
    offset: parser.integer(),
    lastStamp: parser.integer(),
  }));
  const moreOwedTopics =
    parser.remaining > 0 &&
    Array.from({ length: Math.min(parser.integer(), OWED_CHUNKS_MAX) }, (_, index) =>
      decodeOwed(chunks?.get(OWED_CHUNK + index)),
    );
  const claims = readOptional(2, () => ({ filter: parser.string(), ends: readPositions(parser) }));
  const notes = {
    ...(owedTopics.length > 0 && { owedTopics }),
    ...(moreOwedTopics
      ? { moreOwedTopics }
      : disconnectedAtMs >= 0 && { endStamp: Math.ceil(disconnectedAtMs + 1) * STAMPS_PER_MS }),
    ...(declinedFilters.length > 0 && { declinedFilters }),
    ...(oversized && { oversized }),
    ...(exemptions.length > 0 && { exemptions }),
    ...(claims.length > 0 && { claims }),
  };
  return { held, notes };
}
