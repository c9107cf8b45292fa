// A table with one row for each MQTT topic of each source partition: the position of its newest record. Rows and names
// are packed into two buffers, which the garbage collector does not trace. A hash index finds a record's row, and a
// sorted index serves searches.

import { partitionPoint } from '../../../../storage/base/binary-search.ts';
import { freeBuffer } from '../../../../storage/base/free-buffer.ts';
import { compareNames } from './name-order.ts';

/** A row is three doubles followed by six 32-bit integers. Row 0 stands for none. */
const ROW_DOUBLES = 6;
const ROW_INTEGERS = 12;
const OFFSET = 0;
const TIMESTAMP = 1;
const STAMP = 2;
const VALUE_BYTES = 6;
/** 0 in a free row. */
const SOURCE = 7;
const NAME_START = 8;
const NAME_END = 9;
const HASH = 10;
/** The next row of the hash bucket, or of the free list. */
const NEXT = 11;

const GROWTH = 1.25;
const INITIAL_ROWS = 64;
const CHUNK_ROWS_MAX = 512;

/** The memory of a row, including its part of both indexes and of the spare capacity. */
export function rowBytes(nameBytes: number): number {
  return 82 + Math.ceil(nameBytes * GROWTH);
}

export class PositionTable {
  size = 0;
  /** The sum of {@link rowBytes}. */
  bytes = 0;
  /** Every row is below this number. */
  rowEnd = 1;
  /** Replaced when a row is added. */
  names = Buffer.alloc(0);
  readonly #seed: number;
  #doubles = new Float64Array(INITIAL_ROWS * ROW_DOUBLES);
  #integers = new Int32Array(this.#doubles.buffer);
  #buckets = new Int32Array(INITIAL_ROWS);
  #freeRow = 0;
  #namesEnd = 0;
  /** Whether {@link nameOf} has returned a view of `names`, which only the garbage collector may then free. */
  #hasViews = false;
  #liveNameBytes = 0;
  /** All rows by name and source, in non-empty chunks. */
  readonly #chunks: number[][] = [];

  /** @param seed random, so that clients cannot choose names that collide */
  constructor(seed: number) {
    this.#seed = seed;
  }

  offsetOf(row: number): number {
    return this.#doubles[row * ROW_DOUBLES + OFFSET]!;
  }

  timestampOf(row: number): number {
    return this.#doubles[row * ROW_DOUBLES + TIMESTAMP]!;
  }

  /** The arrival stamp, or 0. */
  stampOf(row: number): number {
    return this.#doubles[row * ROW_DOUBLES + STAMP]!;
  }

  /** −1 for a tombstone. */
  valueBytesOf(row: number): number {
    return this.#integers[row * ROW_INTEGERS + VALUE_BYTES]!;
  }

  /** 0 if the row is free. */
  sourceOf(row: number): number {
    return this.#integers[row * ROW_INTEGERS + SOURCE]!;
  }

  nameStartOf(row: number): number {
    return this.#integers[row * ROW_INTEGERS + NAME_START]!;
  }

  nameEndOf(row: number): number {
    return this.#integers[row * ROW_INTEGERS + NAME_END]!;
  }

  /** A view that stays valid, because names are never overwritten. */
  nameOf(row: number): Buffer {
    this.#hasViews = true;
    return this.names.subarray(this.nameStartOf(row), this.nameEndOf(row));
  }

  compare(row: number, name: Uint8Array, start = 0, end = name.length): number {
    return compareNames(this.names, this.nameStartOf(row), this.nameEndOf(row), name, start, end);
  }

  set(row: number, offset: number, timestampMs: number, valueBytes: number, stamp: number): void {
    this.#doubles[row * ROW_DOUBLES + STAMP] = stamp;
    this.#doubles[row * ROW_DOUBLES + OFFSET] = offset;
    this.#doubles[row * ROW_DOUBLES + TIMESTAMP] = timestampMs;
    this.#integers[row * ROW_INTEGERS + VALUE_BYTES] = valueBytes;
  }

  /** Returns 0 if there is no such row. */
  find(source: number, name: Uint8Array, start: number, end: number): number {
    const hash = this.#hash(source, name, start, end);
    const integers = this.#integers;
    let row = this.#buckets[hash & (this.#buckets.length - 1)]!;
    for (; row !== 0; row = integers[row * ROW_INTEGERS + NEXT]!) {
      if (integers[row * ROW_INTEGERS + HASH] !== hash || this.sourceOf(row) !== source) continue;
      if (this.compare(row, name, start, end) === 0) break;
    }
    return row;
  }

