// Writes Kafka's primitive types and size-prefixed frames into a growing buffer.
//
// Small frames share a slab. The bytes that `take` returns are never overwritten, but they pin the slab, so copy them
// for long-term use. A large frame gets its own buffer, which is recycled after the socket write to reduce garbage.
// Shared chunks are not copied; they are interleaved with the buffer when it is written.

import { unrepresentable } from './errors.ts';
import type { RefCountedBytes } from './ref-counted-bytes.ts';

const SLAB_BYTES = 64 * 1024;
/** Start a new slab when less than this remains. */
const SLAB_BYTES_MIN = 1024;
/** Large buffers pooled for reuse. */
const SPARES_MAX = 4;
const SPARE_BYTES_MAX = 4 * 1024 * 1024;
/** Below this size, copying is cheaper than an extra chunk in the socket write. */
const ZERO_COPY_BYTES_MIN = 16 * 1024;
const TWO_TO_32 = 4_294_967_296;
const TWO_TO_63 = 2 ** 63;
/** Up to this many characters, a loop over ASCII is cheaper than a call into the runtime. */
const ASCII_LOOP_CHARACTERS = 48;

export interface WireStream {
  write(bytes: Buffer, done?: (error?: Error | null) => void): unknown;
  cork(): void;
  uncork(): void;
}

interface SharedChunk {
  /** The position in the writer's own output where the chunk belongs. */
  readonly at: number;
  readonly shared: RefCountedBytes;
}

export class WireWriter {
  #bytes: Buffer = Buffer.allocUnsafeSlow(SLAB_BYTES);
  #start = 0;
  #position = 0;
  readonly #spares: Buffer[] = [];
  #shared: SharedChunk[] = [];

  /** Bytes written since the last `take`, excluding shared chunks. */
  get length(): number {
    return this.#position - this.#start;
  }

  /** Returns the output and transfers its ownership to the caller. */
  take(): Buffer {
    const shared = this.#shared;
    if (shared.length === 0) return this.#takeOwn();
    this.#shared = [];
    const own = this.#takeOwn();
    const taken = Buffer.concat(partsOf(own, shared).map(({ bytes }) => bytes));
    for (const chunk of shared) chunk.shared.release();
    return taken;
  }

  /** Sends the output in one write, without copying shared chunks. */
  writeTo(stream: WireStream): void {
    const shared = this.#shared;
    const own = this.#takeOwn();
    if (shared.length === 0) {
      stream.write(own, this.recycleCallback(own));
      return;
    }
    this.#shared = [];
    stream.cork();
    for (const { bytes, shared: ref } of partsOf(own, shared))
      stream.write(bytes, ref && releaseOnSuccess(ref));
    stream.uncork();
  }

