// Copies batches without the records that the caller drops. Surviving records keep their bytes, offsets and order. The
// batch keeps its base offset, last offset delta, leader epoch, producer identity and attributes (but see
// `clearTransactionalFlag`). Its record count, length, timestamps and checksum are recomputed. The arrival stamp of a dropped
// record moves to the next surviving record that it applies to.
import { appendStamp } from '../format/arrival-stamp.ts';
import type { BatchCursor } from '../format/batch-cursor.ts';
import {
  ATTRIBUTE_ABORTS,
  ATTRIBUTE_CONTROL,
  ATTRIBUTE_TRANSACTIONAL,
  BATCH_ATTRIBUTES_AT,
  BATCH_BYTE_LENGTH_AT,
  BATCH_CHECKSUM_AT,
  BATCH_FIRST_TIMESTAMP_AT,
  BATCH_FRAME_BYTES,
  BATCH_MAX_TIMESTAMP_AT,
  BATCH_RECORD_COUNT_AT,
  batchChecksum,
  viewOf,
  writeInt64,
} from '../format/frame.ts';
import { writeRecordLengths } from '../format/record-frame.ts';

const NO_TIMESTAMP_MS = -1;

/** Copies the surviving records of each batch into the output buffer, `bytes[0, length)`. */
export class BatchCompactor {
  bytes: Buffer;
  length = 0;
  /** These three fields describe the batch most recently finished by `end`. */
  firstTimestampMs = NO_TIMESTAMP_MS;
  maxTimestampMs = NO_TIMESTAMP_MS;
  recordCount = 0;
  #isChanged = false;
  #view: DataView;
  #batchAt = 0;
  #at = 0;
  /** The source range of adjacent surviving records, which are copied in one call. */
  #pendingCopyStart = 0;
  #pendingCopyEnd = 0;
  #storedStamp = 0;

  constructor(bytes: Buffer) {
    this.bytes = bytes;
    this.#view = viewOf(bytes);
  }

  /** Discards the output and continues in `bytes`. */
  reset(bytes: Buffer): void {
    if (bytes !== this.bytes) {
      this.bytes = bytes;
      this.#view = viewOf(bytes);
    }
    this.length = 0;
  }

  fits(byteLength: number): boolean {
    return this.length + byteLength <= this.bytes.length;
  }

