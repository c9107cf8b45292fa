// Caches offset ranges in Kafka's wire format, so that many consumers of one partition share a single encoding.
//
// Caching starts once two recent fetches begin at the same offset, so a lone consumer caches nothing. Consumers stay
// aligned because a response that starts with a cached range also ends with one (see `readItem`). A range prefetched
// for a lone consumer is evicted on first use.
//
// An entry is valid only for the Partition object, leader epoch and compaction count that its records were read under.
// Retention and DeleteRecords need no invalidation: the log start offset is checked before each lookup.

import type { BufferPool } from '../../../storage/base/buffer-pool.ts';
import type { AbortedTransaction, Clock, Partition, Timer, Visibility } from '../../port/index.ts';
import { RefCountedBytes } from '../wire/ref-counted-bytes.ts';

/**
 * Total cache size, excluding evicted ranges still held by responses. Consumers of one partition drift apart: ten of
 * them on two cores need more than 16 MiB to avoid re-encoding.
 */
export const CACHE_BYTES_MAX = 36 * 1024 * 1024;
/** Smaller ranges are not cached, because encoding them costs less than building the rest of the response. */
const RANGE_BYTES_MIN = 4 * 1024;
const RANGE_BYTES_MAX = 4 * 1024 * 1024;
const AGE_MAX_MS = 60_000;
/** Recent fetch offsets tracked per partition. */
const RECENT_OFFSETS_MAX = 16;
/** Caching for a partition stops after this many insertions without a hit. */
const UNUSED_ENTRIES_MAX = 64;
/** Limit on prefetched bytes, including prefetches in progress. Prefetching is skipped at the limit. */
const PREFETCH_BYTES_MAX = 8 * 1024 * 1024;
/** A consumer counts as sequential after this many full responses that each start where the previous one ended. */
const SEQUENTIAL_RESPONSES_MIN = 2;

/** Changes whenever the records at existing offsets may have changed. Captured before the records are read. */
type LogVersion = Pick<Partition, 'leaderEpoch' | 'compactionCount'>;

export interface EncodedRange extends LogVersion {
  readonly firstOffset: number;
  readonly nextOffset: number;
  /** Borrowed from the encoder, unless this is a `CachedRange`. */
  readonly bytes: Buffer;
  readonly records: number;
  /** Aborted transactions that overlap the range, ordered by first offset. */
  readonly aborted: readonly AbortedTransaction[];
}

/** An encoded range whose bytes remain valid until `ref` is released. */
export interface CachedRange extends EncodedRange {
  readonly ref: RefCountedBytes;
}

/** Resolves after `endPrefetch`, with the offset at which to continue prefetching, if any. Never rejects. */
export type Prefetch = Promise<number | undefined>;

/** Cache state for one partition and isolation level. */
interface PartitionCache {
  readonly entries: Map<number, Entry>;
  /** Ring buffer of recent fetch offsets. */
  readonly recentOffsets: number[];
  oldestOffsetIndex: number;
  /** How many more ranges may be cached. A cache hit or a repeated fetch offset resets it to UNUSED_ENTRIES_MAX. */
  insertionsLeft: number;
  /**
   * Ring buffer of the end offsets of full responses. `sequentialCounts` holds the number of consecutive responses
   * before each.
   */
  readonly responseEndOffsets: number[];
  readonly sequentialCounts: number[];
  oldestEndIndex: number;
  /** Prefetches in progress, by start offset. Those that a fetch should wait for have a promise. */
  readonly prefetches: Map<number, Prefetch | undefined>;
  /** Entries that were prefetched for a single consumer and not yet used. */
  readonly unusedEntries: Set<Entry>;
}

interface Entry {
  readonly cache: PartitionCache;
  readonly range: CachedRange;
  readonly cachedAtMs: number;
  /** The memory that the entry counts for. */
  readonly byteLength: number;
  older: Entry | undefined;
  newer: Entry | undefined;
}