  #takeOwn(): Buffer {
    const taken = this.#bytes.subarray(this.#start, this.#position);
    // Do not use the remainder of a large buffer, which small frames would pin.
    if (this.#bytes.length > SLAB_BYTES || SLAB_BYTES - this.#position < SLAB_BYTES_MIN) {
      this.#bytes = Buffer.allocUnsafeSlow(SLAB_BYTES);
      this.#position = 0;
    }
    this.#start = this.#position;
    return taken;
  }

  /** Returns a callback that recycles a large output buffer once it is no longer in use. */
  recycleCallback({ buffer }: Buffer): ((error?: Error | null) => void) | undefined {
    const { byteLength } = buffer;
    if (byteLength <= SLAB_BYTES || byteLength > SPARE_BYTES_MAX) return undefined;
    return (error) => {
      if (!error && this.#spares.length < SPARES_MAX) this.#spares.push(Buffer.from(buffer));
    };
  }

  /** Truncates the output to `length`. */
  rewind(length: number): void {
    this.#position = this.#start + length;
    while (this.#shared.length > 0 && this.#shared.at(-1)!.at > length) this.#shared.pop();
  }

  /** Starts a size-prefixed frame. Pass the result to `endFrame`. Frames do not nest. */
  startFrame(): number {
    const frame = this.length;
    this.int32(0);
    return frame;
  }

  endFrame(frame: number): void {
    let size = this.length - frame - 4;
    for (const { at, shared } of this.#shared) if (at > frame) size += shared.bytes.length;
    this.#bytes.writeInt32BE(size, this.#start + frame);
  }

  boolean(value: boolean): void {
    this.#ensure(1);
    this.#bytes[this.#position++] = value ? 1 : 0;
  }

  int8(value: number): void {
    if ((value << 24) >> 24 !== value) throw unrepresentable(`${value} is not an int8`);
    this.#ensure(1);
    this.#bytes[this.#position++] = value;
  }

  int16(value: number): void {
    if ((value << 16) >> 16 !== value) throw unrepresentable(`${value} is not an int16`);
    this.#ensure(2);
    const bytes = this.#bytes;
    bytes[this.#position++] = value >> 8;
    bytes[this.#position++] = value;
  }

  float64(value: number): void {
    this.#ensure(8);
    this.#position = this.#bytes.writeDoubleBE(value, this.#position);
  }

  int32(value: number): void {
    if ((value | 0) !== value) throw unrepresentable(`${value} is not an int32`);
    this.#ensure(4);
    this.#putInt32(value);
  }

  /** 2^63 stands for Long.MAX_VALUE (see the reader). */
  int64(value: number): void {
    if (!Number.isInteger(value) || value < -TWO_TO_63 || value > TWO_TO_63) {
      throw unrepresentable(`${value} is not an int64`);
    }
    this.#ensure(8);
    if (value === TWO_TO_63) {
      this.#putInt32(0x7fffffff);
      this.#putInt32(-1);
      return;
    }
    const high = Math.floor(value / TWO_TO_32);
    this.#putInt32(high);
    this.#putInt32(value - high * TWO_TO_32);
  }

  unsignedVarint(value: number): void {
    this.#ensure(5);
    const bytes = this.#bytes;
    let rest = value;
    while (rest > 0x7f) {
      bytes[this.#position++] = (rest & 0x7f) | 0x80;
      rest >>>= 7;
    }
    bytes[this.#position++] = rest;
  }

  uuid(value: string): void {
    this.#ensure(16);
    const hex = value.length === 36 ? value.replaceAll('-', '') : '';
    if (hex.length !== 32 || this.#bytes.write(hex, this.#position, 'hex') !== 16) {
      throw unrepresentable(`${JSON.stringify(value)} is not a uuid`);
    }
    this.#position += 16;
  }

  /** STRING: an int16 length, then the text. */
  string(value: string): void {
    this.#text(value, false);
  }

  /** COMPACT_STRING: an unsigned varint of length + 1, then the text. */
  compactString(value: string): void {
    this.#text(value, true);
  }

  raw(value: Uint8Array): void {
    this.#ensure(value.length);
    this.#bytes.set(value, this.#position);
    this.#position += value.length;
  }

  /** Appends a chunk, without copying it if it is large. Takes over the caller's reference. */
  writeShared(shared: RefCountedBytes): void {
    if (shared.bytes.length >= ZERO_COPY_BYTES_MIN) {
      this.#shared.push({ at: this.length, shared });
      return;
    }
    this.raw(shared.bytes);
    shared.release();
  }

  /** Prefixes the output since `from` with its size as an unsigned varint. It must contain no shared chunks. */
  prefixSize(from: number): void {
    const size = this.length - from;
    let prefixBytes = 1;
    for (let rest = size >>> 7; rest > 0; rest >>>= 7) prefixBytes++;
    this.#ensure(prefixBytes + 5);
    const at = this.#start + from;
    this.#bytes.copyWithin(at + prefixBytes, at, this.#position);
    this.#position = at;
    this.unsignedVarint(size);
    this.#position += size;
  }

  #text(value: string, compact: boolean): void {
    const characters = value.length;
    this.#ensure(characters * 3 + 5);
    if (characters <= ASCII_LOOP_CHARACTERS) {
      const before = this.#position;
      this.#textLength(characters, compact);
      const bytes = this.#bytes;
      let at = this.#position;
      let index = 0;
      for (; index < characters; index++) {
        const code = value.charCodeAt(index);
        if (code > 0x7f) break;
        bytes[at++] = code;
      }
      if (index === characters) {
        this.#position = at;
        return;
      }
      this.#position = before;
    }
    this.#textLength(Buffer.byteLength(value), compact);
    this.#position += this.#bytes.write(value, this.#position);
  }

  #textLength(byteLength: number, compact: boolean): void {
    if (byteLength > 0x7fff) throw unrepresentable(`string of ${byteLength} bytes is too long`);
    if (compact) this.unsignedVarint(byteLength + 1);
    else this.int16(byteLength);
  }

  #putInt32(value: number): void {
    const bytes = this.#bytes;
    const at = this.#position;
    bytes[at] = value >>> 24;
    bytes[at + 1] = value >>> 16;
    bytes[at + 2] = value >>> 8;
    bytes[at + 3] = value;
    this.#position = at + 4;
  }

  #ensure(byteLength: number): void {
    if (this.#position + byteLength > this.#bytes.length) this.#grow(byteLength);
  }

  #grow(byteLength: number): void {
    const used = this.length;
    const needed = used + byteLength;
    // A large frame gets extra capacity for the fields that follow.
    const grown =
      needed <= SLAB_BYTES / 2
        ? Buffer.allocUnsafeSlow(SLAB_BYTES)
        : (this.#spareOf(needed) ?? Buffer.allocUnsafeSlow(Math.max(used * 2, needed + SLAB_BYTES)));
    grown.set(this.#bytes.subarray(this.#start, this.#position));
    this.#bytes = grown;
    this.#start = 0;
    this.#position = used;
  }

  #spareOf(needed: number): Buffer | undefined {
    const index = this.#spares.findIndex(({ length }) => length >= needed);
    return index < 0 ? undefined : this.#spares.splice(index, 1)[0];
  }
}

/** After a failed write the bytes may still be in use, so they are not recycled. */
function releaseOnSuccess(shared: RefCountedBytes): (error?: Error | null) => void {
  return (error) => {
    if (!error) shared.release();
  };
}

interface Part {
  readonly bytes: Buffer;
  readonly shared: RefCountedBytes | undefined;
}

/** Interleaves the writer's own bytes with the shared chunks. */
function partsOf(own: Buffer, shared: readonly SharedChunk[]): Part[] {
  const parts: Part[] = [];
  let from = 0;
  for (const chunk of shared) {
    if (chunk.at > from) parts.push({ bytes: own.subarray(from, chunk.at), shared: undefined });
    parts.push({ bytes: chunk.shared.bytes, shared: chunk.shared });
    from = chunk.at;
  }
  if (from < own.length) parts.push({ bytes: own.subarray(from), shared: undefined });
  return parts;
}
