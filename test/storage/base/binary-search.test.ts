import { expect, test } from 'vitest';
import { partitionPoint } from '../../../storage/base/binary-search.ts';

// A restore can skip billions of offsets.
test.each([0, 1, 7, 2 ** 31 + 1, 2 ** 40])('finds the point %d in a range of any length', (point) => {
  for (const length of [point, point + 1, 2 ** 41])
    expect(partitionPoint(length, (index) => index < point)).toBe(point);
});
