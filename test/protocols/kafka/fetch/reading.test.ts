// Buffer ownership in a fetch when a read fails or the log changes.
import { expect, test } from 'vitest';
import { EncodedRangeCache } from '../../../../protocols/kafka/fetch/encoded-range-cache.ts';
import {
  type FetchItem,
  type FetchReadContext,
  readItems,
  trimToLimit,
} from '../../../../protocols/kafka/fetch/reading.ts';
import type { FetchedPartition } from '../../../../protocols/kafka/fetch/session.ts';
import type { Partition, ReadResult, RecordCursor } from '../../../../protocols/port/index.ts';
import { BufferPool } from '../../../../storage/base/buffer-pool.ts';

const RANGE_BYTES = 100;
const RANGE_OFFSETS = 10;
const CACHED_BYTES = 10_000;
const READ_ERROR: ReadResult = { refused: 'storage', message: 'cannot be read' };

let batchesLeft = 0;
/** A cursor that finds one batch in every range. */
const cursor = {
  reset: () => {
    batchesLeft = 1;
  },
  nextBatch: () => batchesLeft-- > 0,
  nextRecord: () => false,
  batchByteLength: RANGE_BYTES,
  batchFirstTimestampMs: 0,
  batchRecordCount: 1,
  batchBaseOffset: Number.MAX_SAFE_INTEGER,
  batchLastOffset: Number.MAX_SAFE_INTEGER,
} as unknown as RecordCursor;

/** A single-partition fetch with stubbed reads. */
function fetchOf(read: (range: ReadResult) => ReadResult) {
  let released = 0;
  const partition = {
    deleted: false,
    leaderEpoch: 1,
    compactionCount: 0,
    logStartOffset: 0,
    logEndOffset: 100,
    highWatermark: 100,
    read: async ({ offset }: { offset: number }) =>
      read({
        bytes: Buffer.alloc(RANGE_BYTES),
        start: 0,
        end: RANGE_BYTES,
        nextOffset: offset + RANGE_OFFSETS,
        release: () => void released++,
      }),
  };
  const requested: FetchedPartition = {
    topic: { topic: 't', topicId: '' },
    request: { partition: 0, fetchOffset: 0, partitionMaxBytes: 1e6 } as FetchItem['request'],
  };
  const item: FetchItem = {
    ...requested,
    source: requested,
    partition: partition as unknown as Partition,
    errorCode: 0,
    divergingEpoch: undefined,
    cachedRanges: [],
    cachedEndOffset: 0,
    ranges: [],
    leaderEpoch: -1,
    compactionCount: -1,
    emptyEndOffset: -1,
  };
  const fetch: FetchReadContext = {
    items: [item],
    upTo: 'highWatermark',
    bytesMax: 1e6,
    minBytes: 1,
    heldBytes: 0,
    heldBytesMax: 1e6,
    heldPerByteMax: 1,
    isById: false,
    cursor,
    rangeCache: new EncodedRangeCache(
      { monotonic: () => 0, setTimer: () => ({ cancel() {} }) },
      new BufferPool(0),
    ),
  };
  const known = partition as unknown as Partition;
  return { fetch, item, partition: known, released: () => released };
}

/** Caches a range at this offset. */
function share({ rangeCache }: FetchReadContext, partition: Partition, firstOffset: number): void {
  const nextOffset = firstOffset + RANGE_OFFSETS;
  const bytes = Buffer.alloc(CACHED_BYTES);
  const range = {
    firstOffset,
    nextOffset,
    bytes,
    records: RANGE_OFFSETS,
    aborted: [],
    leaderEpoch: 1,
    compactionCount: 0,
  };
  for (const _reader of [1, 2]) rangeCache.offer(partition, 'highWatermark', range);
}

test('a failed read releases the ranges already read', async () => {
  let reads = 0;
  const { fetch, item, partition, released } = fetchOf((range) => (++reads === 3 ? READ_ERROR : range));
  share(fetch, partition, 0);
  expect(await readItems(fetch)).toBe(0);
  expect(item).toMatchObject({ cachedRanges: [], ranges: [] });
  expect(item.errorCode).not.toBe(0);
  expect(released()).toBe(2);
});

test('captures the leader epoch and compaction count before reading', async () => {
  const { fetch, item, partition } = fetchOf((range) => {
    Object.assign(partition, { leaderEpoch: 2, compactionCount: 1 });
    return range;
  });
  await readItems(fetch);
  expect(fetch.heldBytes).toBe(10 * RANGE_BYTES);
  expect(item).toMatchObject({ leaderEpoch: 1, compactionCount: 0 });
});

test('drops cached ranges that no longer fit, and the data after them', async () => {
  const { fetch, item, partition, released } = fetchOf((range) => range);
  for (const offset of [0, 10, 20]) share(fetch, partition, offset);
  const cases = [
    { bytesMax: 3 * CACHED_BYTES, atLeastOne: false, stay: 3, ranges: 7 },
    { bytesMax: 3 * CACHED_BYTES - 1, atLeastOne: true, stay: 2, ranges: 0 },
    { bytesMax: CACHED_BYTES - 1, atLeastOne: true, stay: 1, ranges: 0 },
    { bytesMax: CACHED_BYTES - 1, atLeastOne: false, stay: 0, ranges: 0 },
  ];
  for (const { bytesMax, atLeastOne, stay, ranges } of cases) {
    await readItems(fetch);
    const before = released();
    expect(trimToLimit(item, bytesMax, atLeastOne)).toBe(stay * CACHED_BYTES);
    expect(item).toMatchObject({ cachedEndOffset: stay * RANGE_OFFSETS });
    expect([item.cachedRanges.length, item.ranges.length]).toEqual([stay, ranges]);
    expect(released() - before).toBe(7 - ranges);
  }
});

test('an item holds no more than its share of the memory, however small its encoding', async () => {
  const { fetch, item } = fetchOf((range) => range);
  Object.assign(item.request, { partitionMaxBytes: 4.5 * RANGE_BYTES });
  await readItems(fetch);
  expect(fetch.heldBytes).toBe(4 * RANGE_BYTES);
});
