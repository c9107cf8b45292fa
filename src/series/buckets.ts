// A table of buckets, with one row per series and bucket. Rows can be merged in any order, because the first and last
// readings carry their timestamps and offsets.

/** Positions within a row. */
export const COLUMN = 0;
export const START_MS = 1;
export const COUNT = 2;
export const MIN = 3;
export const MAX = 4;
export const SUM = 5;
export const FIRST = 6;
export const FIRST_MS = 7;
const FIRST_OFFSET = 8;
export const LAST = 9;
export const LAST_MS = 10;
const LAST_OFFSET = 11;
export const RESETS = 12;
export const ROW_LENGTH = 13;

/** Estimated memory of a column, apart from its names. */
const COLUMN_BYTES = 96;

/** Identifies a series. */
export interface Column {
  readonly topic: string;
  readonly field: string;
  /** False for the rows that count a field's values that were not numbers. */
  readonly isNumber: boolean;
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
  readonly #numbers = new Map<string, Map<string, OpenColumn>>();
  readonly #others = new Map<string, Map<string, OpenColumn>>();
  readonly #reading = new Float64Array(ROW_LENGTH);

  /** The estimated size of the packed table. */
  get byteLength(): number {
    return this.#columnBytes + this.rowCount * ROW_LENGTH * Float64Array.BYTES_PER_ELEMENT;
  }

  findColumn(topic: string, field: string, isNumber: boolean): OpenColumn | undefined {
    return (isNumber ? this.#numbers : this.#others).get(field)?.get(topic);
  }

  openColumn(topic: string, field: string, isNumber: boolean): OpenColumn {
    const known = this.findColumn(topic, field, isNumber);
    if (known !== undefined) return known;
    const column = { topic, field, isNumber, index: this.columns.length, positions: new Map() };
    const byField = isNumber ? this.#numbers : this.#others;
    byField.set(field, (byField.get(field) ?? new Map()).set(topic, column));
    this.columns.push(column);
    this.#columnBytes += COLUMN_BYTES + 2 * (topic.length + field.length);
    return column;
  }

  /** @param reading undefined counts a value that was not a number */
  addReading(
    topic: string,
    field: string,
    reading: number | undefined,
    startMs: number,
    { timestampMs, offset }: { readonly timestampMs: number; readonly offset: number },
  ): void {
    const row = this.#reading;
    row[COUNT] = 1;
    row[MIN] = row[MAX] = row[SUM] = row[FIRST] = row[LAST] = reading ?? 0;
    row[FIRST_MS] = row[LAST_MS] = timestampMs;
    row[FIRST_OFFSET] = row[LAST_OFFSET] = offset;
    this.addRow(this.openColumn(topic, field, reading !== undefined), startMs, row, 0);
  }

  /** Merges the row at `from` in `source` into a bucket of the column. */
  addRow(column: OpenColumn, startMs: number, source: Float64Array, from: number): void {
    const at = column.positions.get(startMs);
    if (at === undefined) this.#append(column, startMs, source, from);
    else mergeRow(this.rows, at, source, from);
  }

  addAll({ columns, rows }: PackedBuckets): this {
    const opened = columns.map(({ topic, field, isNumber }) => this.openColumn(topic, field, isNumber));
    for (let at = 0; at < rows.length; at += ROW_LENGTH)
      this.addRow(opened[rows[at + COLUMN]!]!, rows[at + START_MS]!, rows, at);
    return this;
  }

  pack(): PackedBuckets {
    return {
      columns: this.columns.map(({ topic, field, isNumber }) => ({ topic, field, isNumber })),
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

/** Orders (value, timestamp, offset) triples. The value decides only between equal offsets of different partitions. */
function compareReadings(left: Float64Array, leftAt: number, right: Float64Array, rightAt: number): number {
  return (
    left[leftAt + 1]! - right[rightAt + 1]! ||
    left[leftAt + 2]! - right[rightAt + 2]! ||
    left[leftAt]! - right[rightAt]!
  );
}

function copyReading(source: Float64Array, from: number, target: Float64Array, at: number): void {
  target[at] = source[from]!;
  target[at + 1] = source[from + 1]!;
  target[at + 2] = source[from + 2]!;
}
