// Prefetches the next block for sequential readers: those whose file read starts where the previous one ended. Bounded
// by blocks per log, bytes per store and reads in flight (appends share libuv's four threads). At a limit, prefetching
// is skipped.

import type { BufferPool } from '../base/buffer-pool.ts';
import type { Clock } from '../base/environment.ts';
import {
  READ_AHEAD_BLOCK_BYTES,
  READ_AHEAD_BLOCK_BYTES_MAX,
  READ_AHEAD_BLOCKS_MAX,
  READ_AHEAD_BYTES_MAX,
  READ_AHEAD_IDLE_MS,
  READ_AHEADS_MAX,
} from '../limits.ts';
import type { Segment } from '../segments/segment.ts';
import type { SegmentFiles } from '../segments/segment-files.ts';
import type { StoreCounters } from '../store-counters.ts';
import { FileBlock } from './file-block.ts';

interface ReadAheadOptions {
  readonly files: SegmentFiles;
  readonly bytesMax?: number;
  readonly pool: BufferPool;
  readonly clock: Clock;
  readonly counters: StoreCounters;
  /** Called with each change in the number of cached bytes. */
  onSizeChange(bytes: number): void;
}

/** Store-wide limits on prefetched blocks, which are kept in LRU order. */
export class ReadAheadBudget {
  readonly options: ReadAheadOptions;
  readonly #entries = new Set<CachedBlock>();
  #bytes = 0;
  #readsInFlight = 0;

  constructor(options: ReadAheadOptions) {
    this.options = options;
  }

  get bytes(): number {
    return this.#bytes;
  }

  get bytesMax(): number {
    return this.options.bytesMax ?? READ_AHEAD_BYTES_MAX;
  }

  get canStartRead(): boolean {
    return this.#readsInFlight < READ_AHEADS_MAX;
  }

