// The rows of a selection of `states`, from which a Sparkplug metric's value at any time follows. Only the last reading
// of a bucket is used. NaN stands for a sample that is bad, null or no number.
//
//   kind       field         a row for                                             at the time of
//   current    the field     each sample that is not historical                    its message
//   dated      the field     each sample that is historical or predates its message   the sample
//   null       the metric    with `*`, a sample that is no number, such as an array. It ends the earlier fields below it
//   gap        an omission   each sample that could not be read                    its message, unless it is historical
//   lifecycle  empty         each birth and death, on its own topic, with `bdSeq`  its message
import {
  parseSparkplugTopic,
  type SparkplugTopic,
  siblingTopic,
  sparkplugMessage,
} from '../../protocols/mapping/sparkplug-topic.ts';
import type { RecordCursor } from '../../protocols/port/index.ts';
import { DATE_MS_MAX } from '../../storage/base/time-text.ts';
import type { BucketTable, Column, Position } from './buckets.ts';
import { bucketStart, epochGrid, type Grid, type Selection, type TimeRange } from './query.ts';
import type { SparkplugMetrics } from './samples.ts';

/** A node's death is matched with its birth, so each needs its own row. */
const EVERY_MESSAGE = epochGrid(1);

export interface StateSample extends Position {
  readonly messageMs: number;
  readonly isHistorical: boolean;
}

/** The stamp of a historical sample is -1, so that its late arrival gives it no precedence. */
export interface StateEvent extends Position {
  readonly value: number;
}

export interface StateColumn extends Omit<Column, 'source'> {
  /** In no particular order. */
  events(): StateEvent[];
}

/** The buckets of any other grid end at the steps of their query. */
export function isOneBucket({ stepMs }: Grid): boolean {
  return stepMs >= DATE_MS_MAX;
}

export function isInPart(
  part: NonNullable<Selection['part']>,
  topic: string,
  { bytes, valueStart, valueEnd }: Pick<RecordCursor, 'bytes' | 'valueStart' | 'valueEnd'>,
): boolean {
  const kind = startsLikeJson(bytes, valueStart)
    ? undefined
    : sparkplugMessage(topic, bytes, valueStart, valueEnd)?.kind;
  if (kind === 'DATA' || kind === 'BIRTH') return part === 'states';
  // A death counts even without a payload.
  return part === 'others' || (valueEnd > valueStart ? kind : parseSparkplugTopic(topic)?.kind) === 'DEATH';
}

/** A series reads JSON as such on any topic. */
function startsLikeJson(bytes: Buffer, start: number): boolean {
  return bytes[start] === 0x7b || bytes[start] === 0x5b;
}

export class StateWriter {
  readonly #grid: Grid;
  readonly #clip: TimeRange | undefined;

  constructor({ selection, clip }: { readonly selection: Selection; readonly clip: TimeRange | undefined }) {
    this.#grid = selection.grid;
    this.#clip = clip;
  }

  /** @param column of the kind `current` for every readable sample */
  add(table: BucketTable, column: Column, value: number, sample: StateSample): void {
    const { timestampMs, messageMs, isHistorical } = sample;
    const dated = column.kind === 'current' ? ({ ...column, kind: 'dated' } as const) : column;
    const grid = this.#grid;
    if (isHistorical) {
      this.#addRow(table, dated, value, { ...sample, stamp: -1 }, grid);
      return;
    }
    this.#addRow(table, column, value, { ...sample, timestampMs: messageMs }, grid);
    const isHidden = !isOneBucket(grid) && bucketStart(grid, timestampMs) === bucketStart(grid, messageMs);
    if (dated !== column && timestampMs < messageMs && !isHidden)
      this.#addRow(table, dated, value, sample, grid);
  }

  /** Does nothing for other messages. @param payload undefined if it is unreadable */
  addLifecycle(
    table: BucketTable,
    topic: SparkplugTopic,
    { timestampMs, arrivalStamp, offset }: Pick<RecordCursor, 'timestampMs' | 'arrivalStamp' | 'offset'>,
    payload: SparkplugMetrics | undefined,
  ): void {
    if (topic.kind !== 'BIRTH' && topic.kind !== 'DEATH') return;
    const bdSeq = payload?.metrics.find(({ name }) => name === 'bdSeq')?.value;
    this.#addRow(
      table,
      { topic: siblingTopic(topic, topic.kind), field: '', kind: 'lifecycle' },
      typeof bdSeq === 'number' ? bdSeq : Number.NaN,
      { timestampMs, stamp: arrivalStamp, offset },
      topic.owner === 'N' ? EVERY_MESSAGE : this.#grid,
    );
  }

  #addRow(
    table: BucketTable,
    { topic, field, kind, source }: Column,
    value: number,
    position: Position,
    grid: Grid,
  ): void {
    const clip = this.#clip;
    const { timestampMs } = position;
    if (clip !== undefined && (timestampMs < clip.fromMs || timestampMs >= clip.toMs)) return;
    table.addReading(
      table.openColumn(topic, field, kind, source),
      value,
      bucketStart(grid, timestampMs),
      position,
    );
  }
}
