// Writes Kafka's primitive types and size-prefixed frames into a growing buffer.
//
// Small frames share a slab. The bytes that `take` returns are never overwritten, but they pin the slab, so copy them
// for long-term use. A large frame gets its own buffer, which is recycled after the socket write to reduce garbage.
// Shared chunks, which are cached record batches, are not copied but interleaved with the buffer when it is written.

import type { BufferPool } from '../../../storage/base/buffer-pool.ts';
import { assertNotFreed, CHECKS_BUFFERS } from '../../../storage/base/free-buffer.ts';
import { unrepresentable, WireError } from './errors.ts';
import type { RefCountedBytes } from './ref-counted-bytes.ts';

/** A slab that outlives two young-generation collections stays until a full one, so it holds only a few frames. */
const SLAB_BYTES_MIN = 4 * 1024;
const SLAB_BYTES_MAX = 64 * 1024;
/** A frame that does not fit gets a slab for this many of its size. */
const FRAMES_PER_SLAB = 8;
/** Start a new slab when less than this remains. */
const FREE_BYTES_MIN = 256;
/** Below this size, copying is cheaper than an extra chunk in the socket write. */
const ZERO_COPY_BYTES_MIN = 16 * 1024;
const NO_BYTES = Buffer.alloc(0);
const HYPHEN = 0x2d;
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
  readonly position: number;
  readonly shared: RefCountedBytes;
}

export class WireWriter {
  /** Writing throws a WireError instead of growing the buffer beyond this `length`. */
  lengthMax = Number.POSITIVE_INFINITY;
  #bytes: Buffer = Buffer.allocUnsafeSlow(SLAB_BYTES_MIN);
  #start = 0;
  #position = 0;
  readonly #pool: BufferPool | undefined;
  #sharedChunks: SharedChunk[] = [];

  /** @param pool provides the buffers of large frames */
  constructor(pool?: BufferPool) {
    this.#pool = pool;
  }

  /** Bytes written since the last `take`, excluding shared chunks. */
  get length(): number {
    return this.#position - this.#start;
  }

  /** Returns the output and transfers its ownership to the caller. */
  take(): Buffer {
    const shared = this.#sharedChunks;
    if (shared.length === 0) return this.#takeBuffered();
    this.#sharedChunks = [];
    const bufferedBytes = this.#takeBuffered();
    const output = Buffer.concat(interleaveChunks(bufferedBytes, shared).map(({ bytes }) => bytes));
    for (const chunk of shared) chunk.shared.release();
    return output;
  }

  /** Sends the output in one write, without copying shared chunks. Calls `onWritten` after it, even if it has failed. */
  writeTo(stream: WireStream, onWritten?: () => void): void {
    const shared = this.#sharedChunks;
    const bufferedBytes = this.#takeBuffered();
    const recycle = shared.length === 0 ? this.recycleCallback(bufferedBytes) : undefined;
    if (shared.length === 0 && (recycle === undefined || onWritten === undefined)) {
      stream.write(bufferedBytes, recycle ?? onWritten);
      return;
    }
    if (CHECKS_BUFFERS) for (const chunk of shared) assertNotFreed(chunk.shared.bytes);
    this.#sharedChunks = [];
    stream.cork();
    for (const { bytes, shared: ref } of interleaveChunks(bufferedBytes, shared))
      stream.write(bytes, ref === undefined ? recycle : releaseOnSuccess(ref));
    if (onWritten !== undefined) stream.write(NO_BYTES, onWritten);
    stream.uncork();
  }

