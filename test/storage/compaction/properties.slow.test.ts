// Checks compaction against a model, with random appends, producers, restarts and settings.
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import type { BatchOptions } from '../../../storage/base/log-types.ts';
import { SLOT_BYTES } from '../../../storage/compaction/key-offset-map.ts';
import { BatchCursor } from '../../../storage/format/batch-cursor.ts';
import { append, type ReadRecord, readAll, recordsOf, type TestRecord } from '../../helpers/store-fixture.ts';
import { CompactedDisk } from './compaction-fixture.ts';

const record = fc.record({
  timestampMs: fc.integer({ min: -1, max: 50 }),
  key: fc.oneof(
    { weight: 12, arbitrary: fc.nat(6).map((key) => Buffer.from(`key-${key}`)) },
    { weight: 1, arbitrary: fc.constant(Buffer.alloc(0)) },
    { weight: 1, arbitrary: fc.constant(null) },
    { weight: 2, arbitrary: fc.uint8Array({ minLength: 1, maxLength: 40 }).map(Buffer.from) },
  ),
  value: fc.oneof(
    { weight: 3, arbitrary: fc.uint8Array({ maxLength: 60 }).map(Buffer.from) },
    { weight: 1, arbitrary: fc.constant(null) },
  ),
});

type Step =
  | { readonly kind: 'append'; readonly records: readonly TestRecord[]; readonly producer: number }
  | { readonly kind: 'compact'; readonly afterMs: number }
  | { readonly kind: 'reopen'; readonly segmentBytes: number };

const step: fc.Arbitrary<Step> = fc.oneof(
  {
    weight: 12,
    arbitrary: fc.record({
      kind: fc.constant('append' as const),
      records: fc.array(record, { minLength: 1, maxLength: 5 }),
      producer: fc.integer({ min: -1, max: 1 }),
    }),
  },
  {
    weight: 3,
    arbitrary: fc.record({ kind: fc.constant('compact' as const), afterMs: fc.constantFrom(0, 400, 1100) }),
  },
  {
    weight: 1,
    arbitrary: fc.record({
      kind: fc.constant('reopen' as const),
      segmentBytes: fc.constantFrom(1, 500, 3000),
    }),
  },
);

const programs = fc.record({
  steps: fc.array(step, { minLength: 5, maxLength: 60 }),
  config: fc.record({
    segmentBytes: fc.constantFrom(1, 300, 1000, 100_000),
    minCleanableDirtyRatio: fc.constantFrom(0, 0.5),
    deleteRetentionMs: fc.constantFrom(0, 1000),
  }),
  mapBytes: fc.constantFrom(1, 24 * SLOT_BYTES, 1 << 20),
  indexIntervalBytes: fc.constantFrom(1, 400),
  tailCacheBytes: fc.constantFrom(0, 1 << 20),
});

const keyOf = ({ key }: TestRecord): string => (key === null ? '' : `=${key.toString('hex')}`);

/** Returns the latest record of each key that is not deleted. */
function latestOf(records: readonly ReadRecord[]): Map<string, ReadRecord> {
  const latest = new Map<string, ReadRecord>();
  for (const item of records) {
    if (item.key === null) continue;
    if (item.value === null) latest.delete(keyOf(item));
    else latest.set(keyOf(item), item);
  }
  return latest;
}

describe('a compacted log', () => {
  it(
    'has the latest record of each key, and nothing that was not appended',
    async () =>
      await fc.assert(
        fc.asyncProperty(programs, async ({ steps, config, mapBytes, ...options }) => {
          const disk = new CompactedDisk({ compactionMapBytes: mapBytes, ...options });
          await disk.open(config);
          const appended: ReadRecord[] = [];
          const sequences = [0, 0];
          for (const item of steps) {
            if (item.kind === 'append') {
              const { records, producer } = item;
              const recordCount = records.length;
              const identity = { producerId: producer, producerEpoch: 0, recordCount };
              const batch: BatchOptions =
                producer < 0 ? {} : { ...identity, baseSequence: sequences[producer]! };
              if (producer >= 0) sequences[producer]! += recordCount;
              const { baseOffset, flushed } = append(disk.log, records, batch);
              for (const [index, entry] of records.entries()) {
                appended.push({ headers: [], ...entry, offset: baseOffset + index });
              }
              await flushed;
            } else if (item.kind === 'compact') {
              disk.fixture.clock.jump(item.afterMs);
              await disk.compact();
            } else await disk.reopen({ ...config, segmentBytes: item.segmentBytes });
          }
          await disk.compact();
          await disk.reopen({ ...config, minCleanableDirtyRatio: 0 });
          await disk.compact();
          // Reopening resets the fake clock, so advance it past every earlier run.
          disk.fixture.clock.jump(1_000_000);
          await disk.compact();

          const { log } = disk;
          expect(log.logEndOffset).toBe(appended.length);
          const survivors = await readAll(log, 0, 1);
          for (const item of survivors) expect(item).toEqual(appended[item.offset]);
          const offsets = survivors.map(({ offset }) => offset);
          expect(offsets).toEqual([...new Set(offsets)].sort((a, b) => a - b));
          expect([...latestOf(survivors)].sort()).toEqual([...latestOf(appended)].sort());
          // All segments are closed and all tombstones have expired, so each live key has exactly one record.
          expect(survivors.map(keyOf).sort()).toEqual([...latestOf(appended).keys()].sort());

          for (let offset = 0; offset < appended.length; offset++) {
            const range = await log.read(offset, 1, appended.length);
            expect(range.nextOffset).toBeGreaterThan(offset);
            const rest = recordsOf(range, offset).map((found) => found.offset);
            expect(rest).toEqual(offsets.filter((item) => item >= offset && item < range.nextOffset));
          }
          for (const timestampMs of [-1, 0, 25, 50]) {
            const found = await log.offsetForTime(timestampMs, appended.length);
            expect(found?.offset).toBe(survivors.find((entry) => entry.timestampMs >= timestampMs)?.offset);
          }
          await expectHeaders(disk, sequences);
          expect(disk.fixture.log.events.filter(({ level }) => level === 'error')).toEqual([]);
        }),
        { numRuns: Number(process.env['POLYLOG_PROPERTY_RUNS'] ?? 50) },
      ),
    300_000,
  );
});

/** Checks batch timestamps and offset ranges, and that each producer's latest batch survives. */
async function expectHeaders({ log }: CompactedDisk, sequences: readonly number[]): Promise<void> {
  const cursor = new BatchCursor();
  const ends = new Map<number, number>();
  let offset = 0;
  while (offset < log.flushedOffset) {
    const range = await log.read(offset, 1 << 20, log.flushedOffset);
    cursor.reset(range);
    while (cursor.nextBatch()) {
      expect(cursor.batchBaseOffset).toBeGreaterThanOrEqual(offset);
      offset = cursor.batchLastOffset + 1;
      const times: number[] = [];
      while (cursor.nextRecord()) times.push(cursor.timestampMs);
      expect(cursor.batchRecordCount).toBe(times.length);
      expect(cursor.batchFirstTimestampMs).toBe(times[0] ?? -1);
      expect(cursor.batchMaxTimestampMs).toBe(times.length === 0 ? -1 : Math.max(...times));
      if (cursor.batchProducerId < 0) continue;
      const span = cursor.batchLastOffset - cursor.batchBaseOffset + 1;
      ends.set(cursor.batchProducerId, cursor.batchBaseSequence + span);
    }
    expect(range.nextOffset).toBe(offset);
  }
  for (const [producer, sequence] of sequences.entries()) {
    if (sequence > 0) expect(ends.get(producer)).toBe(sequence);
  }
}
