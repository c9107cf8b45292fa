// Encodes uncompressed v2 record batches from slices of a source buffer. See record-batch.ts and record-reader.ts for
// the layout.
//
// The source is staged: copied once to the end of the output arena. Each key and value is then a move within one
// buffer, at a quarter of the cost of a copy between buffers. The arena is reused for every response.

import { crc32c } from '../../../storage/base/crc32c.ts';
import {
  KEY_LENGTH,
  KEY_START,
  OFFSET_DELTA,
  PLAIN_RECORD_FIELDS,
  PlainRecords,
  TIMESTAMP_DELTA,
  VALUE_LENGTH,
  VALUE_START,
} from '../../../storage/base/plain-records.ts';
import type { RecordCursor } from '../../port/index.ts';
import {
  SHORT_VARINT_LIMIT,
  shortVarintBits,
  shortVarintByteLength,
  varintByteLength,
  varlongByteLength,
  writeShortVarint,
  writeVarint,
  writeVarlong,
} from '../wire/varint.ts';
import { moveBytes } from './move-bytes.ts';
import {
  ATTRIBUTES_AT,
  BASE_OFFSET_AT,
  BASE_SEQUENCE_AT,
  BASE_TIMESTAMP_AT,
  BATCH_HEADER_BYTES,
  BATCH_LENGTH_AT,
  CONTROL_BIT,
  CRC_AT,
  LAST_OFFSET_DELTA_AT,
  LEADER_EPOCH_AT,
  LOG_APPEND_TIME_BIT,
  MAGIC,
  MAGIC_AT,
  MAX_TIMESTAMP_AT,
  PRODUCER_EPOCH_AT,
  PRODUCER_ID_AT,
  RECORD_COUNT_AT,
  TRANSACTIONAL_BIT,
} from './record-batch.ts';

/** A record's offset relative to its batch is an int32. */
export const OFFSET_DELTA_MAX = 0x7fff_ffff;

const ARENA_BYTES = 256 * 1024;
/** A larger arena is freed on `reset`, so that one large response does not pin memory. */
const RETAINED_ARENA_BYTES_MAX = 8 * 1024 * 1024;
/** A record's attribute byte and six short varints. */
const SHORT_FIELDS_BYTES_MAX = 1 + 6 * 2;
const VARINT_BYTES_MAX = 5;
const NULL_LENGTH_VARINT = 1;
const CONTROL_VERSION = 0;
const CONTROL_TYPE_ABORT = 0;
const CONTROL_TYPE_COMMIT = 1;
/** version i16, type i16. */
const CONTROL_KEY_BYTES = 2 + 2;
/** version i16, coordinator epoch i32. */
const CONTROL_VALUE_BYTES = 2 + 4;
/**
 * Size of a control record: one byte each for the attributes, timestamp delta and offset delta, then the key and the
 * value with a length byte each, then one byte for the header count.
 */
const CONTROL_RECORD_BYTES = 3 + 1 + CONTROL_KEY_BYTES + 1 + CONTROL_VALUE_BYTES + 1;
const TWO_TO_32 = 4_294_967_296;
const NO_TIMESTAMP = -1;

/** Batch header fields that cannot be derived from the records. */
export interface BatchAttributes {
  readonly leaderEpoch: number;
  readonly isLogAppendTime: boolean;
  readonly isTransactional: boolean;
  readonly isControl: boolean;
  /** -1 if the batch has no producer id. The epoch and sequence are then -1 too. */
  readonly producerId: number;
  readonly producerEpoch: number;
  readonly baseSequence: number;
}

/**
 * A record as positions in the source; a start of -1 means null. The cursor is passed directly, because V8 would box a
 * timestamp argument for every record.
 */
export interface RecordSlices {
  readonly offset: number;
  readonly timestampMs: number;
  readonly keyStart: number;
  readonly keyEnd: number;
  readonly valueStart: number;
  readonly valueEnd: number;
}

/** Safe to share, because encoding is synchronous. */
const plainRecords = new PlainRecords();