  #takeBuffered(): Buffer {
    const output = this.#bytes.subarray(this.#start, this.#position);
    // Do not use the remainder of a large buffer, which small frames would pin.
    if (this.#bytes.length > SLAB_BYTES_MAX || this.#bytes.length - this.#position < FREE_BYTES_MIN) {
      this.#bytes = Buffer.allocUnsafeSlow(SLAB_BYTES_MIN);
      this.#position = 0;
    }
    this.#start = this.#position;
    return output;
  }

  /** Returns a callback that recycles a large output buffer once it is no longer in use. */
  recycleCallback({ buffer }: Buffer): ((error?: Error | null) => void) | undefined {
    const pool = this.#pool;
    if (pool === undefined || buffer.byteLength <= SLAB_BYTES_MAX) return undefined;
    return (error) => {
      if (!error) pool.release(Buffer.from(buffer));
    };
  }

  /** Truncates the output to `length`. */
  rewind(length: number): void {
    this.#position = this.#start + length;
    while (this.#sharedChunks.length > 0 && this.#sharedChunks.at(-1)!.position > length)
      this.#sharedChunks.pop();
  }

  /** Starts a size-prefixed frame. Pass the result to `endFrame`. Frames do not nest. */
  startFrame(): number {
    const frameStart = this.length;
    this.int32(0);
    return frameStart;
  }

  endFrame(frameStart: number): void {
    let size = this.length - frameStart - 4;
    for (const { position, shared } of this.#sharedChunks)
      if (position > frameStart) size += shared.bytes.length;
    this.#bytes.writeInt32BE(size, this.#start + frameStart);
  }

  boolean(value: boolean): void {
    this.#ensureCapacity(1);
    this.#bytes[this.#position++] = value ? 1 : 0;
  }

  int8(value: number): void {
    if ((value << 24) >> 24 !== value) throw unrepresentable(`${value} is not an int8`);
    this.#ensureCapacity(1);
    this.#bytes[this.#position++] = value;
  }

  int16(value: number): void {
    if ((value << 16) >> 16 !== value) throw unrepresentable(`${value} is not an int16`);
    this.#ensureCapacity(2);
    const bytes = this.#bytes;
    bytes[this.#position++] = value >> 8;
    bytes[this.#position++] = value;
  }

  float64(value: number): void {
    this.#ensureCapacity(8);
    this.#position = this.#bytes.writeDoubleBE(value, this.#position);
  }

  int32(value: number): void {
    if ((value | 0) !== value) throw unrepresentable(`${value} is not an int32`);
    this.#ensureCapacity(4);
    this.#putInt32(value);
  }

  /** 2^63 stands for Long.MAX_VALUE (see the reader). */
  int64(value: number): void {
    if (!Number.isInteger(value) || value < -TWO_TO_63 || value > TWO_TO_63) {
      throw unrepresentable(`${value} is not an int64`);
    }
    this.#ensureCapacity(8);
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
    this.#ensureCapacity(5);
    const bytes = this.#bytes;
    let remainingBits = value;
    while (remainingBits > 0x7f) {
      bytes[this.#position++] = (remainingBits & 0x7f) | 0x80;
      remainingBits >>>= 7;
    }
    bytes[this.#position++] = remainingBits;
  }

  uuid(value: string): void {
    this.#ensureCapacity(16);
    let position = this.#position;
    let isValid = value.length === 36;
    for (let at = 0; isValid && at < 36; at += 2) {
      if (at === 8 || at === 13 || at === 18 || at === 23) isValid = value.charCodeAt(at++) === HYPHEN;
      const byte = (hexDigitAt(value, at) << 4) | hexDigitAt(value, at + 1);
      isValid &&= byte >= 0;
      this.#bytes[position++] = byte;
    }
    if (!isValid) throw unrepresentable(`${JSON.stringify(value)} is not a uuid`);
    this.#position = position;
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
    this.#ensureCapacity(value.length);
    this.#bytes.set(value, this.#position);
    this.#position += value.length;
  }

  /** Appends a chunk, without copying it if it is large. Takes over the caller's reference. */
  writeShared(shared: RefCountedBytes): void {
    if (shared.bytes.length >= ZERO_COPY_BYTES_MIN) {
      this.#sharedChunks.push({ position: this.length, shared });
      return;
    }
    this.raw(shared.bytes);
    shared.release();
  }

  /** Prefixes the output since `from` with its size as an unsigned varint. It must contain no shared chunks. */
  prefixSize(from: number): void {
    const size = this.length - from;
    let prefixBytes = 1;
    for (let remainingBits = size >>> 7; remainingBits > 0; remainingBits >>>= 7) prefixBytes++;
    this.#ensureCapacity(prefixBytes + 5);
    const position = this.#start + from;
    this.#bytes.copyWithin(position + prefixBytes, position, this.#position);
    this.#position = position;
    this.unsignedVarint(size);
    this.#position += size;
  }

  #text(value: string, compact: boolean): void {
    const characters = value.length;
    // UTF-8 takes at most 3 bytes per UTF-16 code unit, and the length prefix at most 5.
    this.#ensureCapacity(characters * 3 + 5);
    if (characters <= ASCII_LOOP_CHARACTERS) {
      const startPosition = this.#position;
      this.#textLength(characters, compact);
      const bytes = this.#bytes;
      let position = this.#position;
      let index = 0;
      for (; index < characters; index++) {
        const code = value.charCodeAt(index);
        if (code > 0x7f) break;
        bytes[position++] = code;
      }
      if (index === characters) {
        this.#position = position;
        return;
      }
      this.#position = startPosition;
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
    const position = this.#position;
    bytes[position] = value >>> 24;
    bytes[position + 1] = value >>> 16;
    bytes[position + 2] = value >>> 8;
    bytes[position + 3] = value;
    this.#position = position + 4;
  }

  #ensureCapacity(byteLength: number): void {
    if (this.#position + byteLength > this.#bytes.length) this.#grow(byteLength);
  }

  #grow(byteLength: number): void {
    const usedBytes = this.length;
    const requiredBytes = usedBytes + byteLength;
    if (requiredBytes > this.lengthMax)
      throw new WireError('too-large', 'the response exceeds the size limit');
    // A large frame gets extra capacity for the fields that follow.
    const newBuffer =
      requiredBytes <= SLAB_BYTES_MAX / 2
        ? Buffer.allocUnsafeSlow(
            Math.min(SLAB_BYTES_MAX, Math.max(SLAB_BYTES_MIN, FRAMES_PER_SLAB * requiredBytes)),
          )
        : this.#allocateLarge(Math.max(usedBytes * 2, requiredBytes + SLAB_BYTES_MAX));
    newBuffer.set(this.#bytes.subarray(this.#start, this.#position));
    // Unlike a slab, a large buffer holds no frame that has been taken.
    if (this.#bytes.length > SLAB_BYTES_MAX) this.#pool?.release(this.#bytes);
    this.#bytes = newBuffer;
    this.#start = 0;
    this.#position = usedBytes;
  }

  #allocateLarge(byteLength: number): Buffer {
    return this.#pool?.take(byteLength) ?? Buffer.allocUnsafeSlow(byteLength);
  }
}

/** Returns −1 for any other character. */
function hexDigitAt(text: string, at: number): number {
  const code = text.charCodeAt(at);
  if (code >= 0x30 && code <= 0x39) return code - 0x30;
  const lowerCase = code | 0x20;
  return lowerCase >= 0x61 && lowerCase <= 0x66 ? lowerCase - 0x61 + 10 : -1;
}

/** After a failed write the bytes may still be in use, so they are not recycled. */
function releaseOnSuccess(shared: RefCountedBytes): (error?: Error | null) => void {
  return (error) => {
    if (!error) shared.release();
  };
}

interface OutputChunk {
  readonly bytes: Buffer;
  readonly shared: RefCountedBytes | undefined;
}

/** Interleaves the writer's own bytes with the shared chunks. */
function interleaveChunks(bufferedBytes: Buffer, shared: readonly SharedChunk[]): OutputChunk[] {
  const parts: OutputChunk[] = [];
  let from = 0;
  for (const chunk of shared) {
    if (chunk.position > from)
      parts.push({ bytes: bufferedBytes.subarray(from, chunk.position), shared: undefined });
    parts.push({ bytes: chunk.shared.bytes, shared: chunk.shared });
    from = chunk.position;
  }
  if (from < bufferedBytes.length) parts.push({ bytes: bufferedBytes.subarray(from), shared: undefined });
  return parts;
}
