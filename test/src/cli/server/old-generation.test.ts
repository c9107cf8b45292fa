import { expect, test } from 'vitest';
import { heapGrowthPercent } from '../../../../src/cli/server/old-generation.ts';

const MIB = 1024 * 1024;

test('a small heap may grow by up to 64 MiB, and at most triples', () => {
  expect([10, 32, 40, 64].map((heapMiB) => heapGrowthPercent(heapMiB * MIB))).toEqual([200, 200, 150, 100]);
});

test('V8 chooses the growth of a large heap', () => {
  expect(heapGrowthPercent(65 * MIB)).toBe(0);
});
