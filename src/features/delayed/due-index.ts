// A sorted set of messages in typed arrays, at 40 bytes per entry. Objects would take several times as much.

import { partitionPoint } from '../../../storage/base/binary-search.ts';
import type { MessageId } from './records.ts';

export interface Entry extends MessageId {
  /** Size and offset of the message's record in the delay topic. */
  readonly bytes: number;
  readonly offset: number;
  /** Tells owners apart when they take turns. Two with the same hash share one turn. */
  readonly ownerHash: number;
}

/** A row is the due time, the sequence, the instance and size in one number, the offset and the owner. */
const ROW = 5;
const BYTES_RANGE = 2 ** 29;
const CHUNK_ROWS = 256;
/** The first chunk starts at this size and doubles, because each owner with due messages has indexes of its own. */
const FIRST_ROWS = 1;

interface Chunk {
  rows: Float64Array;
  count: number;
}

export function compareIds(a: MessageId, b: MessageId): number {
  return a.dueMs - b.dueMs || a.sequence - b.sequence || a.instance - b.instance;
}

export class DueIndex {
  /** In order, and never empty. */
  readonly #chunks: Chunk[] = [];
  #size = 0;

  get size(): number {
    return this.#size;
  }

  get first(): Entry | undefined {
    return this.#chunks[0] && entryAt(this.#chunks[0], 0);
  }

  get(id: MessageId): Entry | undefined {
    const chunk = this.#chunks[this.#chunkIndex(id)];
    const row = chunk === undefined ? -1 : findRow(chunk, id);
    return row < 0 ? undefined : entryAt(chunk!, row);
  }

