// Encoding primitives for state records: LEB128 integers, and length-prefixed strings and bytes. Reads are
// bounds-checked.
import { ByteKeyedCache } from '../../../mapping/byte-keyed-cache.ts';

/** A state record is corrupt or has an unsupported version. */
export class RecordUnreadable extends Error {
  readonly code = 'record-unreadable';

  constructor(message: string) {
    super(message);
    this.name = 'RecordUnreadable';
  }
}

const INITIAL_BYTES = 128;
const UUID = /^[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}$/;
const UUID_BYTES = 16;

/** The records of a fleet repeat a few topic IDs, whose conversion would be most of the work of encoding and decoding. */
const CACHED_IDS_MAX = 256;
const encodedIds = new Map<string, Uint8Array>();
const decodedIds = new ByteKeyedCache<{ key: Uint8Array; seed: 0; id: string }>(CACHED_IDS_MAX, UUID_BYTES);

/** Returns undefined if the ID is not a UUID. */
function encodeUuid(id: string): Uint8Array | undefined {
  const cached = encodedIds.get(id);
  if (cached !== undefined || !UUID.test(id)) return cached;
  const bytes = new Uint8Array(Buffer.from(id.replaceAll('-', ''), 'hex'));
  if (encodedIds.size === CACHED_IDS_MAX) encodedIds.clear();
  encodedIds.set(id, bytes);
  return bytes;
}

function decodeUuid(bytes: Buffer, start: number): string {
  const end = start + UUID_BYTES;
  const cached = decodedIds.get(bytes, start, end, 0);
  if (cached !== undefined) return cached.id;
  const id = bytes.toString('hex', start, end).replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-');
  decodedIds.set({ key: new Uint8Array(bytes.subarray(start, end)), seed: 0, id });
  return id;
}

export class RecordWriter {
  #bytes = Buffer.allocUnsafe(INITIAL_BYTES);
  #length = 0;

  byte(value: number): void {
    this.#reserve(1);
    this.#bytes[this.#length++] = value;
  }

  /** Writes an integer from 0 to 2^53 − 1 as LEB128. */
  integer(value: number): void {
    this.#reserve(8);
    let remainingBits = value;
    while (remainingBits >= 0x80) {
      this.#bytes[this.#length++] = (remainingBits % 0x80) | 0x80;
      remainingBits = Math.floor(remainingBits / 0x80);
    }
    this.#bytes[this.#length++] = remainingBits;
  }

  bytes(value: Uint8Array): void {
    this.integer(value.length);
    this.#reserve(value.length);
    this.#bytes.set(value, this.#length);
    this.#length += value.length;
  }

  string(value: string): void {
    const length = Buffer.byteLength(value);
    this.integer(length);
    this.#reserve(length);
    this.#length += this.#bytes.write(value, this.#length);
  }

  /** Writes a UUID as a zero length and 16 bytes, and any other ID as a string. */
  topicId(value: string): void {
    const uuid = encodeUuid(value);
    if (uuid === undefined) {
      this.string(value);
      return;
    }
    this.integer(0);
    this.#reserve(UUID_BYTES);
    this.#bytes.set(uuid, this.#length);
    this.#length += UUID_BYTES;
  }

  /** Returns the encoded bytes. The writer must not be used afterwards. */
  finish(): Buffer {
    return this.#bytes.subarray(0, this.#length);
  }

  #reserve(bytes: number): void {
    if (this.#length + bytes <= this.#bytes.length) return;
    const grown = Buffer.allocUnsafe((this.#length + bytes) * 2);
    grown.set(this.#bytes.subarray(0, this.#length), 0);
    this.#bytes = grown;
  }
}

export class RecordParser {
  readonly #bytes: Buffer;
  #at = 0;

  constructor(bytes: Buffer) {
    this.#bytes = bytes;
  }

  get remaining(): number {
    return this.#bytes.length - this.#at;
  }

  byte(): number {
    const value = this.#bytes[this.#at];
    if (value === undefined) throw new RecordUnreadable('State record is truncated');
    this.#at++;
    return value;
  }

  integer(): number {
    let value = 0;
    let factor = 1;
    for (let bytesRead = 0; bytesRead < 8; bytesRead++) {
      const byte = this.byte();
      value += (byte & 0x7f) * factor;
      if (byte < 0x80) return value;
      factor *= 0x80;
    }
    throw new RecordUnreadable('State record has an integer longer than 8 bytes');
  }

  /** Reads an item count and checks that so many items can fit in the remaining bytes. */
  count(itemBytesMin: number): number {
    const count = this.integer();
    if (count * itemBytesMin > this.remaining)
      throw new RecordUnreadable(`State record is too short for ${count} items`);
    return count;
  }

  /** Returns a view, not a copy. */
  bytes(): Buffer {
    return this.#bytes.subarray(this.#skip(this.count(1)), this.#at);
  }

  string(): string {
    return this.#text(this.count(1));
  }

  topicId(): string {
    const length = this.count(1);
    return length > 0 ? this.#text(length) : decodeUuid(this.#bytes, this.#skip(UUID_BYTES));
  }

  /** Skips length-prefixed bytes or a string. */
  skipBytes(): void {
    this.#skip(this.count(1));
  }

  skipTopicId(): void {
    this.#skip(this.count(1) || UUID_BYTES);
  }

  #text(length: number): string {
    return this.#bytes.toString('utf8', this.#skip(length), this.#at);
  }

  /** Returns the position of the first skipped byte. */
  #skip(length: number): number {
    if (length > this.remaining) throw new RecordUnreadable('State record is truncated');
    this.#at += length;
    return this.#at - length;
  }
}
