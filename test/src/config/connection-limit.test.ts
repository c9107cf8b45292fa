import { expect, it } from 'vitest';
import { defaultConnections, hasTlsLimit } from '../../../src/config/connection-limit.ts';

const MIB = 1024 ** 2;

it.each([
  ['mqtt', 512, 65_536, 32_768],
  ['kafka', 4096, 1_048_576, 262_144],
  ['mqtt-ws', 4096, 65_536, 64_036],
  ['mqtt', 128, 65_536, 10_000],
  ['mqtt', 4096, 1024, 896],
  ['mqtt', 4096, Number.NaN, 10_000],
  ['http', 4096, 65_536, 10_000],
])(
  '%s with a heap of %i MiB and %d open files accepts %i connections',
  (protocol, heapMiB, files, expected) => {
    const memory = { heapBytes: heapMiB * MIB, totalBytes: 2 * heapMiB * MIB };
    expect(defaultConnections({ protocol }, memory, files)).toBe(expected);
  },
);

it.each([
  ['mqtt', 128, 1000],
  ['mqtt', 512, 5361],
  ['kafka', 1024, 13_173],
  ['http', 512, 10_000],
])('%s with TLS and %i MiB of memory accepts %i connections', (protocol, totalMiB, expected) => {
  const memory = { heapBytes: (totalMiB / 2) * MIB, totalBytes: totalMiB * MIB };
  expect(defaultConnections({ protocol, tls: {} }, memory, 65_536)).toBe(expected);
});

it.each([
  [{ protocol: 'mqtt', tls: {} }, 65_536, true],
  [{ protocol: 'mqtt' }, 65_536, false],
  [{ protocol: 'http', tls: {} }, 65_536, false],
  [{ protocol: 'mqtt', tls: {} }, Number.NaN, false],
])('the limit of %j with %d open files follows the measured memory: %s', (listener, files, expected) => {
  expect(hasTlsLimit(listener, files)).toBe(expected);
});