export class EncodedRangeCache {
  readonly #clock: Pick<Clock, 'monotonic' | 'setTimer'>;
  readonly bytesMax: number;
  readonly #onResize: (bytes: number) => void;
  readonly #partitions = new WeakMap<Partition, Partial<Record<Visibility, PartitionCache>>>();
  /**
   * Head of the linked eviction list, which is FIFO because each consumer reads a range only once. A Set is unsuitable,
   * because finding its first element slows down as elements are deleted.
   */
  #oldest: Entry | undefined;
  #newest: Entry | undefined;
  #bytes = 0;
  #prefetchBytes = 0;
  readonly pool: BufferPool;
  #sweepTimer: Timer | undefined;

  /**
   * @param pool is closed with the cache
   * @param onResize receives each change in the cache size, in bytes
   */
  constructor(
    clock: Pick<Clock, 'monotonic' | 'setTimer'>,
    pool: BufferPool,
    bytesMax = CACHE_BYTES_MAX,
    onResize: (bytes: number) => void = () => {},
  ) {
    this.#clock = clock;
    this.pool = pool;
    this.bytesMax = bytesMax;
    this.#onResize = onResize;
  }

  clear(): void {
    while (this.#oldest !== undefined) this.#evict(this.#oldest);
  }

  close(): void {
    this.#sweepTimer?.cancel();
    this.pool.close();
  }

  get byteLength(): number {
    return this.#bytes;
  }

  /** Returns the range that starts at `offset`, if it fits within `end` and `bytesMax`. The caller must release it. */
  find(
    partition: Partition,
    upTo: Visibility,
    { offset, end, bytesMax }: { readonly offset: number; readonly end: number; readonly bytesMax: number },
  ): CachedRange | undefined {
    const cache = this.#partitions.get(partition)?.[upTo];
    const entry = cache?.entries.get(offset);
    if (cache === undefined || entry === undefined || !this.#isValid(entry, partition)) return undefined;
    const { range } = entry;
    if (range.nextOffset > end || range.bytes.length > bytesMax) return undefined;
    range.ref.retain();
    if (!cache.unusedEntries.delete(entry)) cache.insertionsLeft = UNUSED_ENTRIES_MAX;
    else {
      this.#prefetchBytes -= entry.byteLength;
      if (!detectSharedReads(cache, offset)) this.#evict(entry);
    }
    return range;
  }

  /**
   * Caches a range if other consumers are likely to fetch it and no larger range starts at the same offset.
   * @returns the cached copy, which the caller must release, or undefined if it was not cached
   */
  offer(partition: Partition, upTo: Visibility, range: EncodedRange): CachedRange | undefined {
    const { firstOffset, bytes } = range;
    const { length } = bytes;
    if (length < RANGE_BYTES_MIN || length > Math.min(RANGE_BYTES_MAX, this.bytesMax)) return undefined;
    const cache = this.#getOrCreateCache(partition, upTo);
    if (!detectSharedReads(cache, firstOffset) || !isSameVersion(range, partition)) return undefined;
    const previous = cache.entries.get(firstOffset);
    if (previous !== undefined) {
      if (previous.range.bytes.length >= length && this.#isValid(previous, partition)) return undefined;
      this.#evict(previous);
    }
    cache.insertionsLeft--;
    const cached = this.copyToPool(range);
    cached.ref.retain();
    this.#insert(cache, cached, length, false);
    return cached;
  }

  /**
   * Records the end of a full response: one that stopped before the end of the partition. Returns whether the consumer
   * is reading sequentially.
   */
  recordFullResponse(
    partition: Partition,
    upTo: Visibility,
    firstOffset: number,
    nextOffset: number,
  ): boolean {
    const cache = this.#getOrCreateCache(partition, upTo);
    // Prefetched ranges that the consumer has passed would hold their capacity until they expire.
    for (const entry of cache.unusedEntries) {
      if (entry.range.firstOffset >= firstOffset && entry.range.firstOffset < nextOffset) this.#evict(entry);
    }
    const { responseEndOffsets, sequentialCounts } = cache;
    const existingSlot = responseEndOffsets.indexOf(nextOffset);
    if (existingSlot >= 0) return sequentialCounts[existingSlot]! >= SEQUENTIAL_RESPONSES_MIN; // parallel arrays
    const previousSlot = responseEndOffsets.indexOf(firstOffset);
    const slot = previousSlot < 0 ? cache.oldestEndIndex : previousSlot;
    if (previousSlot < 0) cache.oldestEndIndex = (cache.oldestEndIndex + 1) % RECENT_OFFSETS_MAX;
    responseEndOffsets[slot] = nextOffset;
    sequentialCounts[slot] = previousSlot < 0 ? 0 : sequentialCounts[previousSlot]! + 1;
    return sequentialCounts[slot]! >= SEQUENTIAL_RESPONSES_MIN;
  }

  /**
   * Reserves capacity for a prefetch. Returns false if there is none, or if the range is already cached or being
   * prefetched. Otherwise the caller must call {@link endPrefetch}.
   */
  beginPrefetch(partition: Partition, upTo: Visibility, offset: number, bytesMax: number): boolean {
    this.#evictOldest();
    const cache = this.#getOrCreateCache(partition, upTo);
    const entry = cache.entries.get(offset);
    const exists = cache.prefetches.has(offset) || (entry !== undefined && this.#isValid(entry, partition));
    if (exists || !this.hasPrefetchCapacity(bytesMax)) return false;
    if (entry !== undefined) this.#evict(entry);
    cache.prefetches.set(offset, undefined);
    this.#prefetchBytes += bytesMax;
    return true;
  }

  hasPrefetchCapacity(bytes: number): boolean {
    return this.#prefetchBytes + bytes <= Math.min(PREFETCH_BYTES_MAX, this.bytesMax);
  }

  /** Makes fetches wait for a prefetch that has begun, instead of repeating its work. */
  sharePrefetch(partition: Partition, upTo: Visibility, offset: number, prefetch: Prefetch): void {
    const { prefetches } = this.#getOrCreateCache(partition, upTo);
    if (prefetches.has(offset)) prefetches.set(offset, prefetch);
  }

  /** The end offset of the range that is cached, or being prefetched, at `offset`. */
  endOfRange(partition: Partition, upTo: Visibility, offset: number): number | Prefetch | undefined {
    const cache = this.#partitions.get(partition)?.[upTo];
    const entry = cache?.entries.get(offset);
    if (entry !== undefined && this.#isValid(entry, partition)) return entry.range.nextOffset;
    return cache?.prefetches.get(offset);
  }

  /** The shared prefetch that continues the cached ranges from `offset` on, unless they exceed `bytesMax`. */
  pendingPrefetch(
    partition: Partition,
    upTo: Visibility,
    offset: number,
    bytesMax: number,
  ): Prefetch | undefined {
    const cache = this.#partitions.get(partition)?.[upTo];
    if (cache === undefined || cache.prefetches.size === 0) return undefined;
    for (let bytes = 0, nextOffset = offset; bytes <= bytesMax;) {
      const range = cache.entries.get(nextOffset)?.range;
      if (range === undefined) return cache.prefetches.get(nextOffset);
      bytes += range.bytes.length;
      ({ nextOffset } = range);
    }
    return undefined;
  }

  /** @param range is copied, unless it is a `CachedRange`, which the caller must still release */
  endPrefetch(
    partition: Partition,
    upTo: Visibility,
    { offset, bytesMax }: { readonly offset: number; readonly bytesMax: number },
    range: EncodedRange | CachedRange | undefined,
  ): void {
    this.#prefetchBytes -= bytesMax;
    const cache = this.#getOrCreateCache(partition, upTo);
    cache.prefetches.delete(offset);
    if (range === undefined || !isSameVersion(range, partition)) return;
    const { firstOffset, bytes } = range;
    if (bytes.length < RANGE_BYTES_MIN || bytes.length > bytesMax || cache.entries.has(firstOffset)) return;
    // With several consumers, the range is cached for all of them.
    const isPrefetched = cache.insertionsLeft === 0;
    if (!isPrefetched) cache.insertionsLeft--;
    if ('ref' in range) this.#insert(cache, range, range.ref.retain().capacity, isPrefetched);
    else this.#insert(cache, this.copyToPool(range), bytes.length, isPrefetched);
  }

  copyToPool(range: EncodedRange): CachedRange {
    const ref = RefCountedBytes.copy(this.pool, range.bytes);
    return { ...range, bytes: ref.bytes, ref };
  }

  #insert(cache: PartitionCache, range: CachedRange, byteLength: number, isPrefetched: boolean): void {
    const cachedAtMs = this.#clock.monotonic();
    const entry: Entry = {
      cache,
      range,
      cachedAtMs,
      byteLength,
      older: this.#newest,
      newer: undefined,
    };
    cache.entries.set(range.firstOffset, entry);
    if (this.#newest === undefined) this.#oldest = entry;
    else this.#newest.newer = entry;
    this.#newest = entry;
    this.#bytes += byteLength;
    this.#onResize(byteLength);
    if (isPrefetched) {
      cache.unusedEntries.add(entry);
      this.#prefetchBytes += byteLength;
    }
    this.#evictOldest();
    this.#scheduleSweep();
  }

  /** Expires entries even when no fetches arrive, so that the log's cache of recent writes can use their memory. */
  #scheduleSweep(): void {
    if (this.#oldest === undefined) return;
    this.#sweepTimer ??= this.#clock.setTimer(AGE_MAX_MS, () => {
      this.#sweepTimer = undefined;
      this.#evictOldest();
      this.#scheduleSweep();
    });
  }

  #getOrCreateCache(partition: Partition, upTo: Visibility): PartitionCache {
    let byIsolation = this.#partitions.get(partition);
    if (byIsolation === undefined) {
      byIsolation = {};
      this.#partitions.set(partition, byIsolation);
    }
    byIsolation[upTo] ??= {
      entries: new Map(),
      recentOffsets: [],
      oldestOffsetIndex: 0,
      insertionsLeft: 0,
      responseEndOffsets: [],
      sequentialCounts: [],
      oldestEndIndex: 0,
      prefetches: new Map(),
      unusedEntries: new Set(),
    };
    return byIsolation[upTo];
  }

  #isValid(entry: Entry, partition: Partition): boolean {
    return isSameVersion(entry.range, partition) && !this.#isExpired(entry);
  }

  #isExpired({ cachedAtMs }: Entry): boolean {
    return this.#clock.monotonic() - cachedAtMs > AGE_MAX_MS;
  }

