// Finds where a replay from a time starts. One timestamp in the future puts the lookup by timestamp before any number of
// stale records, which are both dated and stored before that time. A replay starts after the last of them.
import type { RecordRange, TimestampedOffset } from '../base/log-types.ts';
import { receivedTimeOf } from '../base/received-attribute.ts';
import { BatchCursor } from '../format/batch-cursor.ts';
import type { Segment } from '../segments/segment.ts';

const PROBE_BYTES = 4096;
const SCAN_BYTES = 64 * 1024;
/** The search for the last stale record ends after about this much. All records that it has not reached were stored too early. */
const SCANNED_BYTES_MAX = 8 * 1024 * 1024;

interface ReplaySearch {
  readonly partition: { read(offset: number, maxBytes: number, upTo: number): Promise<RecordRange> };
  readonly segments: readonly Segment[];
  readonly timeMs: number;
  readonly upTo: number;
  timeOfStamp(stamp: number): number;
}

interface Probe extends TimestampedOffset {
  /** Undefined for a record without a time of arrival, such as an imported one. */
  readonly arrivalMs: number | undefined;
}

/** @param first the first record that is dated at or after the time */
export async function findReplayStart(
  search: ReplaySearch,
  first: TimestampedOffset,
): Promise<TimestampedOffset | undefined> {
  const storedEnd = await endOfStoredBefore(search, first.offset);
  const start = await endOfDatedBefore(search, first.offset, storedEnd);
  return start === first.offset ? first : probe(search, start);
}

/** The end of the records that are known to have arrived before the time, but at least `start`. */
async function endOfStoredBefore(search: ReplaySearch, start: number): Promise<number> {
  const { segments, timeMs, upTo } = search;
  const first = await probe(search, start);
  if (first === undefined || (first.arrivalMs ?? -1) >= timeMs) return start;
  let end = start;
  for (const { index, times, endOffset } of segments) {
    if (endOffset <= start) continue;
    if (((index ?? times)?.appendedAtMs ?? timeMs) >= timeMs) break;
    end = Math.min(endOffset, upTo);
  }
  for (let low = end, high = upTo; low < high;) {
    const middle = Math.floor((low + high) / 2);
    const record = await probe(search, middle);
    if (record === undefined || (record.arrivalMs ?? -1) >= timeMs) high = middle;
    else {
      low = record.offset + 1;
      if (record.arrivalMs !== undefined) end = low;
    }
  }
  return end;
}

/** The offset after the last record in `[start, end)` that is dated before the time, or else `start`. */
async function endOfDatedBefore(search: ReplaySearch, start: number, end: number): Promise<number> {
  let to = end;
  for (let count = 16, scannedBytes = 0; to > start && scannedBytes < SCANNED_BYTES_MAX; count *= 2) {
    const from = Math.max(start, to - count);
    let last = -1;
    scannedBytes += await scan(search, from, to, SCAN_BYTES, ({ offset, timestampMs }) => {
      if (timestampMs < search.timeMs) last = offset;
      return true;
    });
    if (last >= 0) return last + 1;
    to = from;
  }
  return to;
}

async function probe(search: ReplaySearch, from: number): Promise<Probe | undefined> {
  let found: Probe | undefined;
  await scan(search, from, search.upTo, PROBE_BYTES, (cursor) => {
    const { offset, timestampMs, batchLeaderEpoch: leaderEpoch, arrival } = cursor;
    // A stamp without a time marks an MQTT publish, whose timestamp is its arrival unless a device chose it.
    const arrivalMs = arrival.isTimed
      ? search.timeOfStamp(arrival.stamp)
      : (receivedTimeOf(cursor) ?? (arrival.stamp > 0 ? timestampMs : undefined));
    found = { offset, timestampMs, leaderEpoch, arrivalMs };
    return false;
  });
  return found;
}

/** Visits the data records in `[from, to)` while `visit` returns true. Returns the size of the visited records. */
async function scan(
  { partition, upTo }: ReplaySearch,
  from: number,
  to: number,
  readBytes: number,
  visit: (cursor: BatchCursor) => boolean,
): Promise<number> {
  const cursor = new BatchCursor();
  let bytes = 0;
  for (let offset = from; offset < to;) {
    const range = await partition.read(offset, readBytes, upTo);
    try {
      for (cursor.reset(range); cursor.nextBatch();)
        while (!cursor.batchIsControl && cursor.nextRecord()) {
          if (cursor.offset < from) continue;
          if (cursor.offset >= to || !visit(cursor)) return bytes;
          bytes += cursor.batchByteLength / cursor.batchRecordCount;
        }
    } finally {
      range.release?.();
    }
    if (range.nextOffset <= offset) break;
    offset = range.nextOffset;
  }
  return bytes;
}
