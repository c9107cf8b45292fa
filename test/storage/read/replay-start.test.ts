import * as fc from 'fast-check';
import { expect, it, onTestFinished, vi } from 'vitest';
import { record, write } from '../../helpers/store-fixture.ts';
import { AgedLog } from '../compaction/aged-log.ts';

const HOUR = 3_600_000;

async function open(segmentBytes = 1 << 20) {
  const aged = await new AgedLog({ segmentBytes }).open();
  onTestFinished(() => aged.store.close());
  const { log, clock } = aged;
  const stored: { timestampMs: number; arrivalMs: number }[] = [];
  return {
    log,
    clock,
    stored,
    /** Appends one batch, whose timestamps have these errors, and lets 10 ms pass. */
    async append(errorsMs: readonly number[], { isStamped = true, value = 'x' } = {}) {
      const records = errorsMs.map((errorMs) => record(value, clock.now() + errorMs));
      stored.push(...records.map(({ timestampMs }) => ({ timestampMs, arrivalMs: clock.now() })));
      const fill = (writer) => {
        for (const each of records) write(writer, each);
      };
      await log.append({}, fill, isStamped ? log.arrivals.next() : 0).flushed;
      clock.jump(10);
    },
    startAt: async (timeMs: number) =>
      (await log.replayStart(timeMs, log.logEndOffset))?.offset ?? log.logEndOffset,
  };
}

it('starts at the first record of that date, or after the last one that is dated and stored earlier', async () => {
  const batch = fc.array(fc.constantFrom(0, 0, 25, -25, HOUR, -HOUR), { minLength: 1, maxLength: 6 });
  await fc.assert(
    fc.asyncProperty(fc.array(batch, { minLength: 5, maxLength: 20 }), async (batches) => {
      const { append, startAt, stored, clock } = await open(1024);
      for (const errorsMs of batches) await append(errorsMs);
      for (let timeMs = stored[0].arrivalMs - 10; timeMs < clock.now() + 30; timeMs += 10) {
        const first = stored.findIndex(({ timestampMs }) => timestampMs >= timeMs);
        const lastStale = stored.findLastIndex((each) => Math.max(each.timestampMs, each.arrivalMs) < timeMs);
        expect(await startAt(timeMs)).toBe(first < 0 ? stored.length : Math.max(first, lastStale + 1));
      }
    }),
    { seed: 1, numRuns: 10 },
  );
});

it('skips records without a stamp only if they are known to be stored earlier', async () => {
  const { append, startAt, clock } = await open();
  await append([-3 * HOUR, HOUR, -HOUR, -3 * HOUR], { isStamped: false });
  expect(await startAt(clock.now())).toBe(4);
  await append([0]);
  await append([0]);
  expect(await startAt(clock.now() - 10)).toBe(5);
  expect(await startAt(clock.now() - 2 * HOUR)).toBe(1);
});

it('does not read the records between a future timestamp and the start', async () => {
  const { append, startAt, clock, log } = await open(1 << 24);
  await append([HOUR]);
  for (let count = 0; count < 64; count++) await append(Array(8).fill(0), { value: 'x'.repeat(8192) });
  const read = vi.spyOn(log, 'read');
  expect(await startAt(clock.now() - 10)).toBe(1 + 63 * 8);
  expect(read.mock.calls.length).toBeLessThan(20);
});

it('bounds the search through future records, and skips none that arrived in time', async () => {
  const { append, startAt, clock } = await open(1 << 24);
  for (let count = 0; count < 4; count++) await append([HOUR, 0, HOUR]);
  for (let count = 0; count < 16; count++) await append([HOUR], { value: 'x'.repeat(1 << 19) });
  await append([-HOUR]);
  // A complete search would also find offset 11, which is dated after the time.
  expect(await startAt(clock.now() - 10)).toBe(12);
});
