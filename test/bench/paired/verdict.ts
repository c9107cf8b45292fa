// Decides from pairs of measurements whether a build is more than 5% worse than another.
import type { Metric } from '../scenario.ts';
import { type Interval, ratioInterval } from '../statistics.ts';

const RATIO_MIN = 0.95;

export type Pair = readonly [own: number, other: number];

export interface Verdict {
  readonly outcome: 'holds' | 'LOSES' | 'unclear';
  /** Above 1, this build is better. Absent without two pairs that have a ratio. */
  readonly ratio?: Interval;
}

const hasRatio = ([own, other]: Pair): boolean => own === other || (own > 0 && other > 0);

/** Whether the verdict is unclear and further pairs could change that. */
export function mayBecomeClear(metric: Metric, pairs: readonly Pair[]): boolean {
  return pairs.every(hasRatio) && verdictOf(metric, pairs).outcome === 'unclear';
}

export function verdictOf(metric: Metric, pairs: readonly Pair[]): Verdict {
  const isHigherBetter = metric.endsWith('PerSecond');
  if (pairs.length < 2 || !pairs.every(hasRatio)) return { outcome: 'unclear' };
  const ratio = ratioInterval(
    pairs.map(([own, other]) => (own === other ? 1 : isHigherBetter ? own / other : other / own)),
  );
  return { outcome: ratio.low >= RATIO_MIN ? 'holds' : ratio.high < RATIO_MIN ? 'LOSES' : 'unclear', ratio };
}
