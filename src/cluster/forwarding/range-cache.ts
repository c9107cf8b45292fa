// Keeps the ranges that were recently read from leaders. Lagging sessions read the same records shortly after live
// delivery, and would otherwise each fetch them again.
import type { Clock, ReadOptions, RecordRange, Timer, Visibility } from '../../../protocols/port/index.ts';
import { assert } from '../../../storage/base/assert.ts';
import { freeIfLarge } from '../../../storage/base/free-buffer.ts';
import { LruList, type LruNode } from '../../../storage/base/lru-list.ts';
import { BatchCursor } from '../../../storage/index.ts';
import type { LeaderRoute } from './leader-route.ts';
import { BATCH_OVERHEAD_BYTES, CACHED_BYTES_MAX, CACHED_RANGE_AGE_MAX_MS } from './limits.ts';

interface CachedRange extends LruNode<CachedRange> {
  readonly key: string;
  readonly leaderEpoch: number;
  readonly offset: number;
  readonly upTo: Visibility;
  readonly range: RecordRange;
  readonly expiresAtMs: number;
  /** The unreleased slices of the range, plus one while it is cached. */
  userCount: number;
}

export class RangeCache {
  readonly #clock: Clock;
  readonly #all = new LruList<CachedRange>();
  readonly #byPartition = new Map<string, CachedRange[]>();
  #bytes = 0;
  #sweepTimer: Timer | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get bytes(): number {
    return this.#bytes;
  }

  add({ key, leaderEpoch }: LeaderRoute, { offset, upTo }: ReadOptions, received: RecordRange): void {
    // The received bytes can be a small part of a socket's buffer.
    const range = { ...received, bytes: Buffer.from(received.bytes) };
    const expiresAtMs = this.#clock.monotonic() + CACHED_RANGE_AGE_MAX_MS;
    const cached = {
      key,
      leaderEpoch,
      offset,
      upTo,
      range,
      expiresAtMs,
      userCount: 1,
      older: undefined,
      newer: undefined,
    };
    const ranges = this.#byPartition.get(key) ?? [];
    ranges.push(cached);
    this.#byPartition.set(key, ranges);
    this.#all.add(cached);
    this.#bytes += range.end + BATCH_OVERHEAD_BYTES;
    this.#sweep();
  }

  find({ key, leaderEpoch, handle }: LeaderRoute, options: ReadOptions): RecordRange | undefined {
    const { offset, upTo } = options;
    this.#evict();
    const cached = this.#byPartition
      .get(key)
      ?.findLast((entry) => offset < entry.range.nextOffset && offset >= entry.offset && entry.upTo === upTo);
    if (cached?.leaderEpoch !== leaderEpoch || offset < handle.logStartOffset) return undefined;
    const range = slice(cached.range, options);
    return range && { ...range, release: lease(cached) };
  }

  close(): void {
    this.#sweepTimer?.cancel();
  }

  /** Repeats until the cache is empty, so that an idle node frees it. */
  #sweep(): void {
    this.#evict();
    if (this.#bytes === 0) return;
    this.#sweepTimer ??= this.#clock.setTimer(CACHED_RANGE_AGE_MAX_MS, () => {
      this.#sweepTimer = undefined;
      this.#sweep();
    });
  }

  #evict(): void {
    const nowMs = this.#clock.monotonic();
    for (const oldest of this.#all) {
      if (this.#bytes <= CACHED_BYTES_MAX && oldest.expiresAtMs > nowMs) return;
      const ranges = this.#byPartition.get(oldest.key);
      assert(ranges?.[0] === oldest, '#all and #byPartition are both in insertion order');
      ranges.shift();
      if (ranges.length === 0) this.#byPartition.delete(oldest.key);
      this.#all.remove(oldest);
      this.#bytes -= oldest.range.end + BATCH_OVERHEAD_BYTES;
      removeUser(oldest);
    }
  }
}

/** Returns an idempotent function that ends the lease. */
function lease(cached: CachedRange): () => void {
  let isReleased = false;
  cached.userCount++;
  return () => {
    if (!isReleased) removeUser(cached);
    isReleased = true;
  };
}

function removeUser(cached: CachedRange): void {
  if (--cached.userCount === 0) freeIfLarge(cached.range.bytes);
}

/** Selects whole batches from the one that contains the offset, as a log does. */
function slice(range: RecordRange, { offset, maxBytes }: ReadOptions): RecordRange | undefined {
  const cursor = new BatchCursor();
  let start: number | undefined;
  for (cursor.reset(range); cursor.nextBatch();) {
    if (cursor.batchLastOffset < offset) continue;
    if (start !== undefined && cursor.batchStart + cursor.batchByteLength - start > maxBytes)
      return { ...range, start, end: cursor.batchStart, nextOffset: cursor.batchBaseOffset };
    start ??= cursor.batchStart;
  }
  return start === undefined ? undefined : { ...range, start };
}
