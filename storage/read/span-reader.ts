// Reads and verifies the batches of a FileSpan with blocking calls, for use in a worker thread. It reports nothing: it
// stops before a batch that it cannot read or verify, and the log's own read of that batch handles the damage.

import type { FileSpan, RecordRange, SpanProgress, SpanSource } from '../base/log-types.ts';
import {
  BATCH_FRAME_BYTES,
  batchByteLengthAt,
  batchLastOffsetAt,
  isWholeBatch,
  looksLikeBatch,
  verifyBatch,
  viewOf,
} from '../format/frame.ts';
import { transactionalSpan } from '../indexes/aborted-transactions.ts';
import { openSpanFile, type SpanFile } from './span-file.ts';

/** From this size on, a read of a batch's frame costs far less than a wasted read of half the batch. */
const LARGE_BATCH_BYTES = 64 * 1024;

export class SpanReader implements SpanSource {
  readonly #span: FileSpan;
  readonly #file: SpanFile;
  readonly #isVerified: boolean;
  progress: SpanProgress;

  /**
   * @param trustsBlocks skips the batch checksums of a compressed segment. Compression has verified them, and each block
   * has a checksum of its own, which is verified.
   */
  constructor(span: FileSpan, { trustsBlocks = false } = {}) {
    this.#isVerified = trustsBlocks && span.blocks !== undefined;
    this.#span = span;
    this.#file = openSpanFile(span);
    this.progress = { nextOffset: span.offset, position: span.position, transactional: undefined };
  }

  next(bytes: Buffer, start: number): RecordRange | undefined {
    const filledEnd = start + this.#read(bytes, start);
    const view = viewOf(bytes);
    let { nextOffset, position, transactional } = this.progress;
    let end = start;
    while (
      this.#isVerified
        ? isWholeBatch(view, end, filledEnd)
        : verifyBatch(bytes, view, end, filledEnd) === 'good'
    ) {
      const lastOffset = batchLastOffsetAt(view, end);
      if (lastOffset < nextOffset || lastOffset >= this.#span.upToOffset) break;
      nextOffset = lastOffset + 1;
      end += batchByteLengthAt(view, end);
    }
    if (end === start) return undefined;
    const range = { bytes, start, end, nextOffset };
    const added = transactionalSpan(range);
    if (added !== undefined) transactional = { first: (transactional ?? added).first, last: added.last };
    this.progress = { nextOffset, position: position + end - start, transactional };
    return range;
  }

  /** Returns the number of bytes read, or 0 on an error. */
  #read(bytes: Buffer, start: number): number {
    const { position } = this.progress;
    const lengthMax = Math.min(bytes.length - start, this.#span.endPosition - position);
    try {
      const length =
        this.#span.blocks === undefined ? this.#usefulLength(bytes, start, lengthMax) : lengthMax;
      return length === 0 ? 0 : this.#file(bytes, start, length, position);
    } catch {
      return 0;
    }
  }

  /** Leaves out a large batch that would be incomplete, and so be read twice. Overwrites `bytes` at `start`. */
  #usefulLength(bytes: Buffer, start: number, lengthMax: number): number {
    const view = viewOf(bytes);
    let length = 0;
    while (length + BATCH_FRAME_BYTES <= lengthMax) {
      const count = this.#file(bytes, start, BATCH_FRAME_BYTES, this.progress.position + length);
      if (count < BATCH_FRAME_BYTES || !looksLikeBatch(view, start)) break;
      const batchBytes = batchByteLengthAt(view, start);
      if (length + batchBytes > lengthMax) break;
      if (batchBytes < LARGE_BATCH_BYTES) return lengthMax;
      length += batchBytes;
    }
    return length;
  }
}
