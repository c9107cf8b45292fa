import { expect, it } from 'vitest';
import { stepsOf } from '../../../src/dashboard/plots/steps.ts';

const PLOT = { fromMs: 100, toMs: 1000, nowMs: 900, stepMs: 10 };
const stepsFor = (points, previous?) =>
  stepsOf({ previous, points: points.map(([timeMs, avg, last = avg]) => ({ timeMs, avg, last })) }, PLOT).map(
    Object.values,
  );

it('holds the previous value, and the last one of each bucket until now', () => {
  expect(stepsFor([[500, 0.5, 0]], { timeMs: 0, value: 1 })).toEqual([
    [100, 500, 1, false],
    [500, 510, 0.5, false],
    [510, 900, 0, false],
  ]);
});

it('marks the silence of a device that reports regularly', () => {
  const steps = stepsFor(Array.from({ length: 20 }, (_, at) => [100 + 10 * at, 7]));
  expect(steps.filter((step) => step[3])).toEqual([[300, 900, 7, true]]);
});
