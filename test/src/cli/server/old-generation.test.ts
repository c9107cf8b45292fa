import { expect, it } from 'vitest';
import { growthPercent } from '../../../../src/cli/server/old-generation.ts';

it.each([
  [20, 140],
  [48, 50],
  [60, 35],
  [2000, 35],
])('lets a heap of %i MiB grow by %i percent', (usedMiB, percent) => {
  expect(growthPercent(usedMiB * 2 ** 20)).toBe(percent);
});
