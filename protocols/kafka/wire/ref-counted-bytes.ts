// A pooled buffer with several users. A missed release is safe: the buffer is garbage-collected instead of reused.

import assert from 'node:assert/strict';
import type { BufferPool } from '../../../storage/base/buffer-pool.ts';

export class RefCountedBytes {
  readonly bytes: Buffer;
  readonly #memory: Buffer;
  readonly #pool: BufferPool;
  #refCount = 1;

  /** Returns a copy with one reference, owned by the caller. */
  static copy(pool: BufferPool, bytes: Uint8Array): RefCountedBytes {
    const memory = pool.take(bytes.length);
    memory.set(bytes);
    return new RefCountedBytes(pool, memory, bytes.length);
  }

  /** @param memory a buffer from `pool` */
  constructor(pool: BufferPool, memory: Buffer, byteLength: number) {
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
    if (--this.#refCount === 0) this.#pool.release(this.#memory);
  }
}
