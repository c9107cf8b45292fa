// A pool of large buffers. On a virtual machine, first touching a fresh MiB costs 300 to 900 µs in page faults, more
// than encoding its records. Buffers that are never released are garbage collected. A full pool evicts from the least
// recently used size class.
import { Semaphore } from './semaphore.ts';

/** Range of buffer sizes that the pool reuses. */
export const POOLED_BUFFER_BYTES_MIN = 2 * 1024;
export const POOLED_BUFFER_BYTES_MAX = 4 * 1024 * 1024;

interface SizeClass {
  readonly size: number;
  readonly free: Buffer[];
  /** Value of the pool's call counter at the last request for this size. */
  lastUsed: number;
}

export class BufferPool {
  /** Serializes the reads of batches that are too large for the pool. Most readers cannot budget for them in advance. */
  readonly oversizedReads = new Semaphore(1);
  readonly bytesMax: number;
  /** Keyed by size, a power of two. */
  readonly #classes = new Map<number, SizeClass>();
  #takeCount = 0;
  #bytes = 0;

  /** @param bytesMax limit on the total size of free buffers */
  constructor(bytesMax: number) {
    this.bytesMax = bytesMax;
  }

  /** Total size of free buffers. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Returns an uninitialised buffer of at least `bytes`. */
  take(bytes: number): Buffer {
    if (bytes > POOLED_BUFFER_BYTES_MAX) return Buffer.allocUnsafeSlow(bytes);
    const sizeClass = this.#classFor(bytes);
    sizeClass.lastUsed = ++this.#takeCount;
    const free = sizeClass.free.pop();
    if (free === undefined) return Buffer.allocUnsafeSlow(sizeClass.size);
    this.#bytes -= sizeClass.size;
    return free;
  }

  /** Returns a buffer to the pool. The buffer and its views must not be used afterwards. */
  release(buffer: Buffer): void {
    const sizeClass = this.#classes.get(buffer.length);
    if (sizeClass === undefined || !this.#evictFor(sizeClass)) return;
    sizeClass.free.push(buffer);
    this.#bytes += sizeClass.size;
  }

  #classFor(bytes: number): SizeClass {
    let size = POOLED_BUFFER_BYTES_MIN;
    while (size < bytes) size *= 2;
    let sizeClass = this.#classes.get(size);
    if (sizeClass === undefined) {
      sizeClass = { size, free: [], lastUsed: 0 };
      this.#classes.set(size, sizeClass);
    }
    return sizeClass;
  }

  /** Makes room for one buffer of this class. Evicts only from size classes used less recently than this one. Returns false if that frees too little. */
  #evictFor({ size, lastUsed }: SizeClass): boolean {
    while (this.#bytes + size > this.bytesMax) {
      let victim: SizeClass | undefined;
      for (const candidate of this.#classes.values()) {
        if (candidate.free.length > 0 && candidate.lastUsed < (victim?.lastUsed ?? lastUsed))
          victim = candidate;
      }
      if (victim === undefined) return false;
      victim.free.pop();
      this.#bytes -= victim.size;
    }
    return true;
  }
}
