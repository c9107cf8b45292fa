// A strict frame parser (docs/internals/storage-format.md). It also rejects non-canonical encodings that the hub could read.
import { StorageError } from '../errors.ts';
import {
  BATCH_FRAME_BYTES,
  BATCH_METADATA_BYTES,
  FRAME_FIXED_BYTES,
  FRAME_METADATA_AT,
  FRAME_METADATA_LEN_AT,
  FRAME_TOTAL_LEN_AT,
  MSGPACK_INT64,
  RECORD_FLAG_NULL_VALUE,
  RECORD_METADATA_ARRAY,
} from '../format/frame.ts';
import { LengthPrefix } from '../format/message-pack.ts';

/** Size of the smallest record metadata: array prefix, flags, int64 timestamp, null key and empty header array. */
const RECORD_METADATA_BYTES_MIN = 1 + 1 + 9 + 1 + 1;
/** Largest positive fixint. */
const FIXINT_MAX = 0x7f;

/** Receives the byte ranges of a header or source attribute. A null value has the positions -1. */
export type PairListener = (nameStart: number, nameEnd: number, valueStart: number, valueEnd: number) => void;

/** A reusable parser. Its positions refer to the view passed to `read`. */
export class RecordFrame {
  /** Size of the whole frame. Unlike `totalLength`, it includes the fixed-size fields. */
  byteLength = 0;
  totalLength = 0;
  metadataLength = 0;
  protocolDataLength = 0;
  dataLength = 0;
  flags = 0;
  timestampAt = 0;
  /** −1 when the key is null. */
  keyStart = -1;
  keyEnd = -1;
  valueStart = -1;
  valueEnd = -1;
  headerCount = 0;
  attributeCount = 0;
  readonly #prefix = new LengthPrefix();
  #view: DataView = new DataView(new ArrayBuffer(0));
  #headersAt = 0;
  #headersEnd = 0;
  #attributesAt = 0;
  #attributesEnd = 0;

  /**
   * Parses the frame at `at`, which must end by `end`.
   * @throws StorageError corrupt; `byteLength` is then 0 if the start of the next frame is unknown
   */
  read(view: DataView, at: number, end: number): void {
    this.#view = view;
    this.byteLength = 0;
    if (end - at < FRAME_FIXED_BYTES) throw corruptError('the batch ends in the middle of a frame');
    this.totalLength = view.getUint32(at + FRAME_TOTAL_LEN_AT);
    const frameEnd = at + FRAME_FIXED_BYTES + this.totalLength;
    if (frameEnd > end) throw corruptError(`total_len ${this.totalLength} extends past the batch`);
    this.byteLength = FRAME_FIXED_BYTES + this.totalLength;
    this.#readLengths(view, at);
    const metadataAt = at + FRAME_METADATA_AT;
    this.#readMetadata(metadataAt, metadataAt + this.metadataLength);
    const attributesAt = metadataAt + this.metadataLength + 4;
    this.#readAttributes(attributesAt, attributesAt + this.protocolDataLength);
    const isNull = (this.flags & RECORD_FLAG_NULL_VALUE) !== 0;
    if (isNull && this.dataLength > 0) throw corruptError('the value is flagged null but is not empty');
    this.valueStart = isNull ? -1 : frameEnd - this.dataLength;
    this.valueEnd = isNull ? -1 : frameEnd;
  }

  /** Like `read`, but returns the error message instead of throwing. */
  tryRead(view: DataView, at: number, end: number): string | undefined {
    try {
      this.read(view, at, end);
      return undefined;
    } catch (error) {
      // Includes the DataView's RangeError for an out-of-bounds length.
      return error instanceof Error ? error.message : String(error);
    }
  }

  headers(listener: PairListener): void {
    this.#readPairs(this.#headersAt, this.headerCount, this.#headersEnd, 'header', listener);
  }