  /** Returns false if the ID is already present. */
  add(entry: Entry): boolean {
    if (this.#chunks.length === 0) this.#chunks.push(newChunk(FIRST_ROWS));
    const index = this.#chunkIndex(entry);
    const chunk = this.#chunks[index]!;
    const row = lowerBound(chunk, entry);
    if (row < chunk.count && compareRow(chunk, row, entry) === 0) return false;
    if (chunk.count < CHUNK_ROWS) insertRow(chunk, row, entry);
    else this.#insertIntoFull(index, row, entry);
    this.#size++;
    return true;
  }

  delete(id: MessageId): Entry | undefined {
    const index = this.#chunkIndex(id);
    const chunk = this.#chunks[index];
    const row = chunk === undefined ? -1 : findRow(chunk, id);
    if (chunk === undefined || row < 0) return undefined;
    const entry = entryAt(chunk, row);
    removeRow(chunk, row);
    this.#size--;
    if (chunk.count === 0) this.#chunks.splice(index, 1);
    else if (!this.#mergeWithNext(index)) this.#mergeWithNext(index - 1);
    return entry;
  }

  /** The entries after `after` that are due by `dueMs`, up to the limits. The first may exceed `bytesMax`. */
  range(after: MessageId | undefined, dueMs: number, countMax: number, bytesMax: number): Entry[] {
    const entries: Entry[] = [];
    let bytes = 0;
    const firstIndex = after === undefined ? 0 : this.#chunkIndex(after);
    for (let index = firstIndex; index < this.#chunks.length; index++) {
      const chunk = this.#chunks[index]!;
      const start = after !== undefined && index === firstIndex ? lowerBound(chunk, after) : 0;
      for (let row = start; row < chunk.count; row++) {
        if (after !== undefined && row === start && compareRow(chunk, row, after) === 0) continue;
        const entry = entryAt(chunk, row);
        bytes += entry.bytes;
        const isFull = entries.length === countMax || (bytes > bytesMax && entries.length > 0);
        if (isFull || entry.dueMs > dueMs) return entries;
        entries.push(entry);
      }
    }
    return entries;
  }

  /** Removes and returns the first entries, up to the limits. */
  take(countMax: number, bytesMax: number): Entry[] {
    const entries = this.range(undefined, Number.POSITIVE_INFINITY, countMax, bytesMax);
    for (const entry of entries) this.delete(entry);
    return entries;
  }

  /** The last chunk that starts at or before the ID, or else the first. */
  #chunkIndex(id: MessageId): number {
    return partitionPoint(
      this.#chunks.length - 1,
      (index) => compareRow(this.#chunks[index + 1]!, 0, id) <= 0,
    );
  }

  /** Each delay in use adds ascending entries at one place. Splitting alone would leave their chunks half empty. */
  #insertIntoFull(index: number, row: number, entry: Entry): void {
    const chunk = this.#chunks[index]!;
    const previous = this.#chunks[index - 1];
    if (previous !== undefined && previous.count < CHUNK_ROWS) {
      insertRow(previous, previous.count, entryAt(chunk, 0));
      removeRow(chunk, 0);
      insertRow(chunk, row - 1, entry);
      return;
    }
    const half = CHUNK_ROWS / 2;
    const upper = newChunk(CHUNK_ROWS);
    upper.rows.set(chunk.rows.subarray(half * ROW));
    [chunk.count, upper.count] = [half, half];
    this.#chunks.splice(index + 1, 0, upper);
    if (row <= half) insertRow(chunk, row, entry);
    else insertRow(upper, row - half, entry);
  }

  #mergeWithNext(index: number): boolean {
    const [chunk, next] = [this.#chunks[index], this.#chunks[index + 1]];
    if (chunk === undefined || next === undefined || chunk.count + next.count > CHUNK_ROWS / 2) return false;
    chunk.rows.set(next.rows.subarray(0, next.count * ROW), chunk.count * ROW);
    chunk.count += next.count;
    this.#chunks.splice(index + 1, 1);
    return true;
  }
}

function newChunk(rowCount: number): Chunk {
  return { rows: new Float64Array(rowCount * ROW), count: 0 };
}

function compareRow({ rows }: Chunk, row: number, id: MessageId): number {
  const at = row * ROW;
  return (
    rows[at]! - id.dueMs ||
    rows[at + 1]! - id.sequence ||
    Math.floor(rows[at + 2]! / BYTES_RANGE) - id.instance
  );
}

/** The first row at or after the ID. */
function lowerBound(chunk: Chunk, id: MessageId): number {
  return partitionPoint(chunk.count, (index) => compareRow(chunk, index, id) < 0);
}

function findRow(chunk: Chunk, id: MessageId): number {
  const row = lowerBound(chunk, id);
  return row < chunk.count && compareRow(chunk, row, id) === 0 ? row : -1;
}

function entryAt({ rows }: Chunk, row: number): Entry {
  const at = row * ROW;
  const instance = Math.floor(rows[at + 2]! / BYTES_RANGE);
  const bytes = rows[at + 2]! - instance * BYTES_RANGE;
  return {
    dueMs: rows[at]!,
    sequence: rows[at + 1]!,
    instance,
    bytes,
    offset: rows[at + 3]!,
    ownerHash: rows[at + 4]!,
  };
}

function insertRow(chunk: Chunk, row: number, entry: Entry): void {
  if (chunk.count * ROW === chunk.rows.length) {
    const grown = new Float64Array(2 * chunk.rows.length);
    grown.set(chunk.rows);
    chunk.rows = grown;
  }
  const { rows } = chunk;
  const at = row * ROW;
  rows.copyWithin(at + ROW, at, chunk.count++ * ROW);
  rows[at] = entry.dueMs;
  rows[at + 1] = entry.sequence;
  rows[at + 2] = entry.instance * BYTES_RANGE + entry.bytes;
  rows[at + 3] = entry.offset;
  rows[at + 4] = entry.ownerHash;
}

function removeRow(chunk: Chunk, row: number): void {
  chunk.rows.copyWithin(row * ROW, (row + 1) * ROW, chunk.count-- * ROW);
}
