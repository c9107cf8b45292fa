// A closed segment's age, for both retention and compaction.
import { RECEIVED_ATTRIBUTE, RECEIVED_BYTES } from '../base/received-attribute.ts';
import { StorageError } from '../errors.ts';
import { readLastRecord } from '../recovery/last-record.ts';
import { type AgedSegment, type ClockReading, segmentAgeMs } from '../segments/retention.ts';
import type { Segment } from '../segments/segment.ts';
import type { SegmentTimes } from '../segments/segment-index.ts';
import type { StoreContext } from '../store-context.ts';
import type { LogContext } from './log-context.ts';

type Log = Pick<LogContext, 'partition'>;

const READ_BYTES = 1024 * 1024;
/** The attribute's name and its value's prefix. A payload with these bytes only keeps its segment for the full time. */
const ENCODED_ATTRIBUTE = Buffer.of(...Buffer.from(RECEIVED_ATTRIBUTE), 0xc4, RECEIVED_BYTES);

const results = new WeakMap<Segment, boolean>();
/** The arrival stamp of each segment's last record, or 0 if it has none. */
const lastStamps = new WeakMap<Segment, number>();

export function toAgedSegment(segment: Segment, times: SegmentTimes): AgedSegment {
  const { appendedAtMonotonicMs } = segment;
  return { maxTimestampMs: times.maxTimestampMs, appendedAtMs: times.appendedAtMs, appendedAtMonotonicMs };
}

/**
 * Whether a closed segment is past its retention, which counts from the arrival of its last record. The arrival stamp is in
 * the segment, so every copy has the same age. The segment is read only if its timestamps are old and its file is not.
 */
export async function isPastRetention(
  store: StoreContext,
  log: Log,
  segment: Segment,
  times: SegmentTimes,
  now: ClockReading,
  retentionMs: number,
): Promise<boolean> {
  if (segmentAgeMs(toAgedSegment(segment, times), now) <= retentionMs) return false;
  if (retentionAgeMs(store, segment, times, now) > retentionMs) return true;
  if ((await readArrivalMs(store, log, segment)) === undefined) await hasDeviceTimestamps(log, segment);
  return retentionAgeMs(store, segment, times, now) > retentionMs;
}

/** The age by what has been read of the segment so far. It is never too large. */
export function retentionAgeMs(
  store: StoreContext,
  segment: Segment,
  times: SegmentTimes,
  now: ClockReading,
): number {
  const keepsTimestamps = lastStamps.has(segment) && results.get(segment) === false;
  const maxTimestampMs = arrivalMs(store, segment) ?? (keepsTimestamps ? times.maxTimestampMs : -1);
  return segmentAgeMs(toAgedSegment(segment, { ...times, maxTimestampMs }), now);
}

/** When a closed segment's last record arrived. Undefined if it is imported, not above the cutoff, or damaged. */
export async function readArrivalMs(
  store: StoreContext,
  { partition }: Log,
  segment: Segment,
): Promise<number | undefined> {
  if (!lastStamps.has(segment)) {
    try {
      const { stamp } = await readLastRecord({
        logStartOffset: Math.max(segment.baseOffset, partition.logStartOffset),
        logEndOffset: segment.endOffset,
        read: (...range) => partition.read(...range),
      });
      lastStamps.set(segment, stamp);
    } catch (error) {
      if (!(error instanceof StorageError && error.code === 'corrupt')) throw error;
    }
  }
  return arrivalMs(store, segment);
}

function arrivalMs({ arrivals, retentionCutoff }: StoreContext, segment: Segment): number | undefined {
  const stamp = lastStamps.get(segment) ?? 0;
  return stamp > retentionCutoff.stamp ? arrivals.timeOf(stamp) : undefined;
}

/**
 * Whether a closed segment's age for compaction satisfies `isOld`. A segment with a device's timestamp ages only from its last append,
 * because that clock may be wrong. The segment is read only if this decides the result.
 */
export async function hasAge(
  log: LogContext,
  segment: Segment,
  times: SegmentTimes,
  now: ClockReading,
  isOld: (ageMs: number) => boolean,
): Promise<boolean> {
  const aged = toAgedSegment(segment, times);
  if (isOld(segmentAgeMs({ ...aged, maxTimestampMs: -1 }, now))) return true;
  return isOld(segmentAgeMs(aged, now)) && !(await hasDeviceTimestamps(log, segment));
}

/** Whether a closed segment may have a record with {@link RECEIVED_ATTRIBUTE}. Each segment is read at most once. */
async function hasDeviceTimestamps(log: Log, segment: Segment): Promise<boolean> {
  const result =
    results.get(segment) ??
    (await search(log, segment).catch((error: unknown) => {
      if (error instanceof StorageError && error.code === 'corrupt') return true;
      throw error;
    }));
  results.set(segment, result);
  return result;
}

async function search({ partition }: Log, { baseOffset, endOffset }: Segment): Promise<boolean> {
  for (let offset = Math.max(baseOffset, partition.logStartOffset); offset < endOffset;) {
    const range = await partition.read(offset, READ_BYTES, endOffset);
    const isFound = range.bytes.subarray(range.start, range.end).includes(ENCODED_ATTRIBUTE);
    range.release?.();
    if (isFound || range.nextOffset <= offset) return isFound;
    offset = Math.max(range.nextOffset, partition.logStartOffset);
  }
  return false;
}
