// Finds the start of a subscription that was made while its partition had no leader and no known end. An evicted leader
// can still acknowledge messages, so the next leader's first record is too late a start, and only timestamps tell which
// of the earlier records may have followed the SUBACK.
import type { RecordCursor, RecordRange } from '../../../port/index.ts';

/** The tolerated difference between the clocks of nodes and producers. */
const CLOCK_SKEW_MS = 5000;

export interface LeaderlessStart {
  /** The partition's leader epoch when the subscription was made. */
  readonly leaderEpoch: number;
  readonly atMs: number;
}

export interface EarlierBatches {
  /** The end of the range's leading batches that precede the subscription; undefined if there is none. */
  readonly endOffset: number | undefined;
  /** Whether the range also has the subscription's first batch. */
  readonly isFinal: boolean;
}

export function findEarlierBatches(
  cursor: RecordCursor,
  range: RecordRange,
  start: LeaderlessStart,
  nowMs: number,
): EarlierBatches {
  let endOffset: number | undefined;
  for (cursor.reset(range); cursor.nextBatch(); endOffset = cursor.batchLastOffset + 1)
    if (followsStart(cursor, start, nowMs)) return { endOffset, isFinal: true };
  return { endOffset, isFinal: false };
}

/** Whether the cursor's batch may have followed the SUBACK. */
export function followsStart(
  cursor: RecordCursor,
  { leaderEpoch, atMs }: LeaderlessStart,
  nowMs: number,
): boolean {
  // An old record with a timestamp in the future must not release all the history after it.
  const isRecent =
    cursor.batchMaxTimestampMs >= atMs - CLOCK_SKEW_MS &&
    cursor.batchFirstTimestampMs <= nowMs + CLOCK_SKEW_MS;
  return cursor.batchLeaderEpoch > leaderEpoch || isRecent;
}
