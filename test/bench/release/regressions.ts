// Decides which rows of a comparison with a release are regressions.
import { median } from '../statistics.ts';

const RATIO_MAX = 1.25;
const RUNS_OF_A_WORSE_ROW = 3;

/** One cost of a load, in both builds. Lower is better. */
export interface Row {
  readonly load: string;
  readonly figure: string;
  readonly own: number;
  readonly released: number;
  /** A difference up to this amount does not count, because the ratio of two small values is mostly noise. */
  readonly noise: number;
}

export interface Judged extends Row {
  readonly runs: number;
  readonly isRegression: boolean;
}

/** A value that is not a number counts as worse. */
const isWorse = ({ own, released, noise }: Row): boolean =>
  !Number.isFinite(own) || !(own <= RATIO_MAX * released || own - released <= noise);

/** Measures the loads, repeats those with a worse row, and judges each row by the medians of its runs. */
export async function judgeLoads(
  loads: readonly string[],
  measure: (loads: readonly string[], run: number) => Promise<Row[]>,
): Promise<Judged[]> {
  const first = await measure(loads, 0);
  const missing = loads.filter((load) => !first.some((row) => row.load === load));
  if (missing.length > 0) throw new Error(`The benchmark reported nothing for: ${missing.join('; ')}.`);
  const doubtful = [...new Set(first.filter(isWorse).map(({ load }) => load))];
  const all = [...first];
  for (let run = 1; run < RUNS_OF_A_WORSE_ROW && doubtful.length > 0; run++)
    all.push(...(await measure(doubtful, run)));
  return first.map((row) => {
    const runs = all.filter(({ load, figure }) => load === row.load && figure === row.figure);
    const medians = {
      ...row,
      own: runs.every(({ own }) => Number.isFinite(own)) ? median(runs.map(({ own }) => own)) : NaN,
      released: median(runs.map(({ released }) => released)),
    };
    return { ...medians, runs: runs.length, isRegression: isWorse(medians) };
  });
}
