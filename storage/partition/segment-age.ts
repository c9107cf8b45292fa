// A closed segment's age, for both retention and compaction.
import { RECEIVED_ATTRIBUTE, RECEIVED_BYTES } from '../base/received-attribute.ts';
import { StorageError } from '../errors.ts';
import { type AgedSegment, type ClockReading, segmentAgeMs } from '../segments/retention.ts';
import type { Segment } from '../segments/segment.ts';
import type { SegmentTimes } from '../segments/segment-index.ts';
import type { LogContext } from './log-context.ts';

const READ_BYTES = 1024 * 1024;
/** The attribute's name and its value's prefix. A payload with these bytes only keeps its segment for the full time. */
const ENCODED_ATTRIBUTE = Buffer.of(...Buffer.from(RECEIVED_ATTRIBUTE), 0xc4, RECEIVED_BYTES);

const results = new WeakMap<Segment, boolean>();

export function toAgedSegment(segment: Segment, times: SegmentTimes): AgedSegment {
  const { appendedAtMonotonicMs } = segment;
  return { maxTimestampMs: times.maxTimestampMs, appendedAtMs: times.appendedAtMs, appendedAtMonotonicMs };
}

/**
 * Whether a closed segment's age satisfies `isOld`. A segment with a device's timestamp ages only from its last append,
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
async function hasDeviceTimestamps(log: LogContext, segment: Segment): Promise<boolean> {
  const result =
    results.get(segment) ??
    (await search(log, segment).catch((error: unknown) => {
      if (error instanceof StorageError && error.code === 'corrupt') return true;
      throw error;
    }));
  results.set(segment, result);
  return result;
}

async function search({ partition }: LogContext, { baseOffset, endOffset }: Segment): Promise<boolean> {
  for (let offset = Math.max(baseOffset, partition.logStartOffset); offset < endOffset;) {
    const range = await partition.read(offset, READ_BYTES, endOffset);
    const isFound = range.bytes.subarray(range.start, range.end).includes(ENCODED_ATTRIBUTE);
    range.release?.();
    if (isFound || range.nextOffset <= offset) return isFound;
    offset = Math.max(range.nextOffset, partition.logStartOffset);
  }
  return false;
}