  /** Starts copying the cursor's current batch, which must fit. */
  begin(cursor: BatchCursor): void {
    this.#batchAt = this.length;
    this.#at = this.length + BATCH_FRAME_BYTES;
    this.#pendingCopyStart = 0;
    this.#pendingCopyEnd = 0;
    this.recordCount = 0;
    this.#isChanged = false;
    this.#storedStamp = 0;
    this.firstTimestampMs = NO_TIMESTAMP_MS;
    this.maxTimestampMs = NO_TIMESTAMP_MS;
    cursor.bytes.copy(this.bytes, this.#batchAt, cursor.batchStart, cursor.batchStart + BATCH_FRAME_BYTES);
  }

  /** Keeps the cursor's current record. */
  keep(cursor: BatchCursor): void {
    const { timestampMs } = cursor;
    if (this.recordCount === 0) {
      this.firstTimestampMs = timestampMs;
      this.maxTimestampMs = timestampMs;
    } else if (timestampMs > this.maxTimestampMs) {
      this.maxTimestampMs = timestampMs;
    }
    this.recordCount++;
    const { stamp, holderAt } = cursor.arrival;
    const isStampDropped = stamp > 0 && stamp !== this.#storedStamp && holderAt !== cursor.recordStart;
    this.#storedStamp = stamp;
    if (isStampDropped) {
      this.#copyWithStamp(cursor, stamp);
      return;
    }
    if (cursor.recordStart === this.#pendingCopyEnd) {
      this.#pendingCopyEnd = cursor.recordEnd;
      return;
    }
    this.#copyPendingRecords(cursor);
    this.#pendingCopyStart = cursor.recordStart;
    this.#pendingCopyEnd = cursor.recordEnd;
  }

  /** Clears the batch's transactional flag. Call between `begin` and `end`. */
  clearTransactionalFlag(): void {
    this.#clearAttributes(ATTRIBUTE_TRANSACTIONAL);
    this.#isChanged = true;
  }

  /** Finishes the batch and returns its length. An empty batch is dropped (length 0) unless `keepIfEmpty` is set. */
  end(cursor: BatchCursor, keepIfEmpty: boolean): number {
    this.#copyPendingRecords(cursor);
    if (this.recordCount === 0 && !keepIfEmpty) return 0;
    const byteLength = this.#at - this.#batchAt;
    // An unchanged batch keeps its checksum.
    if (this.#isChanged || this.recordCount < cursor.batchRecordCount) this.#rewriteHeader(byteLength);
    if (this.recordCount === cursor.batchRecordCount) {
      this.firstTimestampMs = cursor.batchFirstTimestampMs;
      this.maxTimestampMs = cursor.batchMaxTimestampMs;
    }
    this.length = this.#at;
    return byteLength;
  }

  /** Appends the batch frame `frame` as an empty batch, which must fit. */
  addEmpty(frame: Buffer): void {
    this.#batchAt = this.length;
    this.recordCount = 0;
    this.firstTimestampMs = NO_TIMESTAMP_MS;
    this.maxTimestampMs = NO_TIMESTAMP_MS;
    frame.copy(this.bytes, this.#batchAt, 0, BATCH_FRAME_BYTES);
    this.#clearAttributes(ATTRIBUTE_TRANSACTIONAL | ATTRIBUTE_CONTROL | ATTRIBUTE_ABORTS);
    this.#rewriteHeader(BATCH_FRAME_BYTES);
    this.length += BATCH_FRAME_BYTES;
  }

  #clearAttributes(attributes: number): void {
    const at = this.#batchAt + BATCH_ATTRIBUTES_AT;
    this.#view.setUint16(at, this.#view.getUint16(at) & ~attributes);
  }

  #rewriteHeader(byteLength: number): void {
    const at = this.#batchAt;
    const view = this.#view;
    view.setUint32(at + BATCH_RECORD_COUNT_AT, this.recordCount);
    view.setUint32(at + BATCH_BYTE_LENGTH_AT, byteLength);
    writeInt64(view, at + BATCH_FIRST_TIMESTAMP_AT, this.firstTimestampMs);
    writeInt64(view, at + BATCH_MAX_TIMESTAMP_AT, this.maxTimestampMs);
    view.setUint32(at + BATCH_CHECKSUM_AT, batchChecksum(this.bytes, view, at, byteLength));
  }

  /** The batch cannot grow, because the record that held the stamp was larger than the stamp. */
  #copyWithStamp(cursor: BatchCursor, stamp: number): void {
    this.#copyPendingRecords(cursor);
    const { bytes, recordStart, recordEnd, attributesStart, attributesEnd } = cursor;
    const recordAt = this.#at;
    const start = recordAt + attributesStart - recordStart;
    const copiedEnd = recordAt + bytes.copy(this.bytes, recordAt, recordStart, attributesEnd);
    const end = appendStamp(this.bytes, this.#view, start, copiedEnd, stamp);
    const valueLength = bytes.copy(this.bytes, end + 4, attributesEnd + 4, recordEnd);
    writeRecordLengths(this.#view, recordAt, start - 4, end - start, valueLength);
    this.#at = end + 4 + valueLength;
  }

  #copyPendingRecords(cursor: BatchCursor): void {
    if (this.#pendingCopyEnd === this.#pendingCopyStart) return;
    cursor.bytes.copy(this.bytes, this.#at, this.#pendingCopyStart, this.#pendingCopyEnd);
    this.#at += this.#pendingCopyEnd - this.#pendingCopyStart;
    this.#pendingCopyStart = this.#pendingCopyEnd;
  }
}
