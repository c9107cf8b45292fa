// A reference-counted block read from a segment file, starting at a batch boundary. Each batch's checksum is verified
// once, and readers are served from the verified memory. The loader, read-ahead and each FileRange hold a reference;
// the last release returns the buffer to the pool.

import { type BufferPool, POOLED_BUFFER_BYTES_MAX } from '../base/buffer-pool.ts';
import type { AbortedTransaction, RecordRange } from '../base/log-types.ts';
import type { OpenFile } from '../files/file-system.ts';
import {
  BATCH_FRAME_BYTES,
  type BatchStatus,
  batchBaseOffsetAt,
  batchByteLengthAt,
  batchLastOffsetAt,
  looksLikeBatch,
  verifyBatch,
  viewOf,
} from '../format/frame.ts';
import { UnexpectedEofError } from '../segments/batch-scan.ts';
import type { RangeLocation, Segment } from '../segments/segment.ts';

export class FileBlock {
  readonly segment: Segment;
  /** File position of the first byte. */
  readonly position: number;
  readonly bytes: Buffer;
  /** Number of bytes read. `bytes` may be longer. */
  readonly length: number;
  /** The size of the first batch if it is incomplete because it exceeds the `bytesMax` of `load`, otherwise 0. */
  withheldBytes = 0;
  readonly #view: DataView;
  readonly #pool: BufferPool;
  /** Batches below this position have been verified. */
  #verifiedBytes = 0;
  #completeBytes = -1;
  #references = 1;

  private constructor(
    pool: BufferPool,
    segment: Segment,
    position: number,
    bytes: Buffer,
    view: DataView,
    length: number,
  ) {
    this.#pool = pool;
    this.segment = segment;
    this.position = position;
    this.bytes = bytes;
    this.length = length;
    this.#view = view;
  }

  /**
   * Reads up to `byteLength` flushed bytes from `position`, or up to `bytesMax` to complete the first batch. The caller
   * owns one reference.
   */
  static async load(
    pool: BufferPool,
    file: OpenFile,
    segment: Segment,
    position: number,
    byteLength: number,
    bytesMax: number,
  ): Promise<FileBlock> {
    const availableBytes = segment.flushedBytes - position;
    let length = Math.min(byteLength, availableBytes);
    let bytes = pool.take(length);
    await readExactly(file, bytes, length, position);
    let view = viewOf(bytes);
    let withheldBytes = 0;
    if (length >= BATCH_FRAME_BYTES && looksLikeBatch(view, 0)) {
      const requiredBytes = Math.min(batchByteLengthAt(view, 0), availableBytes);
      if (requiredBytes > Math.max(length, bytesMax)) withheldBytes = requiredBytes;
      else if (requiredBytes > length) {
        pool.release(bytes);
        length = requiredBytes;
        const read = async (): Promise<Buffer> => {
          const batch = pool.take(requiredBytes);
          await readExactly(file, batch, requiredBytes, position);
          return batch;
        };
        bytes = await (length > POOLED_BUFFER_BYTES_MAX ? pool.oversizedReads.run(read) : read());
        view = viewOf(bytes);
      }
    }
    const block = new FileBlock(pool, segment, position, bytes, view, length);
    block.withheldBytes = withheldBytes;
    return block;
  }

  /** Verifies the batch at `at`. */
  verifyBatchAt(at: number): BatchStatus {
    if (at < this.#verifiedBytes) return 'good';
    const status = verifyBatch(this.bytes, this.#view, at, this.length);
    if (status === 'good' && at === this.#verifiedBytes) this.#verifiedBytes = this.batchEndAt(at);
    return status;
  }

  /** End position of the valid batch at `at`. */
  batchEndAt(at: number): number {
    return at + batchByteLengthAt(this.#view, at);
  }

  baseOffsetAt(at: number): number {
    return batchBaseOffsetAt(this.#view, at);
  }

  lastOffsetAt(at: number): number {
    return batchLastOffsetAt(this.#view, at);
  }

  /** End of the last complete batch, according to the unverified length fields. */
  get completeBytes(): number {
    if (this.#completeBytes >= 0) return this.#completeBytes;
    let end = 0;
    while (this.length - end >= BATCH_FRAME_BYTES && looksLikeBatch(this.#view, end)) {
      const next = this.batchEndAt(end);
      if (next > this.length) break;
      end = next;
    }
    this.#completeBytes = end;
    return end;
  }

  /** Unverified length of the incomplete batch at the end, or 0 if the block does not include its frame. */
  get incompleteBatchBytes(): number {
    const at = this.completeBytes;
    const hasFrame = this.length - at >= BATCH_FRAME_BYTES && looksLikeBatch(this.#view, at);
    return hasFrame ? batchByteLengthAt(this.#view, at) : 0;
  }

  /**
   * Returns the valid batches from `start` that lie below `upToOffset` and fit in `maxBytes`. The first must be valid
   * and is always included. Stops before a corrupt batch, which the next read reports.
   */
  rangeFrom(start: number, maxBytes: number, upToOffset: number): FileRange {
    const view = this.#view;
    let end = this.batchEndAt(start);
    let nextOffset = batchLastOffsetAt(view, start) + 1;
    while (this.length - end >= BATCH_FRAME_BYTES) {
      // These fields are unverified, but corruption in them can only end the range early.
      const batchEnd = this.batchEndAt(end);
      const lastOffset = batchLastOffsetAt(view, end);
      if (lastOffset >= upToOffset || batchEnd - start > maxBytes || this.verifyBatchAt(end) !== 'good')
        break;
      end = batchEnd;
      nextOffset = lastOffset + 1;
    }
    this.retain();
    return new FileRange(this, start, end, nextOffset);
  }

  retain(): void {
    this.#references++;
  }

  release(): void {
    this.#references--;
    if (this.#references === 0) this.#pool.release(this.bytes);
  }
}

/** A reader's reference to part of a block. */
export class FileRange implements RecordRange {
  readonly bytes: Buffer;
  readonly start: number;
  readonly end: number;
  readonly nextOffset: number;
  readonly segment: Segment;
  aborted: readonly AbortedTransaction[] | undefined = undefined;
  committedOnly: boolean | undefined = undefined;
  #block: FileBlock | undefined;

  constructor(block: FileBlock, start: number, end: number, nextOffset: number) {
    this.bytes = block.bytes;
    this.start = start;
    this.end = end;
    this.nextOffset = nextOffset;
    this.segment = block.segment;
    this.#block = block;
  }

  /** The segment and file position at which the range starts. Undefined after release. */
  get location(): RangeLocation | undefined {
    return this.#block && { segment: this.segment, position: this.#block.position + this.start };
  }

  release(): void {
    this.#block?.release();
    this.#block = undefined;
  }
}

async function readExactly(file: OpenFile, into: Buffer, length: number, position: number): Promise<void> {
  const count = await file.read(into, 0, length, position);
  if (count < length)
    throw new UnexpectedEofError(
      `unexpected end of file at byte ${position + count}; expected ${position + length} bytes`,
    );
}
