// An allocation-free cursor over a batch's decompressed records.
// One record, all numbers zigzag varints:
//
//   length | attributes i8 | timestamp delta | offset delta | key length, key | value length, value
//   | header count | header count × ( name length, name | value length, value )
//
// A length of −1 is null (a name cannot be). Malformed input throws RecordsError 'invalid-record'. So does a record with
// too many headers, which every pass over a produced batch therefore refuses before it reads them.

import {
  KEY_LENGTH,
  KEY_START,
  PLAIN_RECORD_FIELDS,
  PLAIN_RECORDS_MAX,
  type PlainRecords,
  TIMESTAMP_DELTA,
  VALUE_LENGTH,
  VALUE_START,
} from '../../../storage/base/plain-records.ts';
import { checkHeaderCount } from '../../writes/topic-rules.ts';
import { invalidRecord, refusedRecords, tooLarge } from './errors.ts';

/** The smallest record has seven one-byte fields, from its length to its header count. */
const RECORD_BYTES_MIN = 7;
const HEADER_BYTES_MIN = 2;
const NO_BYTES: Buffer = Buffer.alloc(0);

export class RecordReader {
  #bytes: Buffer = NO_BYTES;
  #position = 0;
  #end = 0;
  #recordEnd = 0;
  #recordsLeft = 0;
  #headersMax = 0;
  #headersTotal = 0;
  #headersAt = 0;
  #headersLeft = 0;

  /** Relative to the batch's base timestamp. */
  timestampDelta = 0;
  offsetDelta = 0;
  /** Positions of the key and value in the buffer passed to `reset`; -1 for a null key or value. */
  keyStart = -1;
  keyEnd = -1;
  valueStart = -1;
  valueEnd = -1;
  headerCount = 0;
  /** Positions of the current header. */
  nameStart = 0;
  nameEnd = 0;
  headerValueStart = -1;
  headerValueEnd = -1;

  /** Starts reading `bytes[start, end)`, which must hold exactly `recordCount` records and at most `headersMax` headers. */
  reset(bytes: Buffer, start: number, end: number, recordCount: number, headersMax = end - start): void {
    if (recordCount < 0 || recordCount * RECORD_BYTES_MIN > end - start) {
      throw invalidRecord(`Invalid record count ${recordCount} for ${end - start} bytes`);
    }
    this.#bytes = bytes;
    this.#position = start;
    this.#end = end;
    this.#recordEnd = start;
    this.#recordsLeft = recordCount;
    this.#headersMax = headersMax;
    this.#headersTotal = 0;
    this.#headersLeft = 0;
  }

