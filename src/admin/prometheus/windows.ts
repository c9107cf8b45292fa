// Evaluates a function at evenly spaced times from buckets. The value at time t covers the readings in (t − range, t],
// as in Prometheus 3. Each such window consists of whole buckets, so the result is exact.
import { counterReset } from '../../series/buckets.ts';
import { epochGrid, type Grid, type TimeRange } from '../../series/query.ts';
import { averageOf, type Bucket } from '../../series/result.ts';
import type { WindowFunction } from './promql.ts';

export const TIME_MS_MAX = 8.64e15;
export const ONE_BUCKET = epochGrid(TIME_MS_MAX);
/** A series starts or ends within a window if it is this many average intervals away from the window's edge. */
const EDGE_INTERVALS = 1.1;

export interface Steps {
  readonly startMs: number;
  readonly endMs: number;
  readonly stepMs: number;
}

interface Windows extends Steps {
  readonly rangeMs: number;
  readonly name: WindowFunction;
}

/** One entry per step, which is undefined if the series has no sample there. */
export type Values = (number | undefined)[];

export interface StepSeries {
  readonly topic: string;
  readonly field: string;
  values(): Values;
}

type Total = Pick<
  Bucket,
  'count' | 'min' | 'max' | 'sum' | 'first' | 'firstMs' | 'last' | 'lastMs' | 'resets'
>;

const FUNCTIONS: Readonly<
  Record<WindowFunction, (total: Total, endMs: number, rangeMs: number) => number | undefined>
> = {
  avg_over_time: averageOf,
  min_over_time: ({ min }) => min,
  max_over_time: ({ max }) => max,
  sum_over_time: ({ sum }) => sum,
  count_over_time: ({ count }) => count,
  last_over_time: ({ last }) => last,
  increase,
  rate(total, endMs, rangeMs) {
    const amount = increase(total, endMs, rangeMs);
    return amount === undefined ? undefined : amount / (rangeMs / 1000);
  },
};

export function stepCount({ startMs, endMs, stepMs }: Steps): number {
  return Math.floor((endMs - startMs) / stepMs) + 1;
}

/** The readings and buckets that an evaluation needs. */
export function scanOf({ startMs, endMs, stepMs, rangeMs }: Windows): { range: TimeRange; grid: Grid } {
  const lastMs = endMs - ((endMs - startMs) % stepMs);
  const range = { fromMs: Math.max(0, startMs - rangeMs + 1), toMs: lastMs + 1 };
  if (lastMs === startMs) return { range, grid: ONE_BUCKET };
  const splitMs = (stepMs - (rangeMs % stepMs)) % stepMs;
  return { range, grid: { stepMs, phaseMs: (startMs + 1) % stepMs, splitMs } };
}

/** @param buckets in time order, from {@link scanOf} */
export function evaluateWindows(
  { startMs, endMs, stepMs, rangeMs, name }: Windows,
  buckets: Iterator<Bucket>,
): Values {
  const values: Values = [];
  const window = new SlidingWindow();
  let next = buckets.next();
  for (let timeMs = startMs; timeMs <= endMs; timeMs += stepMs) {
    for (; !next.done && next.value.lastMs <= timeMs; next = buckets.next()) window.push(next.value);
    const total = window.totalAfter(timeMs - rangeMs);
    values.push(total && FUNCTIONS[name](total, timeMs, rangeMs));
  }
  return values;
}

/** The growth between the first and the last reading, extrapolated toward the window's edges as in Prometheus. */
function increase(
  { count, first, firstMs, last, lastMs, resets }: Total,
  endMs: number,
  rangeMs: number,
): number | undefined {
  const spanMs = lastMs - firstMs;
  if (spanMs === 0) return undefined;
  const growth = last - first + resets;
  // Seconds round as they do in Prometheus, which decides a gap exactly at the threshold.
  const intervalSeconds = spanMs / 1000 / (count - 1);
  const extend = (gapMs: number): number =>
    gapMs / 1000 < EDGE_INTERVALS * intervalSeconds ? gapMs : (1000 * intervalSeconds) / 2;
  const sinceZeroMs = growth > 0 && first >= 0 ? spanMs * (first / growth) : Infinity;
  const beforeMs = Math.min(sinceZeroMs, extend(firstMs - (endMs - rangeMs)));
  return growth * ((beforeMs + spanMs + extend(endMs - lastMs)) / spanMs);
}

/** A queue made of two stacks, which gives its total in amortized constant time and without subtraction. */
class SlidingWindow {
  #newer: Total[] = [];
  #newerTotal: Total | undefined;
  /** Oldest last. Each entry has the total of its bucket and the newer ones of this stack. */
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
        for (const bucket of this.#newer.reverse()) older.push(combine(bucket, older.at(-1))!);
        this.#newer = [];
        this.#newerTotal = undefined;
      }
      const oldest = older.at(-1);
      if (oldest === undefined || oldest.firstMs > timeMs) return combine(oldest, this.#newerTotal);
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
    resets: older.resets + counterReset(older.last, newer.first) + newer.resets,
    first: older.first,
    firstMs: older.firstMs,
    last: newer.last,
    lastMs: newer.lastMs,
  };
}
