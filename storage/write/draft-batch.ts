// Records that are encoded ahead of their append, which then only copies and numbers them.
import type { BufferPool } from '../base/buffer-pool.ts';
import { Chunk } from '../cache/tail-cache.ts';
import { RECORD_FIXED_BYTES_MAX } from '../format/record-frame.ts';
import { BatchWriter } from './batch-writer.ts';

const NO_OWNER = { evict: () => {} };

export class DraftBatch {
  readonly writer: BatchWriter;
  readonly #pool: BufferPool;

  constructor(pool: BufferPool, byteLengthHint: number, stagedBytes: number) {
    const allocate = (byteLength: number): Chunk => new Chunk(pool.take(byteLength), NO_OWNER);
    const chunk = allocate(byteLengthHint + RECORD_FIXED_BYTES_MAX + stagedBytes);
    this.#pool = pool;
    this.writer = new BatchWriter(chunk, allocate);
    this.writer.begin(chunk, 0, 0, { byteLengthHint });
  }

  copyTo(target: BatchWriter, logAppendTimeMs: number): void {
    target.copyFrom(this.writer, logAppendTimeMs);
  }

  release(): void {
    this.#pool.release(this.writer.chunk.bytes);
  }
}
