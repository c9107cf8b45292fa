// Caches the recent batches of all partitions under one memory limit. Read-ahead and encoded fetch data count against
// the same limit, and can displace chunks down to a quarter of it. A chunk mirrors part of a segment file. A
// partition's newest chunk is also its write buffer: appends, writes and reads share it without copying.
//
//   0 ······ flushed ······ written ······ filled ······ (open batch) ······ capacity
//    on disk      write issued       dirty       invisible
//
// Bytes below `filledBytes` are immutable. An evicted chunk's buffer is reused only after all its ranges are released.

import { type BufferPool, POOLED_BUFFER_BYTES_MIN } from '../base/buffer-pool.ts';
import type { Clock } from '../base/environment.ts';
import { retainHiddenClass } from '../base/hidden-class.ts';
import type { AbortedTransaction, RecordRange } from '../base/log-types.ts';
import { LruList, type LruNode } from '../base/lru-list.ts';
import { viewOf } from '../format/frame.ts';
import { CHUNK_BYTES_MAX, CHUNK_BYTES_MIN, CROWDED_CACHE_CHUNKS } from '../limits.ts';
import type { RangeLocation, Segment } from '../segments/segment.ts';

export class Chunk implements LruNode<Chunk> {
  readonly bytes: Buffer;
  readonly view: DataView;
  /** The segment that this chunk mirrors. Set by the first finished batch, with `filePosition` and `firstOffset`. */
  segment: Segment | undefined = undefined;
  /** File position of byte 0. */
  filePosition = 0;
  firstOffset = 0;
  /** One past the last offset of the finished batches. */
  endOffset = 0;
  filledBytes = 0;
  writtenBytes = 0;
  flushedBytes = 0;
  /** Where the furthest read ended, as a position and an offset. Live readers continue there. */
  readBytes = 0;
  readOffset = -1;
  /** Whether a batch is being encoded in this chunk. */
  hasOpenBatch = false;
  /** Number of unreleased ranges. */
  leases = 0;
  older: Chunk | undefined = undefined;
  newer: Chunk | undefined = undefined;
  isCached = false;
  /** Monotonic. Set only by a cache with an age limit. */
  addedAtMs = 0;
  /** The cache's list that holds this chunk. Undefined while it is set aside until its flush. */
  list: LruList<Chunk> | undefined = undefined;
  /** Receives the buffer when the last lease ends. Undefined while the chunk is cached or may still be written. */
  releasePool: BufferPool | undefined = undefined;
  readonly #owner: ChunkOwner;

  constructor(bytes: Buffer, owner: ChunkOwner) {
    this.bytes = bytes;
    this.view = viewOf(bytes);
    this.#owner = owner;
  }

  /** False while the chunk is pinned by an open or unflushed batch, which cannot be read from the file yet. */
  get isEvictable(): boolean {
    return !this.hasOpenBatch && this.flushedBytes === this.filledBytes;
  }

  evict(): void {
    this.#owner.evict(this);
  }
}

/** A reader's lease on part of a chunk. */
export class ChunkRange implements RecordRange {
  readonly bytes: Buffer;
  readonly start: number;
  readonly end: number;
  readonly nextOffset: number;
  aborted: readonly AbortedTransaction[] | undefined = undefined;
  committedOnly: boolean | undefined = undefined;
  #chunk: Chunk | undefined;

  constructor(chunk: Chunk, start: number, end: number, nextOffset: number) {
    this.bytes = chunk.bytes;
    this.start = start;
    this.end = end;
    this.nextOffset = nextOffset;
    this.#chunk = chunk;
    chunk.leases++;
  }

  /** A getter, so that a copy of this object with other bytes does not inherit it. */
  get view(): DataView | undefined {
    return this.#chunk?.view;
  }

  /** The segment and file position at which the range starts. Undefined after release. */
  get location(): RangeLocation | undefined {
    const { segment, filePosition } = this.#chunk ?? {};
    if (segment === undefined || filePosition === undefined) return undefined;
    return { segment, position: filePosition + this.start };
  }

  release(): void {
    const chunk = this.#chunk;
    if (chunk === undefined) return;
    this.#chunk = undefined;
    chunk.leases--;
    if (chunk.leases === 0) chunk.releasePool?.release(chunk.bytes);
  }
}

retainHiddenClass(new ChunkRange(new Chunk(Buffer.alloc(0), { evict() {} }), 0, 0, 0));

export interface ChunkOwner {
  evict(chunk: Chunk): void;
}

