// Collects the buckets that a query may see, within its limits.

import {
  BucketTable,
  COLUMN,
  COUNT,
  type ColumnKind,
  FIRST,
  FIRST_MS,
  FIRST_OFFSET,
  FIRST_STAMP,
  LAST,
  LAST_MS,
  LAST_OFFSET,
  LAST_STAMP,
  MAX,
  MIN,
  type OpenColumn,
  type PackedBuckets,
  RESETS,
  ROW_LENGTH,
  START_MS,
  SUM,
} from './buckets.ts';
import { describeOmission, isInvalidReading, OMISSIONS, omissionOf } from './omissions.ts';
import type { TimeRange } from './query.ts';
import type { StateColumn, StateEvent } from './states.ts';

/** Memory of a row's entry in its column's map, and of the table's spare capacity. */
const ROW_OVERHEAD_BYTES = 96;

export const PARTIAL_REASONS = [
  'time',
  'series',
  'points',
  'unavailable',
  'indexing',
  'fields',
  'size',
  'late',
  'name',
  'birth',
] as const;
export type PartialReason = (typeof PARTIAL_REASONS)[number];

export interface ResultLimits {
  readonly seriesMax: number;
  readonly pointsMax: number;
  /** Whether the caller uses any time between these two, inclusive. Omissions at other times do not count. */
  readonly usesTimes?: ((firstMs: number, lastMs: number) => boolean) | undefined;
}

export interface Bucket {
  readonly timeMs: number;
  readonly count: number;
  readonly min: number;
  readonly max: number;
  readonly sum: number;
  readonly first: number;
  readonly last: number;
  readonly firstMs: number;
  readonly lastMs: number;
  /** The sum of the readings that precede a decrease. NaN if the readings were merged out of time order. */
  readonly resets: number;
}

export interface Series {
  readonly topic: string;
  readonly field: string;
  readonly notNumbers: number;
  /** In time order. */
  buckets(): Generator<Bucket>;
}

export class SeriesResult {
  /** The values that were missing or were not numbers, including those of topics without a series. */
  notNumbers = 0;
  /** The time of the oldest reading found, including those that a limit left out. */
  earliestMs = Number.POSITIVE_INFINITY;
  /** The first of the most severe reasons why readings are missing. An omission has its MQTT topic. */
  partial:
    | { readonly reason: PartialReason; readonly message: string; readonly topic: string | undefined }
    | undefined;
  readonly #range: TimeRange;
  readonly #limits: ResultLimits;
  readonly #table = new BucketTable();
  readonly #isStates: boolean;
  #seriesCount = 0;

  /** @param isStates whether only the last reading of each bucket is used, so that a bucket may begin before the range */
  constructor(range: TimeRange, limits: ResultLimits, isStates = false) {
    this.#isStates = isStates;
    this.#range = range;
    this.#limits = limits;
  }

  get byteLength(): number {
    return this.#table.byteLength + this.#table.rowCount * ROW_OVERHEAD_BYTES;
  }

  markPartial(reason: PartialReason, message: string, topic?: string): void {
    if (this.partial === undefined || severityOf(reason) > severityOf(this.partial.reason))
      this.partial = { reason, message, topic };
  }

