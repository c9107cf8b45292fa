// A pool of large buffers. On a virtual machine, first touching a fresh MiB costs 300 to 900 µs in page faults, and V8
// answers the garbage with full collections. Buffers that are never released are garbage collected.
//
// A pool holds only what its users have released, so it grows with demand. It frees the buffers that a whole sweep
// interval did not need. A full pool evicts from the least recently used size class.
import { assert } from './assert.ts';
import type { Clock, Timer } from './environment.ts';
import { CHECKS_BUFFERS, freeBuffer } from './free-buffer.ts';
import { Semaphore } from './semaphore.ts';

/** Range of buffer sizes that a pool reuses by default. */
export const POOLED_BUFFER_BYTES_MIN = 2 * 1024;
export const POOLED_BUFFER_BYTES_MAX = 4 * 1024 * 1024;
export const SWEEP_INTERVAL_MS = 2_000;

const OVERWRITE_BYTE = 0xdb;

interface SizeClass {
  readonly size: number;
  /** A stack, so the buffers that have been unused longest come first. */
  readonly free: Buffer[];
  /** The lowest length of `free` since the last sweep. */
  unneededCount: number;
  /** Value of the pool's call counter at the last request for this size. */
  lastUsed: number;
}

interface PoolOptions {
  /** The sizes of the buffers to reuse, in ascending order. */
  readonly sizes?: readonly number[];
  /** Without a clock, the pool keeps its buffers until it is cleared. With one, it must be closed. */
  readonly clock?: Pick<Clock, 'setTimer'> | undefined;
}

export function powersOfTwoUpTo(bytesMax: number): number[] {
  const sizes: number[] = [];
  for (let size = POOLED_BUFFER_BYTES_MIN; size <= bytesMax; size *= 2) sizes.push(size);
  return sizes;
}

export class BufferPool {
  /** Serializes the reads of batches that are too large for the pool. Most readers cannot budget for them in advance. */
  readonly oversizedReads = new Semaphore(1);
  readonly bytesMax: number;
  readonly #classes: readonly SizeClass[];
  #takeCount = 0;
  #bytes = 0;
  readonly #clock: PoolOptions['clock'];
  #sweepTimer: Timer | undefined;
  #isClosed = false;

  /** @param bytesMax limit on the total size of free buffers */
  constructor(
    bytesMax: number,
    { sizes = powersOfTwoUpTo(POOLED_BUFFER_BYTES_MAX), clock }: PoolOptions = {},
  ) {
    this.bytesMax = bytesMax;
    this.#clock = clock;
    this.#classes = sizes.map((size) => ({ size, free: [], unneededCount: 0, lastUsed: 0 }));
  }

  /** Total size of free buffers. */
  get bytes(): number {
    return this.#bytes;
  }

  /**
   * Returns a buffer of at least `bytes` that has an ArrayBuffer of its own. It may hold another client's data, so expose
   * only the bytes that have been written since.
   */
  take(bytes: number): Buffer {
    return this.takeFree(bytes) ?? Buffer.allocUnsafeSlow(this.#classFor(bytes)?.size ?? bytes);
  }

  /** Like {@link take}, but never allocates. */
  takeFree(bytes: number): Buffer | undefined {
    const sizeClass = this.#classFor(bytes);
    if (sizeClass === undefined) return undefined;
    sizeClass.lastUsed = ++this.#takeCount;
    return this.#pop(sizeClass);
  }

  /** Like {@link take}, but prefers a larger free buffer of up to `bytesMax` to an allocation. */
  takeUpTo(bytes: number, bytesMax: number): Buffer {
    const free = this.#classes.find(({ size, free }) => size >= bytes && size <= bytesMax && free.length > 0);
    return this.take(free?.size ?? bytes);
  }

  /** Returns a buffer to the pool. The buffer and its views must not be used afterwards. Ignores other sizes. */
  release(buffer: Buffer): void {
    const sizeClass = this.#classFor(buffer.length);
    if (sizeClass?.size !== buffer.length) return;
    if (CHECKS_BUFFERS) {
      const isFree = sizeClass.free.some((free) => free.buffer === buffer.buffer);
      assert(!isFree, 'a buffer is released only once');
      buffer.fill(OVERWRITE_BYTE);
    }
    if (this.#isClosed || !this.#evictFor(sizeClass)) return;
    sizeClass.free.push(buffer);
    this.#bytes += sizeClass.size;
    if (this.#sweepTimer === undefined) this.#scheduleSweep();
  }

  /** Frees every free buffer. */
  clear(): void {
    for (const sizeClass of this.#classes) this.#freeOldest(sizeClass, sizeClass.free.length);
  }

  /** Frees every free buffer, and keeps none from now on. */
  close(): void {
    this.#isClosed = true;
    this.#sweepTimer?.cancel();
    this.clear();
  }

  #classFor(bytes: number): SizeClass | undefined {
    for (const sizeClass of this.#classes) if (sizeClass.size >= bytes) return sizeClass;
    return undefined;
  }

  #pop(sizeClass: SizeClass): Buffer | undefined {
    const buffer = sizeClass.free.pop();
    if (buffer !== undefined) this.#bytes -= sizeClass.size;
    sizeClass.unneededCount = Math.min(sizeClass.unneededCount, sizeClass.free.length);
    return buffer;
  }

  /** Makes room for one buffer of this class. Evicts only from size classes used less recently than this one. Returns false if that frees too little. */
  #evictFor({ size, lastUsed }: SizeClass): boolean {
    if (size > this.bytesMax) return false;
    while (this.#bytes + size > this.bytesMax) {
      let victim: SizeClass | undefined;
      for (const candidate of this.#classes) {
        if (candidate.free.length > 0 && candidate.lastUsed < (victim?.lastUsed ?? lastUsed))
          victim = candidate;
      }
      if (victim === undefined) return false;
      this.#pop(victim);
    }
    return true;
  }

  /** The timer runs only while the pool holds something, so an idle hub has none. */
  #scheduleSweep(): void {
    this.#sweepTimer = this.#clock?.setTimer(SWEEP_INTERVAL_MS, () => this.#sweep());
  }

  #sweep(): void {
    this.#sweepTimer = undefined;
    for (const sizeClass of this.#classes) this.#freeOldest(sizeClass, sizeClass.unneededCount);
    if (this.#bytes > 0) this.#scheduleSweep();
  }

  /** An idle process runs no garbage collection, so dropping the buffers would free nothing. */
  #freeOldest(sizeClass: SizeClass, count: number): void {
    for (const buffer of sizeClass.free.splice(0, count)) freeBuffer(buffer);
    this.#bytes -= count * sizeClass.size;
    sizeClass.unneededCount = sizeClass.free.length;
  }
}
