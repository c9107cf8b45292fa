// Splits a byte stream into frames with a big-endian int32 length prefix. The caller pulls frames one at a time, which
// provides backpressure.
//
// A frame within one chunk is returned as a view. Other frames are reassembled in a buffer that grows with the bytes
// received, so a large length prefix alone cannot cause a large allocation. So are the frames of a lent chunk, and those
// of the backlog: the input that waits in a pooled buffer while the caller takes no frames.
import type { BufferPool } from '../../../storage/base/buffer-pool.ts';

export type FramingError = 'negative-length' | 'too-large';

const LENGTH_BYTES = 4;

/** Initial capacity of the reassembly buffer. */
const REASSEMBLY_BYTES_INITIAL = 64 * 1024;

/** The pool's smallest buffer would waste too much on a smaller frame. */
const POOLED_BYTES_MIN = 512;

const EMPTY = Buffer.alloc(0);

export class FrameReader {
  readonly #frameBytesMax: number;
  readonly #pool: BufferPool | undefined;
  /** Unread input starts at #position. */
  #chunk: Buffer = EMPTY;
  #position = 0;
  #isChunkLent = false;
  /** The pool's buffer that #chunk is a prefix of, if any. */
  #backlog: Buffer | undefined;
  /** Holds a length prefix that spans chunks. */
  readonly #prefixBuffer = Buffer.alloc(LENGTH_BYTES);
  #prefixBytesRead = 0;
  /** The frame being reassembled. */
  #reassemblyBuffer: Buffer = EMPTY;
  #reassembledBytes = 0;
  #frameLength = -1;
  #error: FramingError | undefined;
  #pooledBuffer: Buffer | undefined;

  /** @param frameBytesMax maximum frame size, excluding the length prefix */
  constructor(frameBytesMax: number, pool?: BufferPool) {
    this.#pool = pool;
    this.#frameBytesMax = frameBytesMax;
  }

  /** Set after an invalid length. No more frames are returned. */
  get error(): FramingError | undefined {
    return this.#error;
  }

  /** Declared length of the incomplete frame, or -1. */
  get pendingLength(): number {
    return this.#frameLength;
  }

  /** Bytes received but not yet returned in a frame. */
  get heldBytes(): number {
    return this.#chunk.length - this.#position + this.#reassembledBytes + this.#prefixBytesRead;
  }

