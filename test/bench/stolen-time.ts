// Finds the rounds in which the host withheld CPU time from this virtual machine. Their latencies describe the host.
import { existsSync, readFileSync } from 'node:fs';
import { sum } from '../../storage/base/sum.ts';

const STOLEN_PERCENT_MAX = 2;
export const ATTEMPTS_MAX = 3;
export const NO_LATENCY = 'not reported';

export interface Watched<Result> {
  readonly result: Result;
  /** The share of all cores' time, like `st` in `top`. */
  readonly stolenPercent: number;
  /** The caller must report no latency from `result`. */
  readonly isDisturbed: boolean;
}

const readProcStat = (): string => (existsSync('/proc/stat') ? readFileSync('/proc/stat', 'utf8') : '');

/** The first line has user, nice, system, idle, iowait, irq, softirq and steal. The guest times behind them count twice. */
function ticksOf(stat: string): { readonly stolen: number; readonly total: number } {
  const ticks = stat.split(/\s+/, 9).slice(1).map(Number);
  return { stolen: ticks[7] ?? 0, total: sum(ticks, (count) => count) };
}

/** Runs `round` until an attempt loses at most 2% of the CPU time, and returns the last attempt. */
export async function repeatIfStolen<Result>(
  round: () => Promise<Result>,
  attempts = ATTEMPTS_MAX,
  readStat = readProcStat,
): Promise<Watched<Result>> {
  const before = ticksOf(readStat());
  const result = await round();
  const after = ticksOf(readStat());
  const stolenPercent = (100 * (after.stolen - before.stolen)) / Math.max(1, after.total - before.total);
  const isDisturbed = stolenPercent > STOLEN_PERCENT_MAX;
  if (isDisturbed && attempts > 1) return repeatIfStolen(round, attempts - 1, readStat);
  return { result, stolenPercent, isDisturbed };
}