export class BatchEncoder {
  #arena: Buffer;
  #view: DataView;
  /** Output occupies [0, #position) and the staged source [#stagedStart, end). */
  #position = 0;
  #stagedStart: number;
  /** Add this to a position in the source to get the position of its staged copy in the arena. */
  #sourceBase = 0;
  /** The source, if it is read in place instead of staged. */
  #borrowedSource: Buffer | undefined;

  #batchStart = 0;
  #baseOffset = 0;
  #recordCount = 0;
  #baseTimestampMs = NO_TIMESTAMP;
  #maxTimestampMs = NO_TIMESTAMP;

  /** @param arena must start at the beginning of its ArrayBuffer. It is replaced if the output outgrows it. */
  constructor(arena: Buffer = Buffer.allocUnsafeSlow(ARENA_BYTES)) {
    this.#arena = arena;
    this.#view = new DataView(arena.buffer);
    this.#stagedStart = arena.length;
  }

  /** Discards the output and invalidates all slices. */
  reset(): void {
    if (this.#arena.length > RETAINED_ARENA_BYTES_MAX) this.#setArena(Buffer.allocUnsafeSlow(ARENA_BYTES));
    this.#position = 0;
    this.#borrowedSource = undefined;
    this.#stagedStart = this.#arena.length;
  }

  /** Bytes of output since `reset`. */
  get length(): number {
    return this.#position;
  }

  /** The output from `start` on, valid until `reset`. */
  slice(start: number): Buffer {
    return this.#arena.subarray(start, this.#position);
  }

  /** Makes `bytes[start, end)` the source; positions given from now on are positions in `bytes`. */
  stage(bytes: Buffer, start: number, end: number): void {
    const byteLength = end - start;
    this.#borrowedSource = undefined;
    // The caller may have read the source into the arena, behind the output.
    if (bytes === this.#arena) {
      this.#stagedStart = start;
      this.#sourceBase = 0;
      return;
    }
    this.#stagedStart = this.#arena.length;
    // Make room for the source and its encoding, which is about as long. A new arena gets one more length as headroom.
    if (this.#position + 2 * byteLength > this.#arena.length) {
      this.#replaceArena(Math.max(2 * this.#arena.length, this.#position + 3 * byteLength));
    }
    this.#stagedStart = this.#arena.length - byteLength;
    this.#arena.set(bytes.subarray(start, end), this.#stagedStart);
    this.#sourceBase = this.#stagedStart - start;
  }

  /** Makes `bytes` the source without copying it. Cheaper than {@link stage} when only a small part is encoded. */
  borrow(bytes: Buffer): void {
    this.#borrowedSource = bytes;
    this.#stagedStart = this.#arena.length;
  }

  startBatch(baseOffset: number): void {
    this.#ensureCapacity(BATCH_HEADER_BYTES);
    this.#batchStart = this.#position;
    this.#position += BATCH_HEADER_BYTES;
    this.#baseOffset = baseOffset;
    this.#recordCount = 0;
    this.#baseTimestampMs = NO_TIMESTAMP;
    this.#maxTimestampMs = NO_TIMESTAMP;
  }

  /**
   * Writes a record up to its headers. The caller must then write `headerCount` headers that total `headersByteLength`
   * bytes; see {@link headerByteLength}.
   * @returns false, with nothing written, if the record would take {@link length} above `lengthMax`
   */
  record(
    slices: RecordSlices,
    headerCount: number,
    headersByteLength: number,
    lengthMax = Number.POSITIVE_INFINITY,
  ): boolean {
    const { timestampMs, keyStart, valueStart } = slices;
    if (this.#recordCount === 0) this.#baseTimestampMs = timestampMs;
    const timestampDelta = timestampMs - this.#baseTimestampMs;
    const offsetDelta = slices.offset - this.#baseOffset;
    const keyBytes = keyStart < 0 ? 0 : slices.keyEnd - keyStart;
    const valueBytes = valueStart < 0 ? 0 : slices.valueEnd - valueStart;
    const keyLength = keyStart < 0 ? -1 : keyBytes;
    const valueLength = valueStart < 0 ? -1 : valueBytes;
    const dataBytes = keyBytes + valueBytes + headersByteLength;
    const bytesMax = dataBytes + SHORT_FIELDS_BYTES_MAX;
    // Fast path for the usual record, in which every varint has one or two bytes.
    if (
      timestampDelta >= 0 &&
      timestampDelta < SHORT_VARINT_LIMIT &&
      offsetDelta < SHORT_VARINT_LIMIT &&
      bytesMax < SHORT_VARINT_LIMIT &&
      this.#position + bytesMax <= lengthMax &&
      this.#position + bytesMax <= this.#stagedStart
    ) {
      this.#recordCount++;
      if (timestampMs > this.#maxTimestampMs) this.#maxTimestampMs = timestampMs;
      const view = this.#view;
      const fieldBytes =
        1 +
        shortVarintByteLength(timestampDelta) +
        shortVarintByteLength(offsetDelta) +
        shortVarintByteLength(keyLength) +
        shortVarintByteLength(valueLength) +
        shortVarintByteLength(headerCount);
      let position = writeShortVarint(view, this.#position, fieldBytes + dataBytes);
      view.setUint8(position++, 0); // record attributes: none are defined
      position = writeShortVarint(view, position, timestampDelta | 0);
      position = writeShortVarint(view, position, offsetDelta);
      position = writeShortVarint(view, position, keyLength);
      if (keyBytes > 0) position = this.#copySource(position, keyStart, keyBytes);
      position = writeShortVarint(view, position, valueLength);
      if (valueBytes > 0) position = this.#copySource(position, valueStart, valueBytes);
      this.#position = writeShortVarint(view, position, headerCount);
      return true;
    }
    const byteLength =
      1 +
      varlongByteLength(timestampDelta) +
      varintByteLength(offsetDelta) +
      varintByteLength(keyLength) +
      keyBytes +
      varintByteLength(valueLength) +
      valueBytes +
      varintByteLength(headerCount) +
      headersByteLength;
    if (this.#position + varintByteLength(byteLength) + byteLength > lengthMax) return false;
    this.#recordCount++;
    if (timestampMs > this.#maxTimestampMs) this.#maxTimestampMs = timestampMs;
    this.#ensureCapacity(byteLength + VARINT_BYTES_MAX);

    const arena = this.#arena;
    let position = writeVarint(arena, this.#position, byteLength);
    arena[position++] = 0; // record attributes: none are defined
    position = writeVarlong(arena, position, timestampDelta);
    position = writeVarint(arena, position, offsetDelta);
    position = writeVarint(arena, position, keyLength);
    if (keyBytes > 0) position = this.#copySource(position, keyStart, keyBytes);
    position = writeVarint(arena, position, valueLength);
    if (valueBytes > 0) position = this.#copySource(position, valueStart, valueBytes);
    this.#position = writeVarint(arena, position, headerCount);
    return true;
  }

  /**
   * Consumes and writes plain records that follow in the cursor's batch, without a length limit, and returns their count.
   * The open batch must have a record already. All varints of a plain record are short.
   */
  plainRecords(cursor: RecordCursor): number {
    if (this.#borrowedSource !== undefined) return 0;
    plainRecords.baseOffset = this.#baseOffset;
    plainRecords.baseTimestampMs = this.#baseTimestampMs;
    const count = cursor.nextPlainRecords(plainRecords);
    if (count === 0) return 0;
    const { entries } = plainRecords;
    const last = (count - 1) * PLAIN_RECORD_FIELDS;
    // From the first key to the last value. The fields between them are larger stored than encoded.
    const sourceBytes = entries[last + VALUE_START]! + entries[last + VALUE_LENGTH]! - entries[KEY_START]!;
    this.#ensureCapacity(sourceBytes + SHORT_FIELDS_BYTES_MAX);
    const arena = this.#arena;
    const view = this.#view;
    // `| 0` makes V8 use integer arithmetic.
    const sourceBase = this.#sourceBase | 0;
    let position = this.#position | 0;
    let maxTimestampDelta = 0;
    for (let entry = 0; entry <= last; entry += PLAIN_RECORD_FIELDS) {
      const offsetDelta = entries[entry + OFFSET_DELTA]!;
      const timestampDelta = entries[entry + TIMESTAMP_DELTA]!;
      const keyLength = entries[entry + KEY_LENGTH]!;
      const valueLength = entries[entry + VALUE_LENGTH]!;
      if (timestampDelta > maxTimestampDelta) maxTimestampDelta = timestampDelta;
      const timestampBytes = shortVarintByteLength(timestampDelta);
      const deltaBytes = timestampBytes + shortVarintByteLength(offsetDelta);
      const keyBytes = keyLength < 0 ? 1 : (shortVarintByteLength(keyLength) + keyLength) | 0;
      const valueLengthBytes = shortVarintByteLength(valueLength);
      const byteLength = (2 + deltaBytes + keyBytes + valueLengthBytes + valueLength) | 0;
      // Each store holds two fields, and the next one overwrites its excess. The attribute byte is zero.
      view.setInt32(position, shortVarintBits(byteLength), true);
      position = (position + shortVarintByteLength(byteLength) + 1) | 0;
      view.setInt32(
        position,
        shortVarintBits(timestampDelta) | (shortVarintBits(offsetDelta) << (timestampBytes << 3)),
        true,
      );
      position = (position + deltaBytes) | 0;
      if (keyLength < 0) view.setUint8(position, NULL_LENGTH_VARINT);
      else {
        const keyAt = writeShortVarint(view, position, keyLength);
        moveBytes(arena, view, keyAt, (entries[entry + KEY_START]! + sourceBase) | 0, keyLength);
      }
      position = (position + keyBytes) | 0;
      view.setUint16(position, shortVarintBits(valueLength), true);
      position = (position + valueLengthBytes) | 0;
      position = moveBytes(
        arena,
        view,
        position,
        (entries[entry + VALUE_START]! + sourceBase) | 0,
        valueLength,
      );
      view.setUint8(position, 0); // header count
      position = (position + 1) | 0;
    }
    this.#position = position;
    this.#recordCount += count;
    this.#maxTimestampMs = Math.max(this.#maxTimestampMs, this.#baseTimestampMs + maxTimestampDelta);
    return count;
  }

  /** Writes a transaction marker (KIP-98). */
  controlRecord(offset: number, timestampMs: number, isAbort: boolean, coordinatorEpoch: number): void {
    this.#recordCount++;
    this.#baseTimestampMs = timestampMs;
    this.#maxTimestampMs = timestampMs;
    const offsetDelta = offset - this.#baseOffset;
    const byteLength = CONTROL_RECORD_BYTES - 1 + varintByteLength(offsetDelta);
    this.#ensureCapacity(byteLength + VARINT_BYTES_MAX);
    const arena = this.#arena;
    let position = writeVarint(arena, this.#position, byteLength);
    arena[position++] = 0; // record attributes: none are defined
    position = writeVarlong(arena, position, 0);
    position = writeVarint(arena, position, offsetDelta);
    position = writeVarint(arena, position, CONTROL_KEY_BYTES);
    putInt16(arena, position, CONTROL_VERSION);
    putInt16(arena, position + 2, isAbort ? CONTROL_TYPE_ABORT : CONTROL_TYPE_COMMIT);
    position = writeVarint(arena, position + CONTROL_KEY_BYTES, CONTROL_VALUE_BYTES);
    putInt16(arena, position, CONTROL_VERSION);
    putInt32(arena, position + 2, coordinatorEpoch);
    this.#position = writeVarint(arena, position + CONTROL_VALUE_BYTES, 0);
  }

  header(nameStart: number, nameEnd: number, valueStart: number, valueEnd: number): void {
    const arena = this.#arena;
    const nameBytes = nameEnd - nameStart;
    let position = writeVarint(arena, this.#position, nameBytes);
    position = this.#copySource(position, nameStart, nameBytes);
    if (valueStart < 0) {
      this.#position = writeVarint(arena, position, -1);
    } else {
      const valueBytes = valueEnd - valueStart;
      position = writeVarint(arena, position, valueBytes);
      this.#position = this.#copySource(position, valueStart, valueBytes);
    }
  }

  /** Writes a header that is not in the source. Its name and value must be ASCII. */
  textHeader(name: string, value: string): void {
    for (const text of [name, value]) {
      const position = writeVarint(this.#arena, this.#position, text.length);
      this.#position = position + this.#arena.write(text, position, 'latin1');
    }
  }

  /** Appends a copy of earlier output, to reuse a previous record's headers. */
  repeat(start: number, byteLength: number): void {
    this.#position = moveBytes(this.#arena, this.#view, this.#position, start, byteLength);
  }

  /** @param lastOffset the last offset that the batch covers, even if that record was compacted away */
  endBatch(lastOffset: number, attributes: BatchAttributes): void {
    const arena = this.#arena;
    const start = this.#batchStart;
    putInt64(arena, start + BASE_OFFSET_AT, this.#baseOffset);
    putInt32(arena, start + BATCH_LENGTH_AT, this.#position - start - LEADER_EPOCH_AT);
    putInt32(arena, start + LEADER_EPOCH_AT, attributes.leaderEpoch);
    arena[start + MAGIC_AT] = MAGIC;
    putInt16(arena, start + ATTRIBUTES_AT, attributeBits(attributes));
    putInt32(arena, start + LAST_OFFSET_DELTA_AT, lastOffset - this.#baseOffset);
    putInt64(arena, start + BASE_TIMESTAMP_AT, this.#baseTimestampMs);
    putInt64(arena, start + MAX_TIMESTAMP_AT, this.#maxTimestampMs);
    putInt64(arena, start + PRODUCER_ID_AT, attributes.producerId);
    putInt16(arena, start + PRODUCER_EPOCH_AT, attributes.producerEpoch);
    putInt32(arena, start + BASE_SEQUENCE_AT, attributes.baseSequence);
    putInt32(arena, start + RECORD_COUNT_AT, this.#recordCount);
    putInt32(arena, start + CRC_AT, crc32c(arena, undefined, start + ATTRIBUTES_AT, this.#position));
  }

  /** Removes the batch begun by the last {@link startBatch} from the output. */
  discardBatch(): void {
    this.#position = this.#batchStart;
  }

  #copySource(position: number, start: number, byteLength: number): number {
    if (this.#borrowedSource === undefined)
      return moveBytes(this.#arena, this.#view, position, start + this.#sourceBase, byteLength);
    return position + this.#borrowedSource.copy(this.#arena, position, start, start + byteLength);
  }

  #ensureCapacity(byteLength: number): void {
    if (this.#position + byteLength > this.#stagedStart) {
      this.#replaceArena(2 * this.#arena.length + byteLength);
    }
  }

  /** Switches to a larger arena. The output keeps its positions, and the staged source moves to the new end. */
  #replaceArena(byteLength: number): void {
    const oldArena = this.#arena;
    const newArena = Buffer.allocUnsafeSlow(Math.max(ARENA_BYTES, byteLength));
    const stagedStart = newArena.length - (oldArena.length - this.#stagedStart);
    newArena.set(oldArena.subarray(0, this.#position));
    newArena.set(oldArena.subarray(this.#stagedStart), stagedStart);
    this.#sourceBase += stagedStart - this.#stagedStart;
    this.#stagedStart = stagedStart;
    this.#setArena(newArena);
  }

  #setArena(arena: Buffer): void {
    this.#arena = arena;
    this.#view = new DataView(arena.buffer);
  }
}

/** Encoded size of a header. `valueBytes` is -1 for a null value. */
export function headerByteLength(nameBytes: number, valueBytes: number): number {
  return varintByteLength(nameBytes) + nameBytes + varintByteLength(valueBytes) + Math.max(valueBytes, 0);
}

function attributeBits(attributes: BatchAttributes): number {
  return (
    (attributes.isLogAppendTime ? LOG_APPEND_TIME_BIT : 0) |
    (attributes.isTransactional ? TRANSACTIONAL_BIT : 0) |
    (attributes.isControl ? CONTROL_BIT : 0)
  );
}

function putInt16(arena: Buffer, position: number, value: number): void {
  arena[position] = value >> 8;
  arena[position + 1] = value;
}

function putInt32(arena: Buffer, position: number, value: number): void {
  arena[position] = value >>> 24;
  arena[position + 1] = value >>> 16;
  arena[position + 2] = value >>> 8;
  arena[position + 3] = value;
}

function putInt64(arena: Buffer, position: number, value: number): void {
  const high = Math.floor(value / TWO_TO_32);
  putInt32(arena, position, high);
  putInt32(arena, position + 4, value - high * TWO_TO_32);
}