  /**
   * Adds the buckets within the range. Returns false, and adds nothing, if a bucket has readings on both sides of one of
   * the range's ends.
   * @param visible whether to add each column
   */
  add({ columns, rows }: PackedBuckets, visible: readonly boolean[]): boolean {
    const { fromMs, toMs } = this.#range;
    const inRange: number[] = [];
    for (let at = 0; at < rows.length; at += ROW_LENGTH) {
      const firstMs = rows[at + FIRST_MS]!;
      const lastMs = rows[at + LAST_MS]!;
      if (!visible[rows[at + COLUMN]!] || lastMs < fromMs || firstMs >= toMs) continue;
      if ((firstMs < fromMs && !this.#isStates) || lastMs >= toMs) return false;
      inRange.push(at);
    }
    for (const at of inRange) {
      const { topic, field, kind, source = topic } = columns[rows[at + COLUMN]!]!;
      const omission = kind === 'other' ? omissionOf(field) : undefined;
      if (kind !== 'other') this.#addNumbers(topic, field, kind, rows, at);
      else if (omission === undefined) this.#addOthers(topic, field, rows, at);
      else if (this.#limits.usesTimes?.(rows[at + FIRST_MS]!, rows[at + LAST_MS]!) ?? true)
        this.markPartial(omission, describeOmission(source, omission), topic);
    }
    return true;
  }

  /** By topic, then by field. */
  list(): Series[] {
    return this.#table.columns
      .filter(({ kind }) => kind === 'number')
      .sort((left, right) => compareText(left.topic, right.topic) || compareText(left.field, right.field))
      .map((column) => {
        const { topic, field } = column;
        const at = this.#table.findColumn(topic, field, 'other')?.positions.get(0);
        const notNumbers = at === undefined ? 0 : this.#table.rows[at + COUNT]!;
        return { topic, field, notNumbers, buckets: () => this.#bucketsOf(column) };
      });
  }

  /** The columns of a selection of states, in no particular order. */
  states(): StateColumn[] {
    return this.#table.columns.map((column) => {
      const { topic, field, kind } = column;
      return { topic, field, kind, events: () => this.#eventsOf(column) };
    });
  }

  #addNumbers(topic: string, field: string, kind: ColumnKind, rows: Float64Array, at: number): void {
    const { seriesMax, pointsMax } = this.#limits;
    const table = this.#table;
    const startMs = rows[at + START_MS]!;
    const column = table.findColumn(topic, field, kind);
    this.earliestMs = Math.min(this.earliestMs, rows[at + FIRST_MS]!);
    if (column === undefined && this.#seriesCount === seriesMax) {
      this.markPartial('series', `more than ${seriesMax} series match; select fewer topics or fields`);
    } else if (table.rowCount >= pointsMax && !column?.positions.has(startMs)) {
      this.markPartial('points', `the result exceeds ${pointsMax} points; use a larger step or fewer series`);
    } else {
      if (column === undefined) this.#seriesCount++;
      table.addRow(column ?? table.openColumn(topic, field, kind), startMs, rows, at);
    }
  }

  /** Any number of topics can lack a field, so only a limited number get a count of their own before their first number. */
  #addOthers(topic: string, field: string, rows: Float64Array, at: number): void {
    const table = this.#table;
    this.notNumbers += rows[at + COUNT]!;
    const isKept =
      table.columns.length < 10 * this.#limits.seriesMax ||
      (table.findColumn(topic, field, 'other') ?? table.findColumn(topic, field, 'number')) !== undefined;
    if (isKept) table.addRow(table.openColumn(topic, field, 'other'), 0, rows, at);
  }

  /** The last reading of each bucket, and for births and deaths also the first. */
  #eventsOf({ positions, kind }: OpenColumn): StateEvent[] {
    const { rows } = this.#table;
    const events: StateEvent[] = [];
    for (const at of positions.values()) {
      if (kind === 'lifecycle' && rows[at + COUNT]! > 1)
        events.push({
          value: rows[at + FIRST]!,
          timestampMs: rows[at + FIRST_MS]!,
          stamp: rows[at + FIRST_STAMP]!,
          offset: rows[at + FIRST_OFFSET]!,
        });
      events.push({
        value: rows[at + LAST]!,
        timestampMs: rows[at + LAST_MS]!,
        stamp: rows[at + LAST_STAMP]!,
        offset: rows[at + LAST_OFFSET]!,
      });
    }
    return events;
  }

  *#bucketsOf({ positions }: OpenColumn): Generator<Bucket> {
    const { rows } = this.#table;
    for (const timeMs of Float64Array.from(positions.keys()).sort()) {
      const at = positions.get(timeMs)!;
      yield {
        timeMs,
        count: rows[at + COUNT]!,
        min: rows[at + MIN]!,
        max: rows[at + MAX]!,
        sum: rows[at + SUM]!,
        first: rows[at + FIRST]!,
        last: rows[at + LAST]!,
        firstMs: rows[at + FIRST_MS]!,
        lastMs: rows[at + LAST_MS]!,
        resets: rows[at + RESETS]!,
      };
    }
  }
}

/** Rounded to 15 digits, which hides most of the error of summation. Finite even if the sum has overflowed. */
export function averageOf({ sum, count, min, max }: Pick<Bucket, 'sum' | 'count' | 'min' | 'max'>): number {
  const average = Number.isFinite(sum) ? Number((sum / count).toPrecision(15)) : min / 2 + max / 2;
  return Math.min(max, Math.max(min, average));
}

function severityOf(reason: PartialReason): number {
  if (isInvalidReading(reason)) return 0;
  return reason in OMISSIONS ? 1 : 2;
}

function compareText(left: string, right: string): number {
  return Number(left > right) - Number(left < right);
}
