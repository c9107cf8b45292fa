// Evaluates an expression at evenly spaced times from buckets. The value at time t covers the readings in (t − range, t],
// as in Prometheus 3. Each such window consists of whole buckets, so the result is exact.
import { epochGrid, type Grid, type TimeRange } from '../../series/query.ts';
import { averageOf, type Bucket } from '../../series/result.ts';
import type { Aggregate } from './promql.ts';

/** A selector gives the last reading within this time. */
export const LOOKBACK_MS = 5 * 60_000;
/** One window needs no particular buckets. A fixed width lets its repetitions share cached ones. */
const INSTANT_GRID = epochGrid(3_600_000);

export interface Evaluation {
  readonly startMs: number;
  readonly endMs: number;
  readonly stepMs: number;
  readonly rangeMs: number;
  readonly aggregate: Aggregate;
}

/** The readings and buckets that an evaluation needs. */
export function scanOf({ startMs, endMs, stepMs, rangeMs }: Evaluation): { range: TimeRange; grid: Grid } {
  const lastMs = endMs - ((endMs - startMs) % stepMs);
  const range = { fromMs: Math.max(0, startMs - rangeMs + 1), toMs: lastMs + 1 };
  if (lastMs === startMs) return { range, grid: INSTANT_GRID };
  const splitMs = (stepMs - (rangeMs % stepMs)) % stepMs;
  return { range, grid: { stepMs, phaseMs: (startMs + 1) % stepMs, splitMs } };
}

/** Yields a time and a value for each window with readings. @param buckets in time order, from {@link scanOf} */
export function* evaluate(
  { startMs, endMs, stepMs, rangeMs, aggregate }: Evaluation,
  buckets: Iterator<Bucket>,
): Generator<[timeMs: number, value: number]> {
  const window = new SlidingWindow();
  let next = buckets.next();
  for (let timeMs = startMs; timeMs <= endMs; timeMs += stepMs) {
    for (; !next.done && next.value.lastMs <= timeMs; next = buckets.next()) window.push(next.value);
    const total = window.totalAfter(timeMs - rangeMs);
    if (total !== undefined) yield [timeMs, aggregate === 'avg' ? averageOf(total) : total[aggregate]];
  }
}

type Total = Pick<Bucket, 'count' | 'min' | 'max' | 'sum' | 'last' | 'lastMs'>;

/** A queue made of two stacks, which gives its total in amortized constant time and without subtraction. */
class SlidingWindow {
  #newer: Total[] = [];
  #newerTotal: Total | undefined;
  /** Oldest last. Each entry has the total of its bucket and the newer ones of this stack, but its own `lastMs`. */
  readonly #older: Total[] = [];

  push(bucket: Total): void {
    this.#newer.push(bucket);
    this.#newerTotal = combine(this.#newerTotal, bucket);
  }

  /** Removes the buckets up to `timeMs`, and returns the total of the others. */
  totalAfter(timeMs: number): Total | undefined {
    const older = this.#older;
    for (;;) {
      if (older.length === 0) {
        for (const bucket of this.#newer.reverse())
          older.push({ ...combine(bucket, older.at(-1))!, lastMs: bucket.lastMs });
        this.#newer = [];
        this.#newerTotal = undefined;
      }
      const oldest = older.at(-1);
      if (oldest === undefined || oldest.lastMs > timeMs) return combine(oldest, this.#newerTotal);
      older.pop();
    }
  }
}

function combine(older: Total | undefined, newer: Total | undefined): Total | undefined {
  if (older === undefined || newer === undefined) return older ?? newer;
  return {
    count: older.count + newer.count,
    min: Math.min(older.min, newer.min),
    max: Math.max(older.max, newer.max),
    sum: older.sum + newer.sum,
    last: newer.last,
    lastMs: newer.lastMs,
  };
}