  /** Memory allocated for `heldBytes`. */
  get capacityBytes(): number {
    return (this.#backlog?.length ?? this.#chunk.length - this.#position) + this.#reassemblyBuffer.length;
  }

  /** Hands over the pool's buffer that holds the last frame, if any. The caller may release it after the frame's last use. */
  takePooledBuffer(): Buffer | undefined {
    const buffer = this.#pooledBuffer;
    this.#pooledBuffer = undefined;
    return buffer;
  }

  /** Like {@link push}, for a chunk that is valid only until {@link returnLent}. */
  pushLent(chunk: Buffer): void {
    this.push(chunk);
    this.#isChunkLent = this.#chunk === chunk;
  }

  /** Copies the unread part of a lent chunk. */
  returnLent(): void {
    if (!this.#isChunkLent) return;
    this.#isChunkLent = false;
    if (this.#position < this.#chunk.length) this.#copyUnread(EMPTY);
    else this.#setChunk(EMPTY);
  }

  push(chunk: Buffer): void {
    const backlog = this.#backlog;
    const end = this.#chunk.length;
    if (this.#position === end) this.#setChunk(chunk);
    else if (backlog === undefined || end + chunk.length > backlog.length) this.#copyUnread(chunk);
    else this.#chunk = backlog.subarray(0, end + chunk.copy(backlog, end));
  }

  /**
   * The next frame without its length prefix, or undefined if it is incomplete or {@link error} is set.
   * @param bytesMax a stricter maximum size for this frame only
   */
  next(bytesMax = this.#frameBytesMax): Buffer | undefined {
    if (this.#error !== undefined) return undefined;
    if (this.#frameLength < 0 && !this.#readLength(Math.min(bytesMax, this.#frameBytesMax))) return undefined;
    const availableBytes = this.#chunk.length - this.#position;
    const isChunkReused = this.#isChunkLent || this.#backlog !== undefined;
    const isPooled = isChunkReused && this.#poolFor(this.#frameLength) !== undefined;
    if (this.#reassembledBytes === 0 && availableBytes >= this.#frameLength && !isPooled) {
      const view = this.#chunk.subarray(this.#position, this.#position + this.#frameLength);
      const frame = isChunkReused ? Buffer.from(view) : view;
      this.#position += this.#frameLength;
      this.#frameLength = -1;
      this.#dropConsumedChunk();
      return frame;
    }
    return this.#reassemble(Math.min(availableBytes, this.#frameLength - this.#reassembledBytes));
  }

  /** An idle connection must not keep its last chunk alive. */
  #dropConsumedChunk(): void {
    if (this.#position === this.#chunk.length) this.#setChunk(EMPTY);
  }

  #setChunk(chunk: Buffer, backlog?: Buffer): void {
    if (this.#backlog !== undefined) this.#pool?.release(this.#backlog);
    this.#backlog = backlog;
    this.#chunk = chunk;
    this.#position = 0;
  }

  /** Moves the unread input, followed by `more`, to a buffer of its own. */
  #copyUnread(more: Buffer): void {
    const unreadBytes = this.#chunk.length - this.#position;
    const bytes = unreadBytes + more.length;
    const backlog = this.#poolFor(bytes)?.take(bytes);
    const chunk = backlog?.subarray(0, bytes) ?? Buffer.allocUnsafe(bytes);
    this.#chunk.copy(chunk, 0, this.#position);
    more.copy(chunk, unreadBytes);
    this.#setChunk(chunk, backlog);
  }

  /** @returns true once the length of the next frame is known and accepted. */
  #readLength(bytesMax: number): boolean {
    let length: number;
    if (this.#prefixBytesRead === 0 && this.#chunk.length - this.#position >= LENGTH_BYTES) {
      length = this.#chunk.readInt32BE(this.#position);
      this.#position += LENGTH_BYTES;
    } else {
      while (this.#prefixBytesRead < LENGTH_BYTES && this.#position < this.#chunk.length) {
        this.#prefixBuffer[this.#prefixBytesRead++] = this.#chunk[this.#position++] as number;
      }
      this.#dropConsumedChunk();
      if (this.#prefixBytesRead < LENGTH_BYTES) return false;
      this.#prefixBytesRead = 0;
      length = this.#prefixBuffer.readInt32BE(0);
    }
    this.#frameLength = length;
    if (length < 0) this.#error = 'negative-length';
    else if (length > bytesMax) this.#error = 'too-large';
    return this.#error === undefined;
  }

  #poolFor(bytes: number): BufferPool | undefined {
    return bytes >= POOLED_BYTES_MIN ? this.#pool : undefined;
  }

  #allocate(requiredBytes: number): Buffer {
    // A free buffer for the whole frame saves the copies of growing, and takes no new memory.
    const whole =
      requiredBytes > REASSEMBLY_BYTES_INITIAL ? this.#pool?.takeFree(this.#frameLength) : undefined;
    const capacity = Math.min(this.#frameLength, Math.max(REASSEMBLY_BYTES_INITIAL, 2 * requiredBytes));
    return whole ?? this.#poolFor(capacity)?.take(capacity) ?? Buffer.allocUnsafeSlow(capacity);
  }

  #reassemble(bytes: number): Buffer | undefined {
    const requiredBytes = this.#reassembledBytes + bytes;
    if (requiredBytes > this.#reassemblyBuffer.length) {
      const newBuffer = this.#allocate(requiredBytes);
      if (this.#reassembledBytes > 0) {
        this.#reassemblyBuffer.copy(newBuffer, 0, 0, this.#reassembledBytes);
        this.#poolFor(this.#reassemblyBuffer.length)?.release(this.#reassemblyBuffer);
      }
      this.#reassemblyBuffer = newBuffer;
    }
    this.#chunk.copy(this.#reassemblyBuffer, this.#reassembledBytes, this.#position, this.#position + bytes);
    this.#position += bytes;
    this.#reassembledBytes = requiredBytes;
    this.#dropConsumedChunk();
    if (requiredBytes < this.#frameLength) return undefined;
    const frame = this.#reassemblyBuffer.subarray(0, requiredBytes);
    if (this.#poolFor(requiredBytes) !== undefined) this.#pooledBuffer = this.#reassemblyBuffer;
    this.#reassemblyBuffer = EMPTY;
    this.#reassembledBytes = 0;
    this.#frameLength = -1;
    return frame;
  }
}
