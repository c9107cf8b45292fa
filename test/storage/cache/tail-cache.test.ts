// Buffer reuse after eviction from the tail cache.
import { expect, it } from 'vitest';
import { BufferPool } from '../../../storage/base/buffer-pool.ts';
import { type Chunk, ChunkRange, PartitionTail, TailCache } from '../../../storage/cache/tail-cache.ts';
import { CHUNK_BYTES_MAX, CHUNK_BYTES_MIN } from '../../../storage/limits.ts';
import { STORE_DEFAULTS } from '../../../storage/store-options.ts';

/** A cache that holds two minimum-size chunks. */
function createCache(): { readonly pool: BufferPool; readonly tail: PartitionTail; filled(): Chunk } {
  const pool = new BufferPool(1 << 20);
  const tail = new PartitionTail(new TailCache(2 * CHUNK_BYTES_MIN, pool), () => {});
  const filled = (): Chunk => {
    const chunk = tail.withCapacity(CHUNK_BYTES_MIN);
    chunk.hasOpenBatch = false;
    chunk.filledBytes = CHUNK_BYTES_MIN;
    chunk.writtenBytes = chunk.filledBytes;
    chunk.flushedBytes = chunk.filledBytes;
    return chunk;
  };
  return { pool, tail, filled };
}

it('returns an evicted chunk to the pool', () => {
  const { pool, filled } = createCache();
  filled();
  filled();
  expect(pool.bytes).toBe(CHUNK_BYTES_MIN);
});

it.each([
  { cacheMiB: 40, minBytes: CHUNK_BYTES_MAX, isReused: true },
  { cacheMiB: 40, minBytes: CHUNK_BYTES_MIN, isReused: false },
  { cacheMiB: 8, minBytes: CHUNK_BYTES_MAX, isReused: false },
])(
  'gives a larger free buffer only to a full-size chunk of a large cache: %o',
  ({ cacheMiB, minBytes, isReused }) => {
    const pool = new BufferPool(8 << 20);
    const free = pool.take(4 << 20);
    pool.release(free);
    const { bytes } = new TailCache(cacheMiB << 20, pool).newChunk(minBytes, { evict() {} });
    expect([bytes === free, bytes.length]).toEqual([isReused, isReused ? free.length : minBytes]);
  },
);

it('returns a leased chunk only after its last release', () => {
  const { pool, filled } = createCache();
  const chunk = filled();
  const ranges = [0, 1].map(() => new ChunkRange(chunk, 0, chunk.filledBytes, 1));
  filled();
  expect(pool.bytes).toBe(0);
  ranges[0]!.release();
  ranges[0]!.release();
  expect(pool.bytes).toBe(0);
  ranges[1]!.release();
  expect(pool.bytes).toBe(CHUNK_BYTES_MIN);
  expect(pool.take(CHUNK_BYTES_MIN)).toBe(chunk.bytes);
});

it('never returns an unflushed chunk to the pool', () => {
  const { pool, tail, filled } = createCache();
  const chunk = filled();
  chunk.flushedBytes = 0;
  const range = new ChunkRange(chunk, 0, chunk.filledBytes, 1);
  tail.release();
  range.release();
  expect(pool.bytes).toBe(0);
});

it('evicts chunks that were unflushed at their turn once they are flushed, oldest first', () => {
  const cache = new TailCache(2 * CHUNK_BYTES_MIN, new BufferPool(1 << 20));
  const evicted: number[] = [];
  const tail = new PartitionTail(cache, (chunk) => evicted.push(chunks.indexOf(chunk)));
  tail.chunkBytesMax = CHUNK_BYTES_MIN;
  const chunks: Chunk[] = Array.from({ length: 5 }, () =>
    Object.assign(tail.addChunk(1), { hasOpenBatch: false, filledBytes: 100 }),
  );
  const flush = (chunk: Chunk, bytes: number): void => {
    chunk.flushedBytes = bytes;
    cache.onFlushed(chunk);
  };
  flush(chunks[0]!, 50);
  cache.trim();
  expect([evicted, cache.isOverfull]).toEqual([[], true]);
  for (const chunk of chunks.slice(0, 4)) flush(chunk, 100);
  cache.trim();
  expect([evicted, cache.isOverfull]).toEqual([[0, 1, 2], false]);
  tail.release();
  expect(cache.bytes).toBe(0);
});

it('has room for a small unflushed batch in each of 10,000 partitions', () => {
  const cache = new TailCache(STORE_DEFAULTS.tailCacheBytes, new BufferPool(0));
  const tails = Array.from({ length: 10_000 }, () => new PartitionTail(cache, () => {}));
  for (const tail of tails) tail.withCapacity(300);
  expect(cache.isOverfull).toBe(false);
  for (const tail of tails) tail.release();
  expect(tails[0]!.withCapacity(300).bytes).toHaveLength(CHUNK_BYTES_MIN);
});

it.each([
  [100, 40],
  [2000, 16],
  [60_000, 10],
])(
  'keeps the last 30 s within its limit, and at least a quarter: a chunk in %i ms',
  (intervalMs, keptCount) => {
    let nowMs = 0;
    const ageLimit = { clock: { monotonic: () => nowMs }, ageMaxMs: 30_000 };
    const cache = new TailCache(40 * CHUNK_BYTES_MIN, new BufferPool(1 << 20), ageLimit);
    const evicted: number[] = [];
    const tail = new PartitionTail(cache, (chunk) => evicted.push(chunk.firstOffset));
    tail.chunkBytesMax = CHUNK_BYTES_MIN;
    for (let firstOffset = 0; firstOffset < 100; firstOffset++, nowMs += intervalMs)
      Object.assign(tail.addChunk(1), {
        hasOpenBatch: false,
        firstOffset,
        filledBytes: 100,
        flushedBytes: 100,
      });
    expect(evicted).toEqual(Array.from({ length: 100 - keptCount }, (_, index) => index));
  },
);

it('keeps an unflushed chunk, however old it is', () => {
  let nowMs = 0;
  const cache = new TailCache(4 * CHUNK_BYTES_MIN, new BufferPool(1 << 20), {
    clock: { monotonic: () => nowMs },
    ageMaxMs: 30_000,
  });
  const tail = new PartitionTail(cache, () => expect.unreachable());
  for (; nowMs < 300_000; nowMs += 60_000)
    Object.assign(tail.addChunk(1), { hasOpenBatch: false, filledBytes: 100 });
  expect(cache.isOverfull).toBe(true);
});

it('keeps the newer chunk of a partition whose older one is overdue behind a recent chunk', () => {
  let nowMs = 0;
  const cache = new TailCache(4 * CHUNK_BYTES_MIN, new BufferPool(0), {
    clock: { monotonic: () => nowMs },
    ageMaxMs: 30_000,
  });
  const [own, other, third] = [0, 1, 2].map(() => new PartitionTail(cache, () => expect.unreachable()));
  own.chunkBytesMax = CHUNK_BYTES_MIN;
  const fill = (chunk: Chunk) => Object.assign(chunk, { hasOpenBatch: false, filledBytes: 100 });
  const [older, newer] = [fill(own.addChunk(1)), own.addChunk(1)];
  nowMs = 1000;
  const recent = fill(other.addChunk(1));
  cache.chargeExternalBytes(3 * CHUNK_BYTES_MIN);
  cache.chargeExternalBytes(-3 * CHUNK_BYTES_MIN);
  for (const chunk of [recent, older, fill(newer)])
    cache.onFlushed(Object.assign(chunk, { flushedBytes: 100 }));
  nowMs = 30_500;
  third.addChunk(1);
  expect(own.withCapacity(1)).toBe(newer);
});