  /** Evicts consumed and idle blocks until `bytes` more fit. Returns whether they do. */
  ensureCapacity(bytes: number): boolean {
    if (this.#bytes + bytes <= this.bytesMax) return true;
    for (const entry of this.#entries) {
      if (!this.#isEvictable(entry)) continue;
      entry.owner.drop(entry);
      if (this.#bytes + bytes <= this.bytesMax) return true;
    }
    return false;
  }

  add(entry: CachedBlock): void {
    this.#entries.add(entry);
    this.#bytes += entry.byteLength;
    this.options.onSizeChange(entry.byteLength);
  }

  remove(entry: CachedBlock): void {
    if (!this.#entries.delete(entry)) return;
    this.#bytes -= entry.byteLength;
    this.options.onSizeChange(-entry.byteLength);
  }

  touch(entry: CachedBlock): void {
    entry.touchedAtMs = this.options.clock.monotonic();
    if (this.#entries.delete(entry)) this.#entries.add(entry);
  }

  async trackRead<Result>(work: Promise<Result>): Promise<Result> {
    this.#readsInFlight++;
    try {
      return await work;
    } finally {
      this.#readsInFlight--;
    }
  }

  #isEvictable(entry: CachedBlock): boolean {
    if (entry.block === undefined) return false;
    return entry.consumed || this.options.clock.monotonic() - entry.touchedAtMs > READ_AHEAD_IDLE_MS;
  }
}

interface CachedBlock {
  readonly owner: ReadAhead;
  readonly segment: Segment;
  readonly position: number;
  readonly byteLength: number;
  /** Undefined while loading. */
  block: FileBlock | undefined;
  loading: Promise<void> | undefined;
  /** A reader has reached the last complete batch. */
  consumed: boolean;
  touchedAtMs: number;
}

/** The prefetched blocks of one log. */
export class ReadAhead {
  readonly #budget: ReadAheadBudget;
  readonly #entries: CachedBlock[] = [];
  #closed = false;

  constructor(budget: ReadAheadBudget) {
    this.#budget = budget;
  }

  /** Returns the cached or loading block that contains the batch at `position`. The caller owns one reference. */
  async take(segment: Segment, position: number): Promise<FileBlock | undefined> {
    const entry = this.#find(segment, position);
    if (entry === undefined) return undefined;
    if (entry.loading !== undefined) await entry.loading;
    const { block } = entry;
    // The load may have failed, or the block may have been evicted meanwhile.
    if (block === undefined || !this.#entries.includes(entry) || !containsBatch(block, position))
      return undefined;
    block.retain();
    this.#budget.touch(entry);
    return block;
  }

  /** Returns whether another block fits, evicting if necessary. */
  ensureCapacity(): boolean {
    if (this.#closed) return false;
    if (this.#entries.length >= READ_AHEAD_BLOCKS_MAX) {
      const oldest =
        this.#entries.find((entry) => entry.consumed) ??
        this.#entries.find((entry) => entry.block !== undefined);
      if (oldest === undefined) return false;
      this.drop(oldest);
    }
    return this.#budget.ensureCapacity(READ_AHEAD_BLOCK_BYTES);
  }

  /** Caches a block that a sequential reader loaded, and prefetches the next one. */
  cacheAndPrefetch(block: FileBlock): void {
    if (this.#closed || block.bytes.length > READ_AHEAD_BLOCK_BYTES_MAX) return;
    const { segment, position } = block;
    block.retain();
    this.#add({ segment, position, byteLength: block.bytes.length, block, loading: undefined });
    this.prefetchAfter(block);
  }

  prefetchAfter({ segment, position: start, completeBytes, incompleteBatchBytes }: FileBlock): void {
    // A block without a complete batch would be dropped.
    if (incompleteBatchBytes > READ_AHEAD_BLOCK_BYTES) return;
    const position = start + completeBytes;
    if (position >= segment.flushedBytes || segment.isRemoved || this.#find(segment, position) !== undefined)
      return;
    if (!this.#budget.canStartRead || !this.ensureCapacity()) return;
    const { files, pool, counters } = this.#budget.options;
    counters.readAheads++;
    const entry = this.#add({
      segment,
      position,
      byteLength: READ_AHEAD_BLOCK_BYTES,
      block: undefined,
      loading: undefined,
    });
    const load = files.read(segment, (file) =>
      FileBlock.load(pool, file, segment, position, READ_AHEAD_BLOCK_BYTES, READ_AHEAD_BLOCK_BYTES),
    );
    entry.loading = this.#budget.trackRead(load).then(
      (block) => {
        entry.loading = undefined;
        if (!this.#entries.includes(entry)) return block.release();
        entry.block = block;
        if (block.completeBytes === 0) this.drop(entry);
      },
      // A reader that needs the block repeats the read and reports the error.
      () => {
        entry.loading = undefined;
        this.drop(entry);
      },
    );
  }

  /** Records that the block was read up to file position `end`. */
  markRead(block: FileBlock, end: number): void {
    if (end < block.position + block.completeBytes) return;
    const entry = this.#entries.find((candidate) => candidate.block === block);
    if (entry !== undefined) entry.consumed = true;
  }

  /** Evicts a corrupt block, so that the next reader rereads the file. */
  evict(block: FileBlock): void {
    const entry = this.#entries.find((candidate) => candidate.block === block);
    if (entry !== undefined) this.drop(entry);
  }

  drop(entry: CachedBlock): void {
    const index = this.#entries.indexOf(entry);
    if (index < 0) return;
    this.#entries.splice(index, 1);
    this.#budget.remove(entry);
    entry.block?.release();
  }

  /** Waits for loads in flight. */
  async close(): Promise<void> {
    this.#closed = true;
    const loading = this.#entries.map((entry) => entry.loading);
    for (const entry of [...this.#entries]) this.drop(entry);
    await Promise.all(loading);
  }

  #find(segment: Segment, position: number): CachedBlock | undefined {
    return this.#entries.find(
      (entry) =>
        entry.segment === segment &&
        (entry.block === undefined ? entry.position === position : containsBatch(entry.block, position)),
    );
  }

  #add(fields: Omit<CachedBlock, 'owner' | 'consumed' | 'touchedAtMs'>): CachedBlock {
    const entry = {
      ...fields,
      owner: this,
      consumed: false,
      touchedAtMs: this.#budget.options.clock.monotonic(),
    };
    this.#entries.push(entry);
    this.#budget.add(entry);
    return entry;
  }
}

function containsBatch(block: FileBlock, position: number): boolean {
  return position >= block.position && position < block.position + block.completeBytes;
}
