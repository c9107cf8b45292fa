// A two-way set-associative cache with byte keys. It has a fixed size, and lookups allocate no string or slice.
import { RecentMisses } from '../../storage/base/recent-misses.ts';

interface ByteKeyed {
  readonly key: Uint8Array;
  /** Distinguishes entries with equal keys; 0 if unused. */
  readonly seed: number;
}

export class ByteKeyedCache<Entry extends ByteKeyed> {
  readonly #slots: (Entry | undefined)[];
  /** The hash of each slot's key, so that a miss reads no entry. Those are rarely in the CPU's cache. */
  readonly #hashes: Int32Array;
  readonly #mask: number;
  readonly #keyBytesMax: number;
  readonly #misses = new RecentMisses();

  /**
   * @param slots must be a power of two.
   * @param keyBytesMax longer keys are not cached, which bounds memory.
   */
  constructor(slots: number, keyBytesMax: number) {
    this.#slots = new Array<Entry | undefined>(slots).fill(undefined);
    this.#hashes = new Int32Array(slots);
    // Every key starts at the even slot of its pair. Otherwise two keys could keep moving a stale entry onto each other.
    this.#mask = slots - 2;
    this.#keyBytesMax = keyBytesMax;
  }

  get(bytes: Uint8Array, start: number, end: number, seed: number): Entry | undefined {
    const keyHash = hash(bytes, start, end, seed);
    const first = keyHash & this.#mask;
    for (let slot = first; slot < first + 2; slot++) {
      const entry = this.#hashes[slot] === keyHash ? this.#slots[slot] : undefined;
      if (entry !== undefined && entry.seed === seed && keyEquals(entry.key, bytes, start, end)) return entry;
    }
    return undefined;
  }

  /**
   * Call once after a miss. Returns whether the key is worth a {@link set}: it evicts nothing, or keeps missing.
   * @param mustRepeat an empty slot is not reason enough
   */
  admits(bytes: Uint8Array, start: number, end: number, seed: number, mustRepeat = false): boolean {
    if (end - start > this.#keyBytesMax) return false;
    const keyHash = hash(bytes, start, end, seed);
    const slot = keyHash & this.#mask;
    const hasRoom = this.#slots[slot] === undefined || this.#slots[slot ^ 1] === undefined;
    return (hasRoom && !mustRepeat) || this.#misses.isRepeated(keyHash);
  }

  set(entry: Entry): void {
    const { key, seed } = entry;
    if (key.length > this.#keyBytesMax) return;
    const keyHash = hash(key, 0, key.length, seed);
    const slot = keyHash & this.#mask;
    const first = this.#slots[slot];
    if (first !== undefined && !(first.seed === seed && keyEquals(first.key, key, 0, key.length))) {
      this.#slots[slot ^ 1] = first;
      this.#hashes[slot ^ 1] = this.#hashes[slot]!;
    }
    this.#slots[slot] = entry;
    this.#hashes[slot] = keyHash;
  }

  *values(): IterableIterator<Entry> {
    for (const entry of this.#slots) if (entry !== undefined) yield entry;
  }

  clear(): void {
    this.#slots.fill(undefined);
  }
}

/** FNV-1a, with the high bits folded into the low bits. */
function hash(bytes: Uint8Array, start: number, end: number, seed: number): number {
  let value = 0x811c9dc5 ^ seed;
  for (let at = start; at < end; at++) value = Math.imul(value ^ bytes[at]!, 0x01000193);
  return value ^ (value >>> 15);
}

export function keyEquals(key: Uint8Array, bytes: Uint8Array, start: number, end: number): boolean {
  const length = key.length;
  if (length !== end - start) return false;
  // Compare backwards, because topic names tend to share prefixes.
  for (let at = length - 1; at >= 0; at--) {
    if (key[at] !== bytes[start + at]) return false;
  }
  return true;
}
