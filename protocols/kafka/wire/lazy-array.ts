// A request array that is too large to keep decoded. It is validated once, and elements are decoded again on each
// access. Sequential iteration costs one extra decoding pass.

import type { WireReader } from './reader.ts';

/** The byte position of every STRIDE-th element is indexed. */
const STRIDE = 64;

/** Validates `count` elements with `read`, and returns an array proxy over them. */
export function lazyArray(
  reader: WireReader,
  count: number,
  read: (reader: WireReader) => unknown,
): readonly unknown[] {
  const positions = new Int32Array(Math.ceil(count / STRIDE));
  for (let index = 0; index < count; index++) {
    if (index % STRIDE === 0) positions[index / STRIDE] = reader.position;
    reader.validate(read);
  }
  const elements = new LazyElements(reader, positions, reader.position, read);
  return new Proxy([], {
    get(target, key) {
      if (key === 'length') return count;
      const index = parseIndex(key, count);
      return index < 0 ? Reflect.get(target, key) : elements.at(index);
    },
    has: (target, key) => parseIndex(key, count) >= 0 || Reflect.has(target, key),
  });
}

/** Returns -1 if `key` is not a valid index. */
function parseIndex(key: string | symbol, count: number): number {
  if (typeof key === 'symbol') return -1;
  const index = Number(key);
  return Number.isInteger(index) && index >= 0 && index < count && key !== '' ? index : -1;
}

class LazyElements {
  readonly #reader: WireReader;
  readonly #positions: Int32Array;
  readonly #end: number;
  readonly #read: (reader: WireReader) => unknown;
  /** Cursor for sequential access. */
  #nextIndex = 0;
  #nextPosition: number;

  constructor(reader: WireReader, positions: Int32Array, end: number, read: (reader: WireReader) => unknown) {
    // The original reader may be reset to another frame.
    this.#reader = reader.fork(positions[0] ?? end, end);
    this.#positions = positions;
    this.#end = end;
    this.#read = read;
    this.#nextPosition = positions[0] ?? end;
  }

  at(index: number): unknown {
    let currentIndex = Math.floor(index / STRIDE) * STRIDE;
    let position = this.#positions[currentIndex / STRIDE] ?? this.#end;
    if (this.#nextIndex <= index && this.#nextIndex >= currentIndex) {
      currentIndex = this.#nextIndex;
      position = this.#nextPosition;
    }
    for (; ; currentIndex++) {
      const reader = this.#reader.fork(position, this.#end);
      const element = this.#read(reader);
      position = reader.position;
      if (currentIndex < index) continue;
      this.#nextIndex = index + 1;
      this.#nextPosition = position;
      return element;
    }
  }
}
