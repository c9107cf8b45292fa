// Reads Kafka's primitive types from a frame, and throws WireError on invalid input. Lengths are checked before any
// allocation. Two budgets bound memory: above the eager budget arrays are decoded lazily, and above the total budget
// the request is rejected. A decoded request takes at most four times its size, or 64 KiB.
//
// An int64 becomes a number, exact to ±2^53. Long.MAX_VALUE (read as 2^63) and Long.MIN_VALUE survive a round trip.
// Other values lose precision, but offsets, timestamps and producer ids never get that large.

import { malformed, WireError } from './errors.ts';

const MEBIBYTE = 1024 * 1024;
/** Memory allowed for eagerly decoded arrays, per byte of the frame. Strings can take as much again. */
const EAGER_BUDGET_PER_BYTE = 2;
const EAGER_BUDGET_BYTES_MIN = 64 * 1024;
/** Estimated decoded size allowed per byte of the frame. A request above this total budget is rejected. */
const BUDGET_PER_BYTE = 8;
/** Minimum total budget, needed because a valid 10 KB request can decode to 200 KB. */
const BUDGET_BYTES_MIN = MEBIBYTE;
/** Maximum total budget. Record data does not count, because it is sliced instead of decoded. */
const BUDGET_BYTES_MAX = 64 * MEBIBYTE;

const TWO_TO_32 = 4_294_967_296;

/**
 * A direct-mapped cache of short ASCII strings. Topic names and client ids repeat in every request, and comparing one
 * costs a third of decoding it.
 */
const STRING_CACHE: string[] = new Array<string>(256).fill('');
const CACHED_STRING_BYTES_MAX = 40;

export const ZERO_UUID = '00000000-0000-0000-0000-000000000000';

/** Position of each byte's hex digits in a UUID string. */
const UUID_POSITIONS = [0, 2, 4, 6, 9, 11, 14, 16, 19, 21, 24, 26, 28, 30, 32, 34] as const;
const HEX_DIGITS = Buffer.from('0123456789abcdef');
const uuidText = Buffer.from(ZERO_UUID);

/** Unwinds to the outermost `elements` call, and never escapes it. */
const EAGER_BUDGET_EXCEEDED = new Error('eager budget exceeded');

export class WireReader {
  #bytes: Buffer;
  #position: number;
  #end: number;
  #totalBudgetBytes = 0;
  #initialBudgetBytes = 0;
  #eagerBudgetBytes = 0;
  #inEagerArray = false;

  constructor(bytes: Buffer, start = 0, end = bytes.length) {
    this.#bytes = bytes;
    this.#position = start;
    this.#end = end;
    this.reset(bytes, start, end);
  }

