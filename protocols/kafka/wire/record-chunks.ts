// The record batches of one partition in a Fetch response, as consecutive chunks.
import type { RefCountedBytes } from './ref-counted-bytes.ts';

export class RecordChunks {
  /** Cached chunks, written without copying. The writer releases them. */
  readonly shared: readonly RefCountedBytes[];
  /** The final chunk, which is copied when written. */
  readonly tail: Buffer;
  readonly length: number;

  constructor(shared: readonly RefCountedBytes[], tail: Buffer) {
    this.shared = shared;
    this.tail = tail;
    this.length = shared.reduce((sum, { bytes }) => sum + bytes.length, tail.length);
  }
}
