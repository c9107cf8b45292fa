// Selects records by their own timestamps. These need not rise with the offsets: a device can upload late.
import type { Hub, Partition } from '../../../protocols/port/index.ts';
import { historyStartMs } from './history-start.ts';
import type { ReadPosition } from './position.ts';

/** `toMs` is exclusive, and null is open. */
export type TimeRange = readonly [fromMs: number | null, toMs: number | null];

export interface OffsetRange {
  readonly baseOffset: number;
  readonly endOffset: number;
}

/** Undefined unless a bound is a time. */
export function timeRangeOf(from: ReadPosition, to: ReadPosition): TimeRange | undefined {
  if (from.kind !== 'time' && to.kind !== 'time') return undefined;
  return [from.kind === 'time' ? from.timestampMs : null, to.kind === 'time' ? to.timestampMs : null];
}

/** Not an error, because a client that polls from its own clock to `now` can be ahead of the hub. */
export function reversedWarning(from: ReadPosition, to: ReadPosition): string | undefined {
  if (from.kind !== 'time' || to.kind !== 'time' || from.timestampMs <= to.timestampMs) return undefined;
  return 'the range ends before it starts, so it has no records; give the earlier time first';
}

/** Whether any time from `minMs` to `maxMs` is in the range. */
export function overlaps([fromMs, toMs]: TimeRange, minMs: number, maxMs = minMs): boolean {
  return (fromMs === null || maxMs >= fromMs) && (toMs === null || minMs < toMs);
}

/** The segments without a record in the range, in offset order. Rejects if the log cannot be read. */
export async function segmentsOutside(partition: Partition, range: TimeRange): Promise<OffsetRange[]> {
  return (await partition.segments()).filter(
    ({ minTimestampMs = Number.NEGATIVE_INFINITY, maxTimestampMs = Number.POSITIVE_INFINITY }) =>
      !overlaps(range, minTimestampMs, maxTimestampMs),
  );
}

/** Whether records at or after the position may have been deleted. Rejects if the log cannot be read. */
export async function precedesLog(hub: Hub, partition: Partition, from: ReadPosition): Promise<boolean> {
  if (from.kind === 'offset') return from.count < partition.logStartOffset;
  if (from.kind !== 'time' || partition.logStartOffset === 0) return false;
  return from.timestampMs < ((await historyStartMs(hub, partition)) ?? Number.POSITIVE_INFINITY);
}