  attributes(listener: PairListener): void {
    this.#readPairs(
      this.#attributesAt,
      this.attributeCount,
      this.#attributesEnd,
      'source attribute',
      listener,
    );
  }

  #readLengths(view: DataView, at: number): void {
    const total = this.totalLength;
    this.metadataLength = view.getUint32(at + FRAME_METADATA_LEN_AT);
    if (this.metadataLength > total)
      throw corruptError(`metadata_len ${this.metadataLength} exceeds total_len ${total}`);
    const protocolAt = at + FRAME_METADATA_AT + this.metadataLength;
    this.protocolDataLength = view.getUint32(protocolAt);
    if (this.metadataLength + this.protocolDataLength > total)
      throw corruptError(`protocol_data_len ${this.protocolDataLength} extends past the frame`);
    this.dataLength = view.getUint32(protocolAt + 4 + this.protocolDataLength);
    if (this.metadataLength + this.protocolDataLength + this.dataLength !== total)
      throw corruptError(`total_len ${total} is not the sum of the three lengths`);
  }

  #readMetadata(at: number, end: number): void {
    const view = this.#view;
    if (
      end - at < RECORD_METADATA_BYTES_MIN ||
      view.getUint8(at) !== RECORD_METADATA_ARRAY ||
      view.getUint8(at + 2) !== MSGPACK_INT64
    ) {
      throw corruptError('the metadata is not an array of flags, timestamp, key and headers');
    }
    this.flags = view.getUint8(at + 1);
    if (this.flags > FIXINT_MAX || (this.flags & ~RECORD_FLAG_NULL_VALUE) !== 0)
      throw corruptError(`invalid record flags ${this.flags}`);
    this.timestampAt = at + 3;
    const { start, length } = this.#readBinOrNil(at + 11, end, 'key');
    this.keyStart = length < 0 ? -1 : start;
    this.keyEnd = length < 0 ? -1 : start + length;
    const headersAt = length < 0 ? start : start + length;
    this.headerCount = this.#readPairCount(headersAt, end, 'headers');
    this.#headersAt = this.#prefix.at;
    this.#headersEnd = end;
    const pairsEnd = this.#readPairs(this.#headersAt, this.headerCount, end, 'header', undefined);
    if (pairsEnd !== end) throw corruptError('trailing bytes after the headers');
  }

  #readAttributes(at: number, end: number): void {
    this.attributeCount = 0;
    this.#attributesAt = at;
    this.#attributesEnd = end;
    if (at === end) return;
    this.attributeCount = this.#readPairCount(at, end, 'source attributes');
    this.#attributesAt = this.#prefix.at;
    const pairsEnd = this.#readPairs(
      this.#attributesAt,
      this.attributeCount,
      end,
      'source attribute',
      undefined,
    );
    if (pairsEnd !== end) throw corruptError('trailing bytes after the source attributes');
  }

  #readPairCount(at: number, end: number, field: string): number {
    if (at >= end) throw corruptError(`the ${field} are missing`);
    this.#prefix.readArray(this.#view, at);
    const { length } = this.#prefix;
    const bytes = length < 16 ? 1 : length < 65536 ? 3 : 5;
    this.#checkPrefix(at, end, bytes, field);
    if (length % 2 !== 0) throw corruptError(`the ${field} array has odd length ${length}`);
    return length / 2;
  }

  /** Returns where the last pair ends. */
  #readPairs(
    at: number,
    count: number,
    end: number,
    field: string,
    listener: PairListener | undefined,
  ): number {
    let next = at;
    for (let index = 0; index < count; index++) {
      if (next >= end) throw corruptError(`fewer ${field}s than declared`);
      this.#prefix.readStr(this.#view, next);
      const nameLength = this.#prefix.length;
      const nameStart = this.#prefix.at;
      this.#checkPrefix(next, end, nameLength < 32 ? 1 : sizedPrefixBytes(nameLength), `name of a ${field}`);
      const nameEnd = nameStart + nameLength;
      const { start, length } = this.#readBinOrNil(nameEnd, end, `value of a ${field}`);
      listener?.(nameStart, nameEnd, length < 0 ? -1 : start, length < 0 ? -1 : start + length);
      next = length < 0 ? start : start + length;
    }
    return next;
  }

  #readBinOrNil(at: number, end: number, field: string): { readonly start: number; readonly length: number } {
    if (at >= end) throw corruptError(`the ${field} is missing`);
    this.#prefix.readBinOrNil(this.#view, at);
    const { length, at: start } = this.#prefix;
    this.#checkPrefix(at, end, length < 0 ? 1 : sizedPrefixBytes(length), field);
    if (length > 0 && start + length > end) throw corruptError(`the ${field} extends past the frame`);
    return { start, length };
  }

  #checkPrefix(at: number, end: number, bytes: number, field: string): void {
    if (this.#prefix.at > end) throw corruptError(`the ${field} extends past the frame`);
    if (this.#prefix.at - at !== bytes)
      throw corruptError(`the length of the ${field} does not use the shortest encoding`);
  }
}

/** Validates the length fields of a batch frame. Returns an error message or undefined. */
export function batchFrameProblem(view: DataView, at: number): string | undefined {
  const total = view.getUint32(at + FRAME_TOTAL_LEN_AT);
  const metadata = view.getUint32(at + FRAME_METADATA_LEN_AT);
  if (total !== BATCH_METADATA_BYTES || metadata !== BATCH_METADATA_BYTES) {
    return `a batch frame has total_len ${total} and metadata_len ${metadata}, expected ${BATCH_METADATA_BYTES} for both`;
  }
  if (view.getUint32(at + BATCH_FRAME_BYTES - 8) !== 0 || view.getUint32(at + BATCH_FRAME_BYTES - 4) !== 0) {
    return 'a batch frame has protocol data or data';
  }
  return undefined;
}

/** Size of the shortest MessagePack bin or str prefix with an 8-, 16- or 32-bit field that can hold `length`. */
function sizedPrefixBytes(length: number): number {
  if (length < 256) return 2;
  return length < 65536 ? 3 : 5;
}

function corruptError(message: string): StorageError {
  return new StorageError('corrupt', message);
}
