// Maps each key to its latest offset. A fixed-size open-addressing table bounds the memory of compaction. It stores key
// hashes rather than keys; see key-hash.ts for the collision probability.
//
//   slot   hash 16 bytes | offset + 1, high u32, low u32; an all-zero slot is free
import { freeBuffer } from '../base/free-buffer.ts';
import { KeyHash } from './key-hash.ts';

const HASH_WORDS = 4;
const SLOT_WORDS = HASH_WORDS + 2;
export const SLOT_BYTES = 4 * SLOT_WORDS;
/** At this load factor, linear probing visits about two slots for a hit and eight for a miss. */
const LOAD_FACTOR_MAX = 0.75;
const SLOTS_MIN = 16;

export class KeyOffsetMap {
  readonly #slotCount: number;
  readonly #words: Int32Array;
  readonly #hash: KeyHash;
  readonly #entriesMax: number;
  #entryCount = 0;

  /** Sizes the table for `entriesExpected`, up to `bytesMax`. `secret` is the 16-byte hash key. */
  constructor(bytesMax: number, entriesExpected: number, secret: Uint8Array) {
    const requiredSlots = Math.ceil((entriesExpected + 1) / LOAD_FACTOR_MAX);
    this.#slotCount = Math.max(SLOTS_MIN, Math.min(Math.floor(bytesMax / SLOT_BYTES), requiredSlots));
    this.#entriesMax = Math.floor(this.#slotCount * LOAD_FACTOR_MAX);
    this.#words = new Int32Array(this.#slotCount * SLOT_WORDS);
    this.#hash = new KeyHash(secret);
  }

  get size(): number {
    return this.#entryCount;
  }

  get isFull(): boolean {
    return this.#entryCount >= this.#entriesMax;
  }

  /** Keeps the highest offset for the key. Returns false if the key is new and the map is full. */
  put(view: DataView, keyStart: number, keyEnd: number, offset: number): boolean {
    const at = this.#find(view, keyStart, keyEnd);
    const words = this.#words;
    const storedOffset = this.#offsetAt(at);
    if (storedOffset < 0) {
      if (this.isFull) return false;
      this.#entryCount++;
      words[at] = this.#hash.a;
      words[at + 1] = this.#hash.b;
      words[at + 2] = this.#hash.c;
      words[at + 3] = this.#hash.d;
    }
    if (offset > storedOffset) {
      words[at + HASH_WORDS] = Math.floor((offset + 1) / 4294967296);
      words[at + HASH_WORDS + 1] = (offset + 1) | 0;
    }
    return true;
  }

  /** Returns -1 for an unknown key. */
  latestOffset(view: DataView, keyStart: number, keyEnd: number): number {
    return this.#offsetAt(this.#find(view, keyStart, keyEnd));
  }

  clear(): void {
    this.#words.fill(0);
    this.#entryCount = 0;
  }

  /** Returns the memory without waiting for a full garbage collection. The map must not be used afterwards. */
  free(): void {
    freeBuffer(new Uint8Array(this.#words.buffer));
  }

  /** Returns the key's slot or the next free one. LOAD_FACTOR_MAX guarantees a free slot. */
  #find(view: DataView, keyStart: number, keyEnd: number): number {
    const hash = this.#hash;
    hash.compute(view, keyStart, keyEnd);
    const { a, b, c, d } = hash;
    const words = this.#words;
    const end = words.length;
    let at = ((a >>> 0) % this.#slotCount) * SLOT_WORDS;
    for (;;) {
      if (words[at] === a && words[at + 1] === b && words[at + 2] === c && words[at + 3] === d) return at;
      if (words[at + HASH_WORDS] === 0 && words[at + HASH_WORDS + 1] === 0) return at;
      at += SLOT_WORDS;
      if (at === end) at = 0;
    }
  }

  #offsetAt(at: number): number {
    const words = this.#words;
    return words[at + HASH_WORDS]! * 4294967296 + (words[at + HASH_WORDS + 1]! >>> 0) - 1;
  }
}