  #evictOldest(): void {
    while (this.#oldest !== undefined && (this.#bytes > this.bytesMax || this.#isExpired(this.#oldest)))
      this.#evict(this.#oldest);
  }

  #evict(entry: Entry): void {
    const { cache, range, byteLength, older, newer } = entry;
    cache.entries.delete(range.firstOffset);
    if (cache.unusedEntries.delete(entry)) this.#prefetchBytes -= byteLength;
    if (older === undefined) this.#oldest = newer;
    else older.newer = newer;
    if (newer === undefined) this.#newest = older;
    else newer.older = older;
    this.#bytes -= byteLength;
    this.#onResize(-byteLength);
    range.ref.release();
  }
}

export function isSameVersion(a: LogVersion, b: LogVersion): boolean {
  return a.leaderEpoch === b.leaderEpoch && a.compactionCount === b.compactionCount;
}

/** Records a fetch at `offset`, and returns whether the partition appears to have several consumers. */
function detectSharedReads(cache: PartitionCache, offset: number): boolean {
  const { recentOffsets } = cache;
  if (recentOffsets.includes(offset)) cache.insertionsLeft = UNUSED_ENTRIES_MAX;
  else if (recentOffsets.length < RECENT_OFFSETS_MAX) recentOffsets.push(offset);
  else {
    recentOffsets[cache.oldestOffsetIndex] = offset;
    cache.oldestOffsetIndex = (cache.oldestOffsetIndex + 1) % RECENT_OFFSETS_MAX;
  }
  return cache.insertionsLeft > 0;
}
