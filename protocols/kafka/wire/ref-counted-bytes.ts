// Reference-counted, pooled buffers. Allocating a megabyte costs a third as much as encoding one, plus garbage
// collection. A missed release is safe: the buffer is garbage-collected instead of reused.

import assert from 'node:assert/strict';

/** Smaller buffers are not pooled, because they are cheap to allocate. */
const POOLED_BYTES_MIN = 16 * 1024;
/** Maximum ratio of a reused buffer's size to its contents. */
const OVERSIZE_RATIO_MAX = 2;
const ROUNDING_BYTES = 64 * 1024;

export class RefCountedBytes {
  readonly bytes: Buffer;
  readonly #memory: Buffer;
  readonly #pool: RefCountedPool;
  #refCount = 1;

  /** @param memory a buffer from {@link RefCountedPool.acquire} */
  constructor(pool: RefCountedPool, memory: Buffer, byteLength: number) {
    this.#pool = pool;
    this.#memory = memory;
    this.bytes = memory.subarray(0, byteLength);
  }

  /** The size of the underlying buffer. */
  get capacity(): number {
    return this.#memory.length;
  }

  retain(): this {
    assert(this.#refCount > 0, 'buffer retained after its last release');
    this.#refCount++;
    return this;
  }

  /** Drops one reference. The caller must not use `bytes` afterwards. */
  release(): void {
    assert(this.#refCount > 0, 'buffer released too often');
    if (--this.#refCount === 0) this.#pool.recycle(this.#memory);
  }
}

export class RefCountedPool {
  readonly #bytesMax: number;
  readonly #freeBuffers: Buffer[] = [];
  #freeBytes = 0;

  /** @param bytesMax limit on the total size of free buffers */
  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** Returns a copy with one reference, owned by the caller. */
  copy(bytes: Uint8Array): RefCountedBytes {
    const memory = this.acquire(bytes.length);
    memory.set(bytes);
    return new RefCountedBytes(this, memory, bytes.length);
  }

  /** A full pool drops its oldest buffers, whose sizes may no longer be in demand. */
  recycle(memory: Buffer): void {
    if (memory.length < POOLED_BYTES_MIN || memory.length > this.#bytesMax) return;
    this.#freeBuffers.push(memory);
    this.#freeBytes += memory.length;
    while (this.#freeBytes > this.#bytesMax) this.#freeBytes -= this.#freeBuffers.shift()!.length;
  }

  /** Returns an uninitialised buffer that has an ArrayBuffer of its own, and so can be transferred. */
  acquire(byteLength: number): Buffer {
    const index = this.#freeBuffers.findIndex(
      ({ length }) => length >= byteLength && length <= OVERSIZE_RATIO_MAX * byteLength,
    );
    if (index >= 0) {
      const [buffer] = this.#freeBuffers.splice(index, 1) as [Buffer];
      this.#freeBytes -= buffer.length;
      return buffer;
    }
    const isPooled = byteLength >= POOLED_BYTES_MIN;
    return Buffer.allocUnsafeSlow(
      isPooled ? Math.ceil(byteLength / ROUNDING_BYTES) * ROUNDING_BYTES : byteLength,
    );
  }
}
