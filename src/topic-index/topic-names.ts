// The MQTT topics of an open span, numbered in order of appearance. They are packed into buffers, because a fleet with many
// sensors fills a span with names that each occur once. As strings, those would be garbage in V8's old generation.
import { randomInt } from 'node:crypto';
import { freeIfLarge } from './row-writer.ts';

/** Random, so that clients cannot choose names that collide. */
const SEED = randomInt(2 ** 31);
const NO_BYTES = Buffer.alloc(0);
const BYTES_MIN = 64;
const SLOTS_MIN = 8;

export class TopicNames {
  size = 0;
  #bytes = NO_BYTES;
  /** The name with the ID `n` is `#bytes[#bounds[n], #bounds[n + 1])`. */
  #bounds = new Int32Array(SLOTS_MIN / 2 + 1);
  /** A hash table with linear probing, at most half full. A slot holds an ID plus 1, or 0. */
  #slots = new Int32Array(SLOTS_MIN);
  /** The names that searches have read, which they usually read again. */
  readonly #texts: string[] = [];

  /** Returns −1 for an unknown name. */
  find(text: string): number {
    const bytes = Buffer.from(text, 'latin1');
    return this.#slots[this.#slotOf(bytes, 0, bytes.length)]! - 1;
  }

  /** Adds the name if it is new. */
  idOf(bytes: Uint8Array, start: number, end: number): number {
    const slot = this.#slotOf(bytes, start, end);
    if (this.#slots[slot] !== 0) return this.#slots[slot]! - 1;
    let to = this.#bounds[this.size]!;
    if (to + end - start > this.#bytes.length) {
      const previous = this.#bytes;
      this.#bytes = Buffer.allocUnsafeSlow(Math.max(BYTES_MIN, 2 * to, to + end - start));
      this.#bytes.set(previous);
      freeIfLarge(previous);
    }
    const names = this.#bytes;
    for (let at = start; at < end; at++) names[to++] = bytes[at]!;
    this.#slots[slot] = ++this.size;
    this.#bounds[this.size] = to;
    if (2 * this.size === this.#slots.length) this.#growTable();
    return this.size - 1;
  }

  /** No method may be called afterwards. */
  free(): void {
    for (const buffer of [this.#bytes, this.#bounds, this.#slots]) freeIfLarge(buffer);
  }

  equals(id: number, bytes: Uint8Array, start: number, end: number): boolean {
    const own = this.#bounds[id]!;
    if (this.#bounds[id + 1]! - own !== end - start) return false;
    const names = this.#bytes;
    // Compare backwards, because topic names tend to share prefixes.
    for (let at = end - start - 1; at >= 0; at--) if (names[own + at] !== bytes[start + at]) return false;
    return true;
  }

  /** The name in Latin-1 form, as a new string. */
  decode(id: number): string {
    return this.#bytes.toString('latin1', this.#bounds[id], this.#bounds[id + 1]);
  }

  /** The same as {@link decode}, but keeps the string. */
  textOf(id: number): string {
    while (this.#texts.length <= id) this.#texts.push('');
    this.#texts[id] ||= this.decode(id);
    return this.#texts[id];
  }

  /** Yields the IDs in the order of their names. This three-way radix quicksort sorts only as far as it has yielded. */
  *sortedIds(): Generator<number> {
    const ids = new Int32Array(this.size).map((_, id) => id);
    /** The start, end and depth of ranges of `ids` whose names are equal before that depth. The last has the lowest names. */
    const ranges = [0, ids.length, 0];
    while (ranges.length > 0) {
      const depth = ranges.pop()!;
      const to = ranges.pop()!;
      const from = ranges.pop()!;
      if (to - from === 1) yield ids[from]!;
      else if (to - from > 1) this.#partition(ids, from, to, depth, ranges);
    }
    freeIfLarge(ids);
  }

  /** Orders a range by the byte at `depth` into lower, equal and higher names, and pushes those ranges. */
  #partition(ids: Int32Array, from: number, to: number, depth: number, ranges: number[]): void {
    const pivot = this.#byteAt(ids[(from + to) >> 1]!, depth);
    let lowerEnd = from;
    let higherStart = to;
    for (let at = from; at < higherStart;) {
      const id = ids[at]!;
      const byte = this.#byteAt(id, depth);
      if (byte < pivot) {
        ids[at++] = ids[lowerEnd]!;
        ids[lowerEnd++] = id;
      } else if (byte > pivot) {
        ids[at] = ids[--higherStart]!;
        ids[higherStart] = id;
      } else at++;
    }
    if (higherStart < to) ranges.push(higherStart, to, depth);
    // Names are distinct, so at most one of them ends at this depth.
    ranges.push(lowerEnd, higherStart, depth + 1);
    if (from < lowerEnd) ranges.push(from, lowerEnd, depth);
  }

  /** −1 beyond the end of the name. */
  #byteAt(id: number, depth: number): number {
    const at = this.#bounds[id]! + depth;
    return at < this.#bounds[id + 1]! ? this.#bytes[at]! : -1;
  }

  /** The slot that holds the name, or else the free slot for it. */
  #slotOf(bytes: Uint8Array, start: number, end: number): number {
    let hash = SEED;
    for (let at = start; at < end; at++) hash = Math.imul(hash ^ bytes[at]!, 0x01000193);
    hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
    const slots = this.#slots;
    const mask = slots.length - 1;
    let slot = (hash ^ (hash >>> 13)) & mask;
    while (slots[slot] !== 0 && !this.equals(slots[slot]! - 1, bytes, start, end)) slot = (slot + 1) & mask;
    return slot;
  }

  #growTable(): void {
    const bounds = new Int32Array(2 * this.size + 1);
    bounds.set(this.#bounds);
    freeIfLarge(this.#bounds);
    freeIfLarge(this.#slots);
    this.#bounds = bounds;
    this.#slots = new Int32Array(4 * this.size);
    for (let id = 0; id < this.size; id++)
      this.#slots[this.#slotOf(this.#bytes, bounds[id]!, bounds[id + 1]!)] = id + 1;
  }
}