  /** Adds a row that {@link find} does not find. The caller then calls {@link set}. */
  add(source: number, name: Uint8Array, start: number, end: number): number {
    if (this.#namesEnd + end - start > this.names.length) this.#repackNames(end - start);
    if (this.size === this.#buckets.length) this.#rehash();
    const row = this.#allocateRow();
    const at = row * ROW_INTEGERS;
    this.#integers[at + SOURCE] = source;
    this.#integers[at + HASH] = this.#hash(source, name, start, end);
    this.#storeName(row, name, start, end);
    this.#link(row);
    this.#insertSorted(row);
    this.#count(row, 1);
    return row;
  }

  remove(row: number): void {
    const [chunkIndex, index] = this.#locate(row);
    const chunk = this.#chunks[chunkIndex]!;
    chunk.splice(index, 1);
    if (chunk.length === 0) this.#chunks.splice(chunkIndex, 1);
    this.#unlink(row);
    this.#count(row, -1);
    this.#integers[row * ROW_INTEGERS + SOURCE] = 0;
    this.#integers[row * ROW_INTEGERS + NEXT] = this.#freeRow;
    this.#freeRow = row;
  }

  /** Yields the rows of each name from `first` on, in order and in a reused array. The table must not change meanwhile. */
  *groups(first: Uint8Array): Generator<readonly number[]> {
    const group: number[] = [];
    let [chunkIndex, index] = this.#lowerBound(first, 0, first.length, 0);
    for (; chunkIndex < this.#chunks.length; chunkIndex++, index = 0) {
      for (const chunk = this.#chunks[chunkIndex]!; index < chunk.length; index++) {
        const row = chunk[index]!;
        if (
          group.length > 0 &&
          this.compare(group[0]!, this.names, this.nameStartOf(row), this.nameEndOf(row))
        ) {
          yield group;
          group.length = 0;
        }
        group.push(row);
      }
    }
    if (group.length > 0) yield group;
  }

  #count(row: number, sign: 1 | -1): void {
    const nameBytes = this.nameEndOf(row) - this.nameStartOf(row);
    this.size += sign;
    this.bytes += sign * rowBytes(nameBytes);
    this.#liveNameBytes += sign * nameBytes;
  }

  /** FNV-1a with a final mix. */
  #hash(source: number, name: Uint8Array, start: number, end: number): number {
    let hash = this.#seed ^ Math.imul(source, 0x9e3779b1);
    for (let at = start; at < end; at++) hash = Math.imul(hash ^ name[at]!, 0x01000193);
    hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
    return hash ^ (hash >>> 13);
  }

  #allocateRow(): number {
    const row = this.#freeRow;
    if (row !== 0) {
      this.#freeRow = this.#integers[row * ROW_INTEGERS + NEXT]!;
      return row;
    }
    if (this.rowEnd * ROW_DOUBLES === this.#doubles.length) {
      const integers = this.#integers;
      this.#doubles = new Float64Array(Math.ceil(this.rowEnd * GROWTH) * ROW_DOUBLES);
      this.#integers = new Int32Array(this.#doubles.buffer);
      this.#integers.set(integers);
      freeBuffer(integers);
    }
    return this.rowEnd++;
  }

  #storeName(row: number, name: Uint8Array, start: number, end: number): void {
    const { names } = this;
    let to = this.#namesEnd;
    this.#integers[row * ROW_INTEGERS + NAME_START] = to;
    for (let at = start; at < end; at++) names[to++] = name[at]!;
    this.#integers[row * ROW_INTEGERS + NAME_END] = to;
    this.#namesEnd = to;
  }

  /** Moves the names to a new buffer, without those of removed rows. */
  #repackNames(addedBytes: number): void {
    const previous = this.names;
    this.names = Buffer.allocUnsafeSlow(Math.ceil((this.#liveNameBytes + addedBytes) * GROWTH) + 1024);
    if (this.#liveNameBytes === this.#namesEnd) {
      previous.copy(this.names, 0, 0, this.#namesEnd);
    } else {
      this.#namesEnd = 0;
      for (let row = 1; row < this.rowEnd; row++)
        if (this.sourceOf(row) !== 0)
          this.#storeName(row, previous, this.nameStartOf(row), this.nameEndOf(row));
    }
    if (!this.#hasViews) freeBuffer(previous);
    this.#hasViews = false;
  }

  #rehash(): void {
    const previous = this.#buckets;
    this.#buckets = new Int32Array(previous.length * 2);
    freeBuffer(previous);
    for (let row = 1; row < this.rowEnd; row++) if (this.sourceOf(row) !== 0) this.#link(row);
  }

  #bucketOf(row: number): number {
    return this.#integers[row * ROW_INTEGERS + HASH]! & (this.#buckets.length - 1);
  }

  #link(row: number): void {
    const bucket = this.#bucketOf(row);
    this.#integers[row * ROW_INTEGERS + NEXT] = this.#buckets[bucket]!;
    this.#buckets[bucket] = row;
  }

  #unlink(row: number): void {
    const integers = this.#integers;
    const bucket = this.#bucketOf(row);
    const next = integers[row * ROW_INTEGERS + NEXT]!;
    let previous = this.#buckets[bucket]!;
    if (previous === row) {
      this.#buckets[bucket] = next;
      return;
    }
    while (integers[previous * ROW_INTEGERS + NEXT] !== row)
      previous = integers[previous * ROW_INTEGERS + NEXT]!;
    integers[previous * ROW_INTEGERS + NEXT] = next;
  }

  #insertSorted(row: number): void {
    const [chunkIndex, index] = this.#locate(row);
    const chunk = this.#chunks[chunkIndex];
    if (chunk === undefined) {
      this.#chunks.push([row]);
      return;
    }
    chunk.splice(index, 0, row);
    if (chunk.length <= CHUNK_ROWS_MAX) return;
    this.#chunks.splice(chunkIndex, 1, chunk.slice(0, CHUNK_ROWS_MAX / 2), chunk.slice(CHUNK_ROWS_MAX / 2));
  }

  #locate(row: number): [chunkIndex: number, index: number] {
    return this.#lowerBound(this.names, this.nameStartOf(row), this.nameEndOf(row), this.sourceOf(row));
  }

  /** The place of the first row that does not precede the key. Beyond all rows, it is the end of the last chunk. */
  #lowerBound(
    name: Uint8Array,
    start: number,
    end: number,
    source: number,
  ): [chunkIndex: number, index: number] {
    const chunks = this.#chunks;
    const precedes = (row: number) =>
      (this.compare(row, name, start, end) || this.sourceOf(row) - source) < 0;
    const chunkIndex = partitionPoint(chunks.length - 1, (index) => precedes(chunks[index]!.at(-1)!));
    const chunk = chunks[chunkIndex] ?? [];
    return [chunkIndex, partitionPoint(chunk.length, (index) => precedes(chunk[index]!))];
  }
}
