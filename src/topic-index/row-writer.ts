// Builds rows outside the heap. As strings, they would live long enough to become garbage in V8's old generation.
import { freeBuffer } from '../../storage/base/free-buffer.ts';

const NO_BYTES = Buffer.alloc(0);
const BYTES_MIN = 256;
const FREED_BYTES_MIN = 16 * 1024;
/** A varint has up to 53 bits. */
const VARINT_BYTES_MAX = 8;
/** A loop copies fewer bytes faster than a native call. */
const NATIVE_COPY_BYTES_MIN = 48;

/** A span's buffers reach V8's old generation, where they would wait for a full collection. */
export function freeIfLarge(buffer: Uint8Array | Int32Array): void {
  if (buffer.byteLength >= FREED_BYTES_MIN) freeBuffer(buffer);
}

/** Returns the position after the value, which must be a safe integer. */
export function writeVarint(bytes: Buffer, start: number, value: number): number {
  let at = start;
  let rest = value;
  // `|` keeps the low 32 bits, and the buffer the low 8.
  for (; rest >= 128; rest = rest < 2 ** 31 ? rest >> 7 : Math.floor(rest / 128)) bytes[at++] = rest | 128;
  bytes[at] = rest;
  return at + 1;
}

export function varintBytes(value: number): number {
  let count = 1;
  for (let limit = 128; value >= limit; limit *= 128) count++;
  return count;
}

export class RowWriter {
  /** Growth replaces and frees the buffer. */
  bytes = NO_BYTES;
  length = 0;

  varint(value: number): void {
    this.reserve(VARINT_BYTES_MAX);
    this.length = writeVarint(this.bytes, this.length, value);
  }

  latin1(text: string): void {
    this.reserve(text.length);
    const { bytes, length } = this;
    for (let at = 0; at < text.length; at++) bytes[length + at] = text.charCodeAt(at);
    this.length += text.length;
  }

  copy(source: Buffer, start: number, end: number): void {
    this.reserve(end - start);
    const { bytes, length } = this;
    if (end - start >= NATIVE_COPY_BYTES_MIN) source.copy(bytes, length, start, end);
    else for (let at = start; at < end; at++) bytes[length + at - start] = source[at]!;
    this.length += end - start;
  }

  /** Makes room for `count` more bytes. */
  reserve(count: number): void {
    const previous = this.bytes;
    if (this.length + count <= previous.length) return;
    this.bytes = Buffer.allocUnsafeSlow(Math.max(BYTES_MIN, 2 * previous.length, this.length + count));
    previous.copy(this.bytes, 0, 0, this.length);
    freeIfLarge(previous);
  }

  /** No method may be called afterwards. */
  free(): void {
    freeIfLarge(this.bytes);
  }
}
