// Scans and verifies a file batch by batch. `step` is synchronous, so small batches do not cost a promise each.

import type { OpenFile } from '../files/file-system.ts';
import {
  BATCH_FRAME_BYTES,
  type BatchStatus,
  batchByteLengthAt,
  looksLikeBatch,
  verifyBatch,
  viewOf,
} from '../format/frame.ts';
import { SCAN_BYTES } from '../limits.ts';

/** `more` means: call `load`, then `step` again. */
type ScanStep = 'end' | 'more' | BatchStatus;

export class UnexpectedEofError extends Error {}

export class BatchScan {
  /** File position of the current batch. `at` is its position in `bytes`. */
  position: number;
  bytes: Buffer = Buffer.alloc(0);
  view: DataView = viewOf(this.bytes);
  at = 0;
  byteLength = 0;
  readonly #end: number;
  readonly #readBytes: number;
  /** File position of `bytes[0]`. */
  #bytesPosition: number;
  #loadedBytes = 0;
  #requiredBytes = 0;

  constructor(start: number, end: number, readBytes = SCAN_BYTES) {
    this.position = start;
    this.#bytesPosition = start;
    this.#end = end;
    this.#readBytes = readBytes;
  }

  /** Verifies the next batch. Any result other than `good` or `more` ends the scan. */
  step(): ScanStep {
    const position = this.position + this.byteLength;
    const remainingBytes = this.#end - position;
    if (remainingBytes === 0) return 'end';
    const at = position - this.#bytesPosition;
    const bufferedBytes = this.#loadedBytes - at;
    if (bufferedBytes < Math.min(BATCH_FRAME_BYTES, remainingBytes))
      return this.#require(Math.min(BATCH_FRAME_BYTES, remainingBytes));
    if (remainingBytes >= BATCH_FRAME_BYTES && looksLikeBatch(this.view, at)) {
      const requiredBytes = Math.min(batchByteLengthAt(this.view, at), remainingBytes);
      if (bufferedBytes < requiredBytes) return this.#require(requiredBytes);
    }
    const status = verifyBatch(this.bytes, this.view, at, this.#loadedBytes);
    this.position = position;
    this.at = at;
    this.byteLength = status === 'good' ? batchByteLengthAt(this.view, at) : 0;
    return status;
  }

  /** Refills the buffer, starting at the next batch. */
  async load(file: Pick<OpenFile, 'read'>): Promise<void> {
    const position = this.position + this.byteLength;
    const length = Math.min(Math.max(this.#requiredBytes, this.#readBytes), this.#end - position);
    if (length > this.bytes.length) {
      this.bytes = Buffer.allocUnsafeSlow(length);
      this.view = viewOf(this.bytes);
    }
    this.#loadedBytes = await file.read(this.bytes, 0, length, position);
    this.#bytesPosition = position;
    if (this.#loadedBytes < this.#requiredBytes) {
      throw new UnexpectedEofError(
        `unexpected end of file at byte ${position + this.#loadedBytes}; expected ${this.#end} bytes`,
      );
    }
  }

  #require(bytes: number): 'more' {
    this.#requiredBytes = bytes;
    return 'more';
  }
}
