// Skips batches by the first attribute of their records, several times faster than a cursor decodes them.
import {
  ATTRIBUTE_CONTROL,
  ATTRIBUTE_TRANSACTIONAL,
  BATCH_ATTRIBUTES_AT,
  BATCH_FRAME_BYTES,
  batchBaseOffsetAt,
  batchByteLengthAt,
  FRAME_FIXED_BYTES,
  FRAME_METADATA_AT,
  FRAME_METADATA_LEN_AT,
  FRAME_TOTAL_LEN_AT,
  RECORD_TIMESTAMP_AT,
  readInt64,
  viewOf,
} from './frame.ts';

const MSGPACK_FIXARRAY = 0x90;
const MSGPACK_FIXSTR = 0xa0;
const MSGPACK_BIN_8 = 0xc4;

/** Rejects a record whose first attribute has the name, and a short value that does not start with the prefix. */
export class AttributeFilter {
  /** Bounds of the timestamps in the skipped batches. */
  minMs = Number.POSITIVE_INFINITY;
  maxMs = Number.NEGATIVE_INFINITY;
  /** The encoded name and the value's type, as 32-bit words. The last word may overlap the one before it. */
  readonly #words: Int32Array;
  readonly #headBytes: number;
  readonly #prefix: Uint8Array;

  /** @param name has 2 to 31 bytes */
  constructor(name: Uint8Array, prefix: Uint8Array) {
    const head = viewOf(Uint8Array.of(MSGPACK_FIXSTR | name.length, ...name, MSGPACK_BIN_8));
    this.#headBytes = head.byteLength;
    this.#words = Int32Array.from({ length: Math.ceil(head.byteLength / 4) }, (_, index) =>
      head.getInt32(Math.min(4 * index, head.byteLength - 4)),
    );
    this.#prefix = prefix;
  }

  /**
   * Returns the position of the first batch that has a record which is not rejected, belongs to a transaction, or starts
   * at or after `endOffset`. The bytes from `start` to `end` must be verified batches.
   */
  skip(view: DataView, start: number, end: number, endOffset: number): number {
    let { minMs, maxMs } = this;
    // `| 0` makes V8 use integer arithmetic.
    let batchAt = start | 0;
    while (batchAt < end && batchBaseOffsetAt(view, batchAt) < endOffset) {
      if (view.getUint16(batchAt + BATCH_ATTRIBUTES_AT) & (ATTRIBUTE_TRANSACTIONAL | ATTRIBUTE_CONTROL))
        break;
      const batchEnd = (batchAt + batchByteLengthAt(view, batchAt)) | 0;
      let at = batchAt + BATCH_FRAME_BYTES;
      while (at < batchEnd && this.#rejects(view, at)) {
        const timestampMs = readInt64(view, at + RECORD_TIMESTAMP_AT);
        if (timestampMs < minMs) minMs = timestampMs;
        if (timestampMs > maxMs) maxMs = timestampMs;
        at += FRAME_FIXED_BYTES + view.getUint32(at + FRAME_TOTAL_LEN_AT);
      }
      if (at !== batchEnd) break;
      batchAt = batchEnd;
    }
    this.minMs = minMs;
    this.maxMs = maxMs;
    return batchAt;
  }

  #rejects(view: DataView, recordAt: number): boolean {
    const words = this.#words;
    const headBytes = this.#headBytes;
    const prefix = this.#prefix;
    const lengthAt = (recordAt + FRAME_METADATA_AT + view.getInt32(recordAt + FRAME_METADATA_LEN_AT)) | 0;
    if (view.getInt32(lengthAt) < headBytes + 2 || (view.getUint8(lengthAt + 4) & 0xf0) !== MSGPACK_FIXARRAY)
      return false;
    const headAt = lengthAt + 5;
    for (let index = 0; index < words.length; index++)
      if (view.getInt32(headAt + Math.min(4 * index, headBytes - 4)) !== words[index]) return false;
    if (view.getUint8(headAt + headBytes) < prefix.length) return true;
    const valueAt = headAt + headBytes + 1;
    // Backwards, because names tend to share their start.
    for (let index = prefix.length - 1; index >= 0; index--)
      if (view.getUint8(valueAt + index) !== prefix[index]) return true;
    return false;
  }
}
