import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { crc32c as portable } from '@node-rs/crc32';
import { expect, it, vi } from 'vitest';
import { selectNativeCrc32c } from '../../../storage/base/native-crc32c.ts';

const MODERN = 'processor\t: 0\nflags\t\t: fpu ssse3 sse4_1 sse4_2 popcnt\n';

function fail(): never {
  throw new Error('missing');
}

it('loads the SSE 4.2 build on a CPU that has the instructions', () => {
  const fast = () => 0;
  expect(
    selectNativeCrc32c(
      () => MODERN,
      () => fast,
    ),
  ).toBe(fast);
});

it.each([
  ["QEMU's default CPU", () => 'model name\t: sse4_2 \nflags\t\t: fpu sse sse2 pni sse4a\n'],
  ['an Arm CPU', () => 'Features\t: fp asimd crc32\n'],
  ['a system without /proc', fail],
])('never loads that build on %s', (_, cpuInfo) => {
  const load = vi.fn();
  expect(selectNativeCrc32c(cpuInfo, load)).toBe(portable);
  expect(load).not.toHaveBeenCalled();
});

it('falls back if the optional package is missing', () => {
  expect(selectNativeCrc32c(() => MODERN, fail)).toBe(portable);
});

const hasFastBuild =
  process.platform === 'linux' &&
  process.report.getReport().header.glibcVersionRuntime !== undefined &&
  readFileSync('/proc/cpuinfo', 'latin1').includes(' sse4_2 ');

it('selects the fastest build for this machine, which agrees with the portable one', () => {
  const selected = selectNativeCrc32c();
  expect(selected).toBe(hasFastBuild ? createRequire(import.meta.url)('crc32-sse42').crc32c : portable);
  const bytes = Buffer.from(Uint8Array.from({ length: 100_000 }, (_, index) => (index * index) >> 3));
  for (const length of [0, 767, 768, 769, 24_575, 24_576, 99_990])
    for (const start of [0, 3, 8]) {
      const range = bytes.subarray(start, start + length);
      expect(selected(range, 0xfedc_ba98)).toBe(portable(range, 0xfedc_ba98));
    }
});