  reset(bytes: Buffer, start = 0, end = bytes.length): void {
    this.#bytes = bytes;
    this.#position = start;
    this.#end = end;
    this.#totalBudgetBytes = Math.min(
      BUDGET_BYTES_MAX,
      Math.max(BUDGET_BYTES_MIN, (end - start) * BUDGET_PER_BYTE),
    );
    this.#initialBudgetBytes = this.#totalBudgetBytes;
    this.#inEagerArray = false;
    this.#eagerBudgetBytes = Math.max(EAGER_BUDGET_BYTES_MIN, (end - start) * EAGER_BUDGET_PER_BYTE);
  }

  /** Creates a reader over an already validated part of the frame, without a total budget. */
  fork(start: number, end: number): WireReader {
    const reader = new WireReader(this.#bytes, start, end);
    reader.#totalBudgetBytes = Number.POSITIVE_INFINITY;
    return reader;
  }

  get position(): number {
    return this.#position;
  }

  get remaining(): number {
    return this.#end - this.#position;
  }

  /** Estimated memory of the values read so far. */
  get decodedBytes(): number {
    return this.#initialBudgetBytes - this.#totalBudgetBytes;
  }

  /** Lowers the total budget. Call it before reading. */
  limitBudget(bytesMax: number): void {
    this.#totalBudgetBytes = Math.min(this.#totalBudgetBytes, bytesMax);
    this.#initialBudgetBytes = this.#totalBudgetBytes;
  }

  /** Charges `bytes` to the total budget. */
  charge(bytes: number): void {
    this.#totalBudgetBytes -= bytes;
    if (this.#totalBudgetBytes < 0)
      throw new WireError('too-large', 'the decoded request exceeds the memory limit');
  }

  /**
   * Decodes an array eagerly. Returns undefined, with nothing consumed, if it and its nested arrays exceed the eager
   * budget.
   */
  elements<Value>(
    count: number,
    elementBytes: number,
    read: (reader: WireReader) => Value,
  ): Value[] | undefined {
    const bytes = count * elementBytes;
    if (this.#inEagerArray) {
      if (bytes > this.#eagerBudgetBytes) throw EAGER_BUDGET_EXCEEDED;
      this.#eagerBudgetBytes -= bytes;
      return this.#elements(count, read);
    }
    if (bytes > this.#eagerBudgetBytes) return undefined;
    const position = this.#position;
    const budget = this.#totalBudgetBytes;
    const eagerBudget = this.#eagerBudgetBytes;
    const end = this.#end;
    this.#eagerBudgetBytes -= bytes;
    this.#inEagerArray = true;
    try {
      return this.#elements(count, read);
    } catch (error) {
      if (error !== EAGER_BUDGET_EXCEEDED) throw error;
      this.#position = position;
      this.#totalBudgetBytes = budget;
      this.#eagerBudgetBytes = eagerBudget;
      this.#end = end;
      return undefined;
    } finally {
      this.#inEagerArray = false;
    }
  }

  #elements<Value>(count: number, read: (reader: WireReader) => Value): Value[] {
    // Preallocate, because a growing array over-allocates.
    const values = new Array<Value>(count);
    for (let index = 0; index < count; index++) values[index] = read(this);
    return values;
  }

  /** Runs `read`, discards the result and refunds the eager budget. */
  validate(read: (reader: WireReader) => unknown): void {
    const eagerBudget = this.#eagerBudgetBytes;
    read(this);
    this.#eagerBudgetBytes = eagerBudget;
  }

  boolean(): boolean {
    return this.int8() !== 0;
  }

  int8(): number {
    return (this.#bytes[this.#advance(1)]! << 24) >> 24;
  }

  int16(): number {
    const position = this.#advance(2);
    const bytes = this.#bytes;
    return ((bytes[position]! << 24) >> 16) | bytes[position + 1]!;
  }

  float64(): number {
    return this.#bytes.readDoubleBE(this.#advance(8));
  }

  int32(): number {
    const position = this.#advance(4);
    const bytes = this.#bytes;
    return (
      (bytes[position]! << 24) |
      (bytes[position + 1]! << 16) |
      (bytes[position + 2]! << 8) |
      bytes[position + 3]!
    );
  }

  int64(): number {
    const high = this.int32();
    const low = this.int32() >>> 0;
    return high * TWO_TO_32 + low;
  }

  /** UNSIGNED_VARINT: at most five bytes, 32 bits. */
  unsignedVarint(): number {
    const bytes = this.#bytes;
    let position = this.#position;
    let value = 0;
    for (let shift = 0; shift < 35; shift += 7) {
      if (position >= this.#end) throw malformed('truncated varint');
      const byte = bytes[position++]!;
      if (shift === 28 && byte > 0x0f) throw malformed('a varint has more than 32 bits');
      value |= (byte & 0x7f) << shift;
      if (byte < 0x80) {
        this.#position = position;
        return value >>> 0;
      }
    }
    throw malformed('a varint has more than 5 bytes');
  }

  /** Reads a UUID as a lowercase string in canonical form. */
  uuid(): string {
    const position = this.#advance(16);
    const bytes = this.#bytes;
    let combinedBits = 0;
    // Build a flat string. Concatenation would use several times the memory.
    for (let index = 0; index < 16; index++) {
      const byte = bytes[position + index]!;
      const slot = UUID_POSITIONS[index]!;
      combinedBits |= byte;
      uuidText[slot] = HEX_DIGITS[byte >> 4]!;
      uuidText[slot + 1] = HEX_DIGITS[byte & 15]!;
    }
    return combinedBits === 0 ? ZERO_UUID : uuidText.toString('latin1');
  }

  /** Decodes UTF-8. Invalid sequences become U+FFFD, as in Kafka. */
  text(length: number): string {
    const position = this.#advance(length);
    const bytes = this.#bytes;
    if (length === 0) return '';
    if (length > CACHED_STRING_BYTES_MAX) return bytes.toString('utf8', position, position + length);
    const end = position + length;
    const slot = (length * 7 + bytes[position]! * 3 + bytes[end - 1]! * 31) & 255;
    const cached = STRING_CACHE[slot]!;
    if (cached.length === length && equalsAscii(bytes, position, cached)) return cached;
    const text = bytes.toString('utf8', position, end);
    if (equalsAscii(bytes, position, text)) STRING_CACHE[slot] = text;
    return text;
  }

  /** `length` bytes of the frame itself: a view, not a copy. */
  slice(length: number): Buffer {
    const position = this.#advance(length);
    return this.#bytes.subarray(position, position + length);
  }

  skip(length: number): void {
    this.#advance(length);
  }

  /** Limits reading to the next `length` bytes. Pass the result to `leave` to lift the limit. */
  enter(length: number): number {
    if (length > this.remaining) throw malformed(`section of ${length} bytes exceeds the frame`);
    const outerEnd = this.#end;
    this.#end = this.#position + length;
    return outerEnd;
  }

  leave(outerEnd: number): void {
    if (this.#position !== this.#end) throw malformed(`tagged field has ${this.remaining} trailing bytes`);
    this.#end = outerEnd;
  }

  skipTaggedFields(): void {
    for (let count = this.unsignedVarint(); count > 0; count--) {
      this.unsignedVarint();
      this.skip(this.unsignedVarint());
    }
  }

  #advance(length: number): number {
    const position = this.#position;
    if (length < 0 || length > this.#end - position) {
      throw malformed(`${length} bytes expected, ${this.#end - position} remain`);
    }
    this.#position = position + length;
    return position;
  }
}

function equalsAscii(bytes: Buffer, start: number, text: string): boolean {
  for (let index = 0; index < text.length; index++) {
    const code = text.charCodeAt(index);
    if (code !== bytes[start + index] || code > 0x7f) return false;
  }
  return true;
}
