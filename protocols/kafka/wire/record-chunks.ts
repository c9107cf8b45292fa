// The record batches of one partition in a Fetch response, as consecutive chunks.
import type { LastingBytes } from './ref-counted-bytes.ts';

export class RecordPieces {
  /** Cached chunks, written without copying. The writer releases them. */
  readonly lasting: readonly LastingBytes[];
  /** The final chunk, which is copied when written. */
  readonly passing: Buffer;
  readonly length: number;

  constructor(shared: readonly LastingBytes[], tail: Buffer) {
    this.lasting = shared;
    this.passing = tail;
    this.length = shared.reduce((sum, { bytes }) => sum + bytes.length, tail.length);
  }
}
