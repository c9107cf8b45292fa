// The geometry of a series. A reading holds until the next one, so the line has steps and never a ramp across a silence.
import type { Plot, Series } from './load.ts';

/** A silence of this many times the usual interval may be an outage. */
const GAP_FACTOR = 5;
/** Fewer intervals do not show how often a device reports. */
const INTERVALS_MIN = 10;

export interface Step {
  readonly fromMs: number;
  readonly toMs: number;
  readonly value: number;
  /** Whether the value is only assumed, because the device has been silent for unusually long. */
  readonly isStale: boolean;
}

export function stepsOf(
  { points, previous }: Series,
  plot: Pick<Plot, 'fromMs' | 'toMs' | 'nowMs' | 'stepMs'>,
): Step[] {
  const intervals = points
    .slice(1)
    .map(({ timeMs }, index) => timeMs - points[index]!.timeMs)
    .sort((a, b) => a - b);
  const gapMs =
    intervals.length < INTERVALS_MIN
      ? Number.POSITIVE_INFINITY
      : GAP_FACTOR * intervals[intervals.length >> 1]!;
  const endMs = Math.min(plot.toMs, Math.max(plot.nowMs, (points.at(-1)?.timeMs ?? 0) + 1));
  const steps: Step[] = [];
  const add = (fromMs: number, toMs: number, value: number, isStale: boolean) => {
    if (toMs > fromMs) steps.push({ fromMs, toMs, value, isStale });
  };
  const firstMs = points[0]?.timeMs ?? endMs;
  if (previous !== undefined)
    add(plot.fromMs, firstMs, previous.value, points.length === 0 || firstMs - previous.timeMs > gapMs);
  for (const [index, { timeMs, avg, last }] of points.entries()) {
    const nextMs = points[index + 1]?.timeMs ?? endMs;
    const bucketEndMs = Math.min(nextMs, timeMs + plot.stepMs);
    add(timeMs, bucketEndMs, avg, false);
    add(bucketEndMs, nextMs, last, nextMs - timeMs > gapMs);
  }
  return steps;
}
