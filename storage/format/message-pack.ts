// The canonical MessagePack subset used by records (docs/internals/storage-format.md): nil, int64, and the shortest str, bin and
// array. Nothing is allocated. Writers return the position after the prefix.
import { StorageError } from '../errors.ts';
import { MSGPACK_NIL } from './frame.ts';

/** Bytes of the longest prefix of a str, bin or array. */
export const PREFIX_BYTES_MAX = 5;

export function writeStrPrefix(bytes: Buffer, view: DataView, at: number, length: number): number {
  if (length < 32) {
    bytes[at] = 0xa0 | length;
    return at + 1;
  }
  return writeSizedPrefix(bytes, view, at, length, 0xd9);
}

export function writeBinPrefix(bytes: Buffer, view: DataView, at: number, length: number): number {
  return writeSizedPrefix(bytes, view, at, length, 0xc4);
}

export function writeArrayPrefix(bytes: Buffer, view: DataView, at: number, count: number): number {
  if (count < 16) {
    bytes[at] = 0x90 | count;
    return at + 1;
  }
  if (count < 65536) {
    bytes[at] = 0xdc;
    view.setUint16(at + 1, count);
    return at + 3;
  }
  bytes[at] = 0xdd;
  view.setUint32(at + 1, count);
  return at + 5;
}

/** @param baseType type byte of the 8-bit form; the 16-bit and 32-bit types are the next two */
function writeSizedPrefix(
  bytes: Buffer,
  view: DataView,
  at: number,
  length: number,
  baseType: number,
): number {
  if (length < 256) {
    bytes[at] = baseType;
    bytes[at + 1] = length;
    return at + 2;
  }
  if (length < 65536) {
    bytes[at] = baseType + 1;
    view.setUint16(at + 1, length);
    return at + 3;
  }
  bytes[at] = baseType + 2;
  view.setUint32(at + 1, length);
  return at + 5;
}

/** A decoded prefix, reused to return two numbers without allocating. */
export class LengthPrefix {
  /** Bytes of a str or bin, elements of an array; −1 for nil. */
  length = 0;
  /** Position after the prefix. */
  at = 0;

  readBinOrNil(view: DataView, at: number): void {
    const type = view.getUint8(at);
    if (type === MSGPACK_NIL) {
      this.length = -1;
      this.at = at + 1;
    } else {
      this.#readSized(view, at, type, 0xc4, 'bin or nil');
    }
  }

  readStr(view: DataView, at: number): void {
    const type = view.getUint8(at);
    if ((type & 0xe0) === 0xa0) {
      this.length = type & 0x1f;
      this.at = at + 1;
    } else {
      this.#readSized(view, at, type, 0xd9, 'str');
    }
  }

  readArray(view: DataView, at: number): void {
    const type = view.getUint8(at);
    if ((type & 0xf0) === 0x90) {
      this.length = type & 0x0f;
      this.at = at + 1;
    } else if (type === 0xdc) {
      this.length = view.getUint16(at + 1);
      this.at = at + 3;
    } else if (type === 0xdd) {
      this.length = view.getUint32(at + 1);
      this.at = at + 5;
    } else {
      throw unexpectedTypeError(at, type, 'array');
    }
  }

  #readSized(view: DataView, at: number, type: number, baseType: number, expected: string): void {
    if (type === baseType) {
      this.length = view.getUint8(at + 1);
      this.at = at + 2;
    } else if (type === baseType + 1) {
      this.length = view.getUint16(at + 1);
      this.at = at + 3;
    } else if (type === baseType + 2) {
      this.length = view.getUint32(at + 1);
      this.at = at + 5;
    } else {
      throw unexpectedTypeError(at, type, expected);
    }
  }
}

function unexpectedTypeError(at: number, type: number, expected: string): StorageError {
  return new StorageError('corrupt', `expected ${expected} at byte ${at}, found type 0x${type.toString(16)}`);
}