/** Fraction of the limit reserved for chunks. */
const CHUNK_FRACTION_MIN = 1 / 4;
/** Fraction of the limit that a chunk may take if it is larger than requested. */
const OVERSIZED_CHUNK_FRACTION_MAX = 1 / 8;

/** Keeps a slow log from filling the cache with records that its live readers have long passed. */
interface AgeLimit {
  readonly clock: Pick<Clock, 'monotonic'>;
  readonly ageMaxMs: number;
}

/**
 * The chunks of all partitions. Each partition's chunks must be evicted oldest first, because appends continue in its
 * last remaining chunk.
 */
export class TailCache {
  readonly bytesMax: number;
  readonly #pool: BufferPool;
  readonly #ageLimit: AgeLimit | undefined;
  /** In order of creation. */
  readonly #chunks = new LruList<Chunk>();
  /** Chunks that eviction skipped because they were unflushed, in order of flushing. They are evicted first. */
  readonly #overdueChunks = new LruList<Chunk>();
  #bytes = 0;
  #chunkCount = 0;
  #externalBytes = 0;

  constructor(bytesMax: number, pool: BufferPool, ageLimit?: AgeLimit) {
    this.#ageLimit = ageLimit;
    this.bytesMax = bytesMax;
    this.#pool = pool;
  }

  get bytes(): number {
    return this.#bytes;
  }

  get firstChunkBytes(): number {
    return this.#chunkCount < CROWDED_CACHE_CHUNKS ? CHUNK_BYTES_MIN : POOLED_BUFFER_BYTES_MIN;
  }

  /** Charges another cache's change in size against the limit. */
  chargeExternalBytes(bytes: number): void {
    this.#externalBytes += bytes;
    if (bytes > 0) this.trim();
  }