  /** Advances to the next record. Returns false at the end, and throws if bytes remain. */
  next(): boolean {
    while (this.#headersLeft > 0) this.nextHeader();
    if (this.#position !== this.#recordEnd) {
      throw invalidRecord(`Record has ${this.#recordEnd - this.#position} trailing bytes`);
    }
    if (this.#recordsLeft === 0) {
      if (this.#position !== this.#end)
        throw invalidRecord(`Batch has ${this.#end - this.#position} trailing bytes`);
      return false;
    }
    this.#recordsLeft--;
    // The record's end is unknown until its length is read, so bound that read by the end of the input.
    this.#recordEnd = this.#end;
    const length = this.#varint();
    const recordEnd = this.#position + length;
    if (length < RECORD_BYTES_MIN - 1 || recordEnd > this.#end)
      throw invalidRecord(`Invalid record size ${length}`);
    this.#recordEnd = recordEnd;
    this.#position++; // attributes: none are defined
    this.timestampDelta = this.#varlong();
    this.offsetDelta = this.#varint();

    const keyLength = this.#varint();
    if (keyLength < 0) {
      this.keyStart = this.#checkNullLength(keyLength);
      this.keyEnd = -1;
    } else {
      this.keyStart = this.#position;
      this.keyEnd = this.#skip(keyLength);
    }
    const valueLength = this.#varint();
    if (valueLength < 0) {
      this.valueStart = this.#checkNullLength(valueLength);
      this.valueEnd = -1;
    } else {
      this.valueStart = this.#position;
      this.valueEnd = this.#skip(valueLength);
    }
    const headerCount = this.#varint();
    if (headerCount < 0 || headerCount * HEADER_BYTES_MIN > recordEnd - this.#position) {
      throw invalidRecord(`Invalid header count ${headerCount} for ${recordEnd - this.#position} bytes`);
    }
    if (headerCount > 0) this.#startHeaders(headerCount);
    this.headerCount = headerCount;
    this.#headersLeft = headerCount;
    return true;
  }

  /**
   * Reads a run of plain records into the table, and returns their number. Stops before any other record, including an
   * invalid one, which `next` then reports.
   * @param index the offset delta that the first must have; the table gets no offsets
   */
  nextPlainRecords({ entries }: PlainRecords, index: number, requiresKey: boolean): number {
    if (this.#headersLeft > 0 || this.#position !== this.#recordEnd) return 0;
    const bytes = this.#bytes;
    const end = this.#end | 0;
    const countMax = Math.min(this.#recordsLeft, PLAIN_RECORDS_MAX) | 0;
    let start = this.#position | 0;
    let count = 0;
    for (; count < countMax; count++) {
      // Each field is a zigzag varint, in which the lowest bit is the sign.
      const length = shortVarint(bytes, start, end);
      const bodyStart = start + sizeOf(length);
      const timestampDelta = shortVarint(bytes, bodyStart + 1, end);
      let at = bodyStart + 1 + sizeOf(timestampDelta);
      const offsetDelta = shortVarint(bytes, at, end);
      at += sizeOf(offsetDelta);
      const keyLength = shortVarint(bytes, at, end);
      const isKeyNull = keyLength === 1;
      if (isKeyNull ? requiresKey : (keyLength & 1) !== 0) break;
      const keyStart = at + sizeOf(keyLength);
      at = keyStart + (keyLength >> 1);
      const valueLength = shortVarint(bytes, at, end);
      if (((length | timestampDelta | valueLength) & 1) !== 0 || offsetDelta !== 2 * (index + count)) break;
      const valueStart = at + sizeOf(valueLength);
      const headersAt = valueStart + (valueLength >> 1);
      if (headersAt >= end || headersAt + 1 !== bodyStart + (length >> 1) || bytes[headersAt] !== 0) break;
      const entry = count * PLAIN_RECORD_FIELDS;
      entries[entry + TIMESTAMP_DELTA] = timestampDelta >> 1;
      entries[entry + KEY_START] = keyStart;
      entries[entry + KEY_LENGTH] = isKeyNull ? -1 : keyLength >> 1;
      entries[entry + VALUE_START] = valueStart;
      entries[entry + VALUE_LENGTH] = valueLength >> 1;
      start = headersAt + 1;
    }
    this.#position = start;
    this.#recordEnd = start;
    this.#recordsLeft -= count;
    return count;
  }

  #startHeaders(count: number): void {
    const refusal = checkHeaderCount(count);
    if (refusal !== undefined) throw refusedRecords(refusal);
    this.#headersTotal += count;
    if (this.#headersTotal > this.#headersMax)
      throw tooLarge(`The batch has more than ${this.#headersMax} headers; send smaller batches`);
    this.#headersAt = this.#position;
  }

  rewindHeaders(): void {
    if (this.headerCount > 0) this.#position = this.#headersAt;
    this.#headersLeft = this.headerCount;
  }

  /** Advances to the record's next header. `next` skips unread headers. */
  nextHeader(): boolean {
    if (this.#headersLeft === 0) return false;
    this.#headersLeft--;
    const nameLength = this.#varint();
    if (nameLength < 0) throw invalidRecord('Header key cannot be null');
    this.nameStart = this.#position;
    this.nameEnd = this.#skip(nameLength);
    const valueLength = this.#varint();
    if (valueLength < 0) {
      this.headerValueStart = this.#checkNullLength(valueLength);
      this.headerValueEnd = -1;
    } else {
      this.headerValueStart = this.#position;
      this.headerValueEnd = this.#skip(valueLength);
    }
    return true;
  }

  #checkNullLength(length: number): -1 {
    if (length !== -1) throw invalidRecord(`Invalid length ${length}`);
    return -1;
  }

  #skip(length: number): number {
    const end = this.#position + length;
    if (end > this.#recordEnd)
      throw invalidRecord(
        `Truncated record: expected ${length} bytes, ${this.#recordEnd - this.#position} remain`,
      );
    this.#position = end;
    return end;
  }

  #varint(): number {
    const position = this.#position;
    const bytes = this.#bytes;
    if (position >= this.#recordEnd) throw invalidRecord('Truncated varint in record');
    const first = bytes[position]!;
    if (first < 0x80) {
      this.#position = position + 1;
      return (first >>> 1) ^ -(first & 1);
    }
    if (position + 1 < this.#recordEnd) {
      const second = bytes[position + 1]!;
      if (second < 0x80) {
        this.#position = position + 2;
        const zigzag = (first & 0x7f) | (second << 7);
        return (zigzag >>> 1) ^ -(zigzag & 1);
      }
    }
    return this.#longVarint();
  }

  #longVarint(): number {
    const bytes = this.#bytes;
    let zigzag = 0;
    for (let shift = 0; shift < 35; shift += 7) {
      if (this.#position >= this.#recordEnd) throw invalidRecord('Truncated varint in record');
      const byte = bytes[this.#position++]!;
      if (shift === 28 && byte > 0x0f) throw invalidRecord('Varint exceeds 32 bits');
      zigzag |= (byte & 0x7f) << shift;
      if (byte < 0x80) return (zigzag >>> 1) ^ -(zigzag & 1);
    }
    throw invalidRecord('Varint exceeds 5 bytes');
  }

  #varlong(): number {
    const position = this.#position;
    if (position >= this.#recordEnd) throw invalidRecord('Truncated varint in record');
    const first = this.#bytes[position]!;
    if (first < 0x80) {
      this.#position = position + 1;
      return (first >>> 1) ^ -(first & 1);
    }
    if (position + 1 < this.#recordEnd) {
      const second = this.#bytes[position + 1]!;
      if (second < 0x80) {
        this.#position = position + 2;
        const zigzag = (first & 0x7f) | (second << 7);
        return (zigzag >>> 1) ^ -(zigzag & 1);
      }
    }
    return this.#longVarlong();
  }

  #longVarlong(): number {
    let zigzag = 0n;
    for (let shift = 0n; shift < 70n; shift += 7n) {
      if (this.#position >= this.#recordEnd) throw invalidRecord('Truncated varint in record');
      const byte = this.#bytes[this.#position++]!;
      zigzag |= BigInt(byte & 0x7f) << shift;
      if (byte < 0x80) {
        if (zigzag >> 64n !== 0n) throw invalidRecord('Varlong exceeds 64 bits');
        return Number(BigInt.asIntN(64, (zigzag >> 1n) ^ -(zigzag & 1n)));
      }
    }
    throw invalidRecord('Varlong exceeds 10 bytes');
  }
}

/** Reads an unsigned varint. Returns −1 if it has over two bytes or a needless second one, or starts at the last byte. */
function shortVarint(bytes: Buffer, at: number, end: number): number {
  if (at + 1 >= end) return -1;
  const first = bytes[at]!;
  if (first < 0x80) return first;
  const second = bytes[at + 1]!;
  return second > 0 && second < 0x80 ? (first & 0x7f) | (second << 7) : -1;
}

function sizeOf(varint: number): number {
  return varint < 0x80 ? 1 : 2;
}
