// A table of buckets, with one row per series and bucket. Rows can be merged in any order, because the first and last
// readings carry their timestamps, arrival stamps and offsets.

/** Positions within a row. */
export const COLUMN = 0;
export const START_MS = 1;
export const COUNT = 2;
export const MIN = 3;
export const MAX = 4;
export const SUM = 5;
export const FIRST = 6;
export const FIRST_MS = 7;
export const FIRST_STAMP = 8;
export const FIRST_OFFSET = 9;
export const LAST = 10;
export const LAST_MS = 11;
export const LAST_STAMP = 12;
export const LAST_OFFSET = 13;
export const RESETS = 14;
export const ROW_LENGTH = 15;

/** Estimated memory of a column, apart from its names. */
const COLUMN_BYTES = 96;

/** The rows of `other` count a field's values that were not numbers. states.ts describes the last five. */
export type ColumnKind = 'number' | 'other' | 'current' | 'dated' | 'null' | 'gap' | 'lifecycle';

/** Identifies a series. */
export interface Column {
  readonly topic: string;
  readonly field: string;
  readonly kind: ColumnKind;
  /** The topic of the messages, if it differs. The values of a Sparkplug birth belong to the series of the data topic. */
  readonly source?: string | undefined;
}

/** Orders readings. The stamp is 0 except in Sparkplug, whose series span several partitions. */
export interface Position {
  readonly timestampMs: number;
  readonly stamp: number;
  readonly offset: number;
}

/** The immutable form of a table, for other threads and the cache. */
export interface PackedBuckets {
  readonly columns: readonly Column[];
  readonly rows: Float64Array<ArrayBuffer>;
}

export interface OpenColumn extends Column {
  readonly index: number;
  /** The position of each row in {@link BucketTable.rows}, by the start of its bucket. */
  readonly positions: Map<number, number>;
}

export class BucketTable {
  readonly columns: OpenColumn[] = [];
  rows = new Float64Array(16 * ROW_LENGTH);
  rowCount = 0;
  #columnBytes = 0;
  /** By kind, field and topic. */
  readonly #byKind = new Map<ColumnKind, Map<string, Map<string, OpenColumn>>>();
  readonly #reading = new Float64Array(ROW_LENGTH);

  /** The estimated size of the packed table. */
  get byteLength(): number {
    return this.#columnBytes + this.rowCount * ROW_LENGTH * Float64Array.BYTES_PER_ELEMENT;
  }

  findColumn(topic: string, field: string, kind: ColumnKind, source?: string): OpenColumn | undefined {
    return this.#byKind.get(kind)?.get(field)?.get(keyOf(topic, source));
  }

  openColumn(topic: string, field: string, kind: ColumnKind, source?: string): OpenColumn {
    const known = this.findColumn(topic, field, kind, source);
    if (known !== undefined) return known;
    const column = { topic, field, kind, source, index: this.columns.length, positions: new Map() };
    this.#byKind
      .getOrInsertComputed(kind, () => new Map())
      .getOrInsertComputed(field, () => new Map())
      .set(keyOf(topic, source), column);
    this.columns.push(column);
    this.#columnBytes += COLUMN_BYTES + 2 * (topic.length + field.length + (source?.length ?? 0));
    return column;
  }

  addReading(
    column: OpenColumn,
    reading: number,
    startMs: number,
    { timestampMs, stamp, offset }: Position,
  ): void {
    const row = this.#reading;
    row[COUNT] = 1;
    row[MIN] = row[MAX] = row[SUM] = row[FIRST] = row[LAST] = reading;
    row[FIRST_MS] = row[LAST_MS] = timestampMs;
    row[FIRST_STAMP] = row[LAST_STAMP] = stamp;
    row[FIRST_OFFSET] = row[LAST_OFFSET] = offset;
    this.addRow(column, startMs, row, 0);
  }

  /** Merges the row at `from` in `source` into a bucket of the column. */
  addRow(column: OpenColumn, startMs: number, source: Float64Array, from: number): void {
    const at = column.positions.get(startMs);
    if (at === undefined) this.#append(column, startMs, source, from);
    else mergeRow(this.rows, at, source, from);
  }

  addAll({ columns, rows }: PackedBuckets): this {
    const opened = columns.map(({ topic, field, kind, source }) =>
      this.openColumn(topic, field, kind, source),
    );
    for (let at = 0; at < rows.length; at += ROW_LENGTH)
      this.addRow(opened[rows[at + COLUMN]!]!, rows[at + START_MS]!, rows, at);
    return this;
  }

  pack(): PackedBuckets {
    return {
      columns: this.columns.map(({ topic, field, kind, source }) => ({ topic, field, kind, source })),
      rows: this.rows.slice(0, this.rowCount * ROW_LENGTH),
    };
  }

  #append(column: OpenColumn, startMs: number, source: Float64Array, from: number): void {
    const at = this.rowCount++ * ROW_LENGTH;
    if (at === this.rows.length) {
      const grown = new Float64Array(2 * at);
      grown.set(this.rows);
      this.rows = grown;
    }
    const { rows } = this;
    rows[at + COLUMN] = column.index;
    rows[at + START_MS] = startMs;
    for (let index = COUNT; index < ROW_LENGTH; index++) rows[at + index] = source[from + index]!;
    column.positions.set(startMs, at);
  }
}

/** A topic cannot contain U+0000. */
function keyOf(topic: string, source: string | undefined): string {
  return source === undefined ? topic : `${source}\0`;
}

function mergeRow(rows: Float64Array, at: number, source: Float64Array, from: number): void {
  rows[at + RESETS]! += source[from + RESETS]! + resetBetween(rows, at, source, from);
  rows[at + COUNT]! += source[from + COUNT]!;
  rows[at + SUM]! += source[from + SUM]!;
  rows[at + MIN] = Math.min(rows[at + MIN]!, source[from + MIN]!);
  rows[at + MAX] = Math.max(rows[at + MAX]!, source[from + MAX]!);
  if (compareReadings(source, from + FIRST, rows, at + FIRST) < 0)
    copyReading(source, from + FIRST, rows, at + FIRST);
  if (compareReadings(source, from + LAST, rows, at + LAST) > 0)
    copyReading(source, from + LAST, rows, at + LAST);
}

/** The counter reset between the earlier and the later of two rows. NaN if they overlap in time. */
function resetBetween(rows: Float64Array, at: number, source: Float64Array, from: number): number {
  if (compareReadings(rows, at + LAST, source, from + FIRST) <= 0)
    return counterReset(rows[at + LAST]!, source[from + FIRST]!);
  if (compareReadings(source, from + LAST, rows, at + FIRST) <= 0)
    return counterReset(source[from + LAST]!, rows[at + FIRST]!);
  return Number.NaN;
}

/** The amount that a counter lost between consecutive readings. Any decrease is a restart from zero. */
export function counterReset(previous: number, next: number): number {
  return next < previous ? previous : 0;
}

/** Orders (value, timestamp, stamp, offset) tuples. The value decides only between equal offsets of different partitions. */
function compareReadings(left: Float64Array, leftAt: number, right: Float64Array, rightAt: number): number {
  return (
    left[leftAt + 1]! - right[rightAt + 1]! ||
    left[leftAt + 2]! - right[rightAt + 2]! ||
    left[leftAt + 3]! - right[rightAt + 3]! ||
    left[leftAt]! - right[rightAt]!
  );
}

function copyReading(source: Float64Array, from: number, target: Float64Array, at: number): void {
  target[at] = source[from]!;
  target[at + 1] = source[from + 1]!;
  target[at + 2] = source[from + 2]!;
  target[at + 3] = source[from + 3]!;
}
