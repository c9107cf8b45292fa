import { describe, expect, it } from 'vitest';
import { judgeLoads } from './regressions.ts';

/** Each load lists its value in each run. The release always has 100. */
async function judge(values: Record<string, number[]>, noise = 0) {
  const rows = await judgeLoads(Object.keys(values), async (loads, run) =>
    loads.map((load) => ({ load, figure: 'CPU', own: values[load][run], released: 100, noise })),
  );
  return rows.map(({ load, runs, isRegression }) => [load, runs, isRegression]);
}

describe('the comparison with a release', () => {
  it('repeats only the loads that are over 25% worse, and fails those where that holds', async () => {
    expect(await judge({ level: [125], outlier: [400, 90, 110], slower: [126, 100, 140] })).toEqual([
      ['level', 1, false],
      ['outlier', 3, false],
      ['slower', 3, true],
    ]);
  });

  it('ignores a difference within the noise of its figure', async () => {
    expect(await judge({ near: [150], far: [151, 151, 151] }, 50)).toEqual([
      ['near', 1, false],
      ['far', 3, true],
    ]);
  });

  it('does not pass a load without a result', async () => {
    expect(await judge({ broken: [NaN, NaN, NaN] })).toEqual([['broken', 3, true]]);
    // JSON turns NaN into null.
    expect(await judge({ broken: [null, 100, 100] })).toEqual([['broken', 3, true]]);
    await expect(judgeLoads(['renamed'], async () => [])).rejects.toThrow('renamed');
  });
});
