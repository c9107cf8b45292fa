// Decides whether a bare integer, given as a position in a log, is an offset or a Unix time.
import { parseTime } from '../../storage/base/time-text.ts';
import type { Partition } from '../port/index.ts';

const DAY_MS = 86_400_000;
/** Other numbers, such as 1e9 and 2^31 - 1, are more likely to stand for "no limit". */
const PAST_MS_MAX = 3653 * DAY_MS;
const FUTURE_MS_MAX = DAY_MS;
/** A smaller number can spell a date, such as 20260701, but is an offset. */
const UNIX_TIME_MIN = 1e9;

/**
 * The time that the number spells, if that is within the last ten years and no log has the number as an offset.
 * @param margin how far from a log's offsets the number still counts as one
 */
export function unixTimeInsteadOfOffset(
  number: number,
  partitions: readonly Partition[],
  nowMs: number,
  margin = 0,
): number | undefined {
  const timeMs = number < UNIX_TIME_MIN ? undefined : parseTime(number);
  if (typeof timeMs !== 'number' || timeMs < nowMs - PAST_MS_MAX || timeMs > nowMs + FUTURE_MS_MAX)
    return undefined;
  return partitions.some((partition) => hasOffset(partition, number, margin)) ? undefined : Math.ceil(timeMs);
}

/** Whether a record has the offset, or directly precedes it. A restore skips offsets, so that they can exceed Unix time. */
export function hasOffset(
  { logStartOffset, highWatermark, lostRanges }: Partition,
  offset: number,
  margin = 0,
): boolean {
  if (offset < logStartOffset - margin || offset > highWatermark + margin) return false;
  return !lostRanges?.some((lost) => offset > lost.offset + margin && offset < lost.endOffset - margin);
}
