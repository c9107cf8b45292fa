import { expect, it } from 'vitest';
import { searchHighestFactor } from './rate-search.ts';

it.each([1.1, 3, 4.9, 5, 5.6, 6.2, 13, 40])('finds a limit of %f to within 6%%', async (limit) => {
  const found = await searchHighestFactor(async (factor) => factor <= limit);
  expect(found).toBeLessThanOrEqual(limit);
  expect(found * 1.06).toBeGreaterThan(limit);
});

it.each([0, 1, 5, 6])('is not decided by a pause in step %i', async (pausedStep) => {
  let step = 0;
  const found = await searchHighestFactor(async (factor) => step++ !== pausedStep && factor <= 9.5);
  expect(found * 1.06).toBeGreaterThan(9.5);
});

it('returns zero if nothing is sustained', async () => {
  expect(await searchHighestFactor(async () => false)).toBe(0);
});