  newChunk(minBytes: number, owner: ChunkOwner): Chunk {
    // A busy partition fills any buffer. Insisting on one size would allocate whenever the mix of batch sizes shifts.
    const bytesMax = minBytes < CHUNK_BYTES_MAX ? minBytes : this.bytesMax * OVERSIZED_CHUNK_FRACTION_MAX;
    // The buffer is uninitialised, but only encoded bytes are ever exposed.
    return new Chunk(this.#pool.takeUpTo(minBytes, bytesMax), owner);
  }

  add(chunk: Chunk): void {
    chunk.isCached = true;
    this.#chunkCount++;
    link(chunk, this.#chunks);
    this.#bytes += chunk.bytes.length;
    if (this.#ageLimit !== undefined) {
      chunk.addedAtMs = this.#ageLimit.clock.monotonic();
      this.#evictTo(this.bytesMax * CHUNK_FRACTION_MIN, chunk.addedAtMs - this.#ageLimit.ageMaxMs);
    }
    this.trim();
  }

  /** Must be called when a chunk's `flushedBytes` has advanced, in the order of the partition's chunks. */
  onFlushed(chunk: Chunk): void {
    if (chunk.isCached && chunk.list === undefined) link(chunk, this.#overdueChunks);
  }

  /** Removes a chunk from the cache. Its owner must already have dropped it. */
  remove(chunk: Chunk): void {
    if (!chunk.isCached) return;
    chunk.isCached = false;
    this.#chunkCount--;
    unlink(chunk);
    this.#bytes -= chunk.bytes.length;
    // A write may still be using the buffer.
    if (!chunk.isEvictable) return;
    if (chunk.leases === 0) this.#pool.release(chunk.bytes);
    else chunk.releasePool = this.#pool;
  }

  /** Whether the cache is over its limit, which happens when open or unflushed batches prevent eviction. */
  get isOverfull(): boolean {
    return this.#bytes > this.bytesMax;
  }

  /** Evicts down to the limit, skipping pinned chunks. */
  trim(): void {
    const { bytesMax } = this;
    this.#evictTo(
      Math.max(bytesMax * CHUNK_FRACTION_MIN, bytesMax - this.#externalBytes),
      Number.POSITIVE_INFINITY,
    );
  }

  #evictTo(limitBytes: number, addedBeforeMs: number): void {
    // The overdue chunks are not in order of age, so one that remains may precede any other chunk of its partition.
    if (this.#evictFrom(this.#overdueChunks, limitBytes, addedBeforeMs))
      this.#evictFrom(this.#chunks, limitBytes, addedBeforeMs);
  }

  /** Returns false if it has stopped at a recent chunk. */
  #evictFrom(list: LruList<Chunk>, limitBytes: number, addedBeforeMs: number): boolean {
    for (let next = list.oldest; next !== undefined && this.#bytes > limitBytes;) {
      const chunk = next;
      if (chunk.addedAtMs >= addedBeforeMs) return false;
      next = chunk.newer;
      // The journal leaves thousands of chunks unflushed, which every trim would otherwise pass again.
      if (chunk.flushedBytes < chunk.filledBytes) unlink(chunk);
      if (!chunk.isEvictable) continue;
      chunk.evict();
      this.remove(chunk);
    }
    return true;
  }
}

function link(chunk: Chunk, list: LruList<Chunk>): void {
  list.add(chunk);
  chunk.list = list;
}

function unlink(chunk: Chunk): void {
  chunk.list?.remove(chunk);
  chunk.list = undefined;
}

/** The chunks of one partition, oldest first. */
export class PartitionTail implements ChunkOwner {
  readonly #cache: TailCache;
  readonly #onEvict: (chunk: Chunk) => void;
  readonly #chunks: Chunk[] = [];
  /** Size at which chunks stop doubling. */
  chunkBytesMax = CHUNK_BYTES_MAX;

  /** @param onEvict must drop all references to the chunk */
  constructor(cache: TailCache, onEvict: (chunk: Chunk) => void) {
    this.#cache = cache;
    this.#onEvict = onEvict;
  }

  /** Returns the newest chunk if it has `minBytes` free, otherwise a new one. */
  withCapacity(minBytes: number): Chunk {
    const newest = this.#chunks.at(-1);
    if (newest !== undefined && newest.filledBytes + minBytes <= newest.bytes.length) return newest;
    return this.addChunk(minBytes);
  }

  /** Adds a chunk of at least `minBytes`. Sizes double, and restart from the minimum once all chunks are evicted. */
  addChunk(minBytes: number): Chunk {
    const newest = this.#chunks.at(-1);
    const targetBytes = newest === undefined ? this.#cache.firstChunkBytes : 2 * newest.bytes.length;
    const chunk = this.#cache.newChunk(Math.max(Math.min(targetBytes, this.chunkBytesMax), minBytes), this);
    if (newest !== undefined && newest.filledBytes === 0) {
      this.#chunks.pop();
      this.#cache.remove(newest);
    }
    // Pinned until its first batch is finished, or add() might evict it at once.
    chunk.hasOpenBatch = true;
    this.#chunks.push(chunk);
    this.#cache.add(chunk);
    return chunk;
  }

  find(offset: number): Chunk | undefined {
    for (let index = this.#chunks.length - 1; index >= 0; index--) {
      const chunk = this.#chunks[index]!;
      if (chunk.filledBytes > 0 && offset >= chunk.firstOffset) {
        return offset < chunk.endOffset ? chunk : undefined;
      }
    }
    return undefined;
  }

  /** Returns the unwritten ranges in order. The caller must write them. */
  takeDirty(): DirtyRange[] {
    // `push` on an empty array would reserve 17 elements for what is usually one range.
    let ranges: DirtyRange[] | undefined;
    for (let index = this.#chunks.length - 1; index >= 0; index--) {
      const chunk = this.#chunks[index]!;
      if (chunk.filledBytes === 0) continue;
      if (chunk.writtenBytes === chunk.filledBytes) break;
      const range = { chunk, start: chunk.writtenBytes, end: chunk.filledBytes };
      if (ranges === undefined) ranges = [range];
      else ranges.push(range);
      chunk.writtenBytes = chunk.filledBytes;
    }
    if (ranges === undefined) return [];
    return ranges.length > 1 ? ranges.reverse() : ranges;
  }

  evict(chunk: Chunk): void {
    const index = this.#chunks.indexOf(chunk);
    if (index >= 0) this.#chunks.splice(index, 1);
    this.#onEvict(chunk);
  }

  /** Evicts the unpinned chunks of removed segments. */
  evictRemoved(): void {
    for (const chunk of this.#chunks.filter(
      (candidate) => candidate.segment?.isRemoved && candidate.isEvictable,
    )) {
      this.evict(chunk);
      this.#cache.remove(chunk);
    }
  }

  release(): void {
    for (const chunk of this.#chunks) {
      this.#cache.remove(chunk);
      this.#onEvict(chunk);
    }
    this.#chunks.length = 0;
  }
}

/** Finished batches in a chunk that are not yet on disk. */
export interface DirtyRange {
  readonly chunk: Chunk;
  readonly start: number;
  readonly end: number;
}
