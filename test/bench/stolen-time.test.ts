import { expect, test } from 'vitest';
import { comparedLines } from './compare.ts';
import { reportableResults, summarise } from './report.ts';
import { repeatIfStolen } from './stolen-time.ts';

/** Each attempt lasts 1,000 ticks, of which the host steals the next count. Its result is its number. */
function runWith(stolenTicks: readonly number[]) {
  let [attempt, busy, stolen] = [0, 5000, 700];
  const round = async () => {
    stolen += stolenTicks[attempt]!;
    busy += 1000 - stolenTicks[attempt]!;
    return ++attempt;
  };
  return repeatIfStolen(round, undefined, () => `cpu  ${busy} 1 2 3 4 5 6 ${stolen} ${busy} 0\ncpu0 9 9 9\n`);
}

test.each([
  [[20], { result: 1, stolenPercent: 2, isDisturbed: false }],
  [[21, 5], { result: 2, stolenPercent: 0.5, isDisturbed: false }],
  [[300, 21, 40], { result: 3, stolenPercent: 4, isDisturbed: true }],
])('repeats a round that lost over 2%, twice at most: %j', async (stolenTicks, expected) => {
  expect(await runWith(stolenTicks)).toEqual(expected);
});

test('runs a round once on a system without /proc', async () => {
  const watched = await repeatIfStolen(
    async () => 'done',
    undefined,
    () => '',
  );
  expect(watched).toEqual({ result: 'done', stolenPercent: 0, isDisturbed: false });
});

test('a row with a disturbed round keeps its rate, and reports no latency', () => {
  const round = (p99Ms: number, stolenPercent: number) => ({
    result: { recordsPerSecond: 100, p99Ms },
    stolenPercent,
    isDisturbed: stolenPercent > 2,
  });
  expect(reportableResults([round(7, 1)])).toEqual([{ recordsPerSecond: 100, p99Ms: 7, stolenPercent: 1 }]);
  expect(reportableResults([round(7, 1), round(731, 9)])).toEqual([
    { recordsPerSecond: 100, stolenPercent: 1 },
    { recordsPerSecond: 100, stolenPercent: 9 },
  ]);
});

test('a comparison does not take an unreported latency for 0 ms', () => {
  const row = (isDisturbed: boolean) => ({
    metric: 'ms',
    hub: summarise('ms', reportableResults([{ result: { ms: 900 }, stolenPercent: 0, isDisturbed }])),
    peers: {},
  });
  expect(comparedLines(row(true), row(false))).toEqual(['  not reported']);
  expect(comparedLines(row(false), row(true))).toEqual(['  not reported']);
});
