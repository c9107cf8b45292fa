// Fuzzes the Kafka request decoders with mutated golden requests and random bytes. Every input must decode or throw a
// WireError. Element count and retained memory (see decoder-memory.ts) must be bounded by the request size. Set
// POLYLOG_FUZZ_ROUNDS=100 for a longer run.

import { join } from 'node:path';
import { fc } from '@fast-check/vitest';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { WireError } from '../../protocols/kafka/wire/errors.ts';
import type { Message } from '../../protocols/kafka/wire/message.ts';
import { WireReader } from '../../protocols/kafka/wire/reader.ts';
import type { Fields } from '../../protocols/kafka/wire/schema.ts';
import { run } from '../helpers/child.ts';
import { goldenRequests } from './golden-requests.ts';

const ROUNDS = Number(process.env['POLYLOG_FUZZ_ROUNDS'] ?? 1);
const BUDGET_BYTES_MIN = 1024 * 1024;
const BUDGET_PER_BYTE = 8;
/** Allows for a busy machine; the tests normally take seconds. */
const TIMEOUT_MS = 120_000;
/** Retained memory allowed per request byte. */
const RETAINED_PER_BYTE = 4;
const RETAINED_BYTES_MIN = 64 * 1024;
/** Tolerance for noise in heap measurements. */
const TOLERANCE_BYTES = 64 * 1024;

// Skip stack traces for the many expected errors. Restore them afterwards, since test files share a worker.
const { stackTraceLimit } = Error;
beforeAll(() => {
  Error.stackTraceLimit = 0;
});
afterAll(() => {
  Error.stackTraceLimit = stackTraceLimit;
});

const requests = goldenRequests();

/** Decodes a request and checks its element count against the budget. */
function decode(message: Message<Fields>, version: number, bytes: Buffer): void {
  try {
    const value = message.read(new WireReader(bytes), version);
    const budget = Math.max(BUDGET_BYTES_MIN, bytes.length * BUDGET_PER_BYTE);
    // expect() is too slow for several hundred thousand calls.
    const elementBytes = elementCount(value) * 8;
    if (elementBytes > budget)
      throw new Error(
        `${message.name} ${version}: ${elementBytes} bytes of elements from ${bytes.toString('hex')}`,
      );
  } catch (error) {
    if (!(error instanceof WireError)) throw error;
  }
}

/** Counts array elements and struct fields recursively. */
function elementCount(value: unknown): number {
  if (typeof value !== 'object' || value === null || Buffer.isBuffer(value)) return 0;
  const items: unknown[] = Array.isArray(value) ? value : Object.values(value);
  return items.reduce((sum: number, item) => sum + elementCount(item), items.length);
}

test('handles an extreme integer at any byte position', { timeout: TIMEOUT_MS }, () => {
  const huge = ['7fffffff', 'ffffffff', '80000000', '7fff', 'ffff', 'ffffffff0f', 'ffffffff07', '00'];
  for (const { message, version, bytes } of requests) {
    for (const hex of huge) {
      const number = Buffer.from(hex, 'hex');
      for (let position = 0; position + number.length <= bytes.length; position++) {
        const mutated = Buffer.from(bytes);
        number.copy(mutated, position);
        decode(message, version, mutated);
      }
    }
  }
});

test('handles bit flips, truncation and random bytes', async () => {
  const mutation = fc.record({
    index: fc.nat(requests.length - 1),
    flips: fc.array(fc.tuple(fc.nat(), fc.nat(255)), { maxLength: 6 }),
    cut: fc.nat(),
    noise: fc.uint8Array({ maxLength: 200 }),
  });
  await fc.assert(
    fc.property(mutation, ({ index, flips, cut, noise }) => {
      const { message, version, bytes } = requests[index]!;
      const mutated = Buffer.from(bytes);
      for (const [position, bits] of flips) mutated[position % mutated.length]! ^= bits;
      decode(message, version, mutated);
      decode(message, version, mutated.subarray(0, cut % (mutated.length + 1)));
      decode(message, version, Buffer.concat([mutated.subarray(0, cut % mutated.length), noise]));
      decode(message, version, Buffer.from(noise));
    }),
    { numRuns: 1_500 * ROUNDS },
  );
});

interface Measurement {
  readonly request: string;
  readonly requestBytes: number;
  readonly retainedBytes: number;
  readonly isAccepted: boolean;
}

test('a large decoded request retains at most four times its wire size', {
  timeout: TIMEOUT_MS,
}, async () => {
  const program = join(import.meta.dirname, 'decoder-memory.ts');
  const output = await run(
    process.execPath,
    // Background GC and compiler threads would distort the measurement.
    ['--expose-gc', '--single-threaded', program, `${RETAINED_PER_BYTE}`],
    {
      timeoutMs: TIMEOUT_MS,
    },
  );
  const lines = `${output}`.trim().split('\n');
  const measurements = lines.map((line): Measurement => JSON.parse(line));
  const overLimit = measurements.filter(
    ({ requestBytes, retainedBytes }) =>
      retainedBytes > Math.max(RETAINED_BYTES_MIN, RETAINED_PER_BYTE * requestBytes) + TOLERANCE_BYTES,
  );
  expect(overLimit).toEqual([]);
  // The inputs must cover both accepted and rejected requests.
  expect(measurements.filter(({ isAccepted }) => isAccepted).length).toBeGreaterThan(30);
  expect(measurements.some(({ isAccepted }) => !isAccepted)).toBe(true);
});
