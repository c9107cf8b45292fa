// A connection's unparsed input. It grows with the bytes received, never with a declared packet length.
import { findFrame } from './framing.ts';

const bounds = { bodyStart: 0, bodyEnd: 0 };

export class InputBuffer {
  /**
   * Unread input is `bytes[start, end)`; the reader advances `start`. These bytes are never overwritten: appending
   * creates a new view, which may share their memory.
   */
  bytes: Buffer = EMPTY;
  start = 0;
  end = 0;
  /** The allocation that `bytes` is a prefix of; undefined if there is no spare capacity to append to. */
  #backing: Buffer | undefined;

  get length(): number {
    return this.end - this.start;
  }

  /** The declared size of the first unread packet, or 0 if its header is incomplete or invalid. */
  get packetBytes(): number {
    findFrame(this.bytes, this.start, this.end, Number.POSITIVE_INFINITY, bounds);
    return Math.max(0, bounds.bodyEnd - this.start);
  }

  /** The memory that the unread input keeps alive. */
  get heldBytes(): number {
    // A chunk can be a view of a slab that many connections share. Its last user keeps all of it alive.
    return this.bytes === EMPTY ? 0 : this.bytes.buffer.byteLength;
  }

  /** Appends a chunk, without copying if nothing is unread. */
  push(chunk: Buffer): void {
    const unreadBytes = this.end - this.start;
    if (unreadBytes === 0) {
      this.bytes = chunk;
      this.start = 0;
      this.end = chunk.length;
      this.#backing = undefined;
      return;
    }
    const backing = this.#ensureCapacity(chunk.length);
    chunk.copy(backing, this.end);
    this.end += chunk.length;
    this.bytes = backing.subarray(0, this.end);
  }

  /** Grows by doubling, to amortise copying: first up to the end of the first packet, and then behind it. */
  #ensureCapacity(length: number): Buffer {
    if (this.#backing !== undefined && this.end + length <= this.#backing.length) return this.#backing;
    const neededBytes = this.length + length;
    const { packetBytes } = this;
    const grown = this.allocate(
      neededBytes <= packetBytes ? Math.min(2 * neededBytes, packetBytes) : 2 * neededBytes - packetBytes,
    );
    this.bytes.copy(grown, 0, this.start, this.end);
    this.end -= this.start;
    this.start = 0;
    this.#backing = grown;
    return grown;
  }

  protected allocate(bytes: number): Buffer {
    return Buffer.allocUnsafeSlow(bytes);
  }

  /** Releases consumed memory, so that an idle connection holds little more than its unread bytes. */
  release(): void {
    const unreadBytes = this.end - this.start;
    if (unreadBytes === 0) {
      this.bytes = EMPTY;
    } else if (unreadBytes < this.heldBytes / 2) {
      const copy = this.allocate(unreadBytes);
      this.bytes.copy(copy, 0, this.start, this.end);
      this.bytes = copy;
    } else {
      return;
    }
    this.#backing = undefined;
    this.start = 0;
    this.end = unreadBytes;
  }
}

const EMPTY = Buffer.alloc(0);
