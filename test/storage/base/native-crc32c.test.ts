import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { crc32c as portable } from '@node-rs/crc32';
import { expect, it } from 'vitest';
import { loadNativeCrc32c } from '../../../storage/base/native-crc32c.ts';

const MODERN = 'processor\t: 0\nflags\t\t: fpu ssse3 sse4_1 sse4_2 popcnt\n';

function fail(): never {
  throw new Error('missing');
}

/** Returns the packages that were tried. */
function attempts(cpuInfo: () => string, missing?: string): string[] {
  const names: string[] = [];
  const load = (name: string) => (names.push(name) && name === missing ? fail() : { crc32c: portable });
  expect(loadNativeCrc32c(load, cpuInfo)).toBe(portable);
  return names;
}

it('loads only the SSE 4.2 build on a CPU that has the instructions', () => {
  expect(attempts(() => MODERN)).toEqual(['crc32-sse42']);
});

it.each([
  ["QEMU's default CPU", () => 'model name\t: sse4_2 \nflags\t\t: fpu sse sse2 pni sse4a\n'],
  ['an Arm CPU', () => 'Features\t: fp asimd crc32\n'],
  ['a system without /proc', fail],
])('never loads that build on %s', (_, cpuInfo) => {
  expect(attempts(cpuInfo)).toEqual(['@node-rs/crc32']);
});

it('falls back if the optional package is missing', () => {
  expect(attempts(() => MODERN, 'crc32-sse42')).toEqual(['crc32-sse42', '@node-rs/crc32']);
});

const hasFastBuild =
  process.platform === 'linux' &&
  process.report.getReport().header.glibcVersionRuntime !== undefined &&
  readFileSync('/proc/cpuinfo', 'latin1').includes(' sse4_2 ');

it('selects the fastest build for this machine, which agrees with the portable one', () => {
  const selected = loadNativeCrc32c();
  const name = hasFastBuild ? 'crc32-sse42' : '@node-rs/crc32';
  expect(selected).toBe(createRequire(import.meta.url)(name).crc32c);
  const bytes = Buffer.from(Uint8Array.from({ length: 100_000 }, (_, index) => (index * index) >> 3));
  for (const length of [0, 767, 768, 769, 24_575, 24_576, 99_990])
    for (const start of [0, 3, 8]) {
      const range = bytes.subarray(start, start + length);
      expect(selected(range, 0xfedc_ba98)).toBe(portable(range, 0xfedc_ba98));
    }
});
