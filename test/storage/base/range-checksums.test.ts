import { createHash } from 'node:crypto';
import { crc32c as nativeCrc32c } from '@node-rs/crc32';
import { expect, it } from 'vitest';
import { RangeChecksums } from '../../../storage/base/range-checksums.ts';

it('agrees with the native function for short and long ranges at any alignment', () => {
  const bytes = createHash('shake256', { outputLength: 2 ** 24 + 70_003 })
    .digest()
    .subarray(3);
  const ranges = new RangeChecksums(bytes);
  for (const start of [0, 1, 63, 64, 1000]) {
    for (const length of [0, 1, 63, 64, 255, 256, 257, 65_535, 65_536, 2 ** 24, bytes.length - start]) {
      const seed = bytes.readUInt32BE(start);
      const expected = nativeCrc32c(bytes.subarray(start, start + length), seed);
      expect(ranges.checksum(start, start + length, seed)).toBe(expected);
    }
  }
});
