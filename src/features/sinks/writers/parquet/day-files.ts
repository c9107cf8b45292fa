// Encodes the records of one partition into one Parquet file for each day, in memory.
import { ByteWriter, ParquetWriter } from 'hyparquet-writer';
import { sum } from '../../../../../storage/base/sum.ts';
import { encodeZstdSync } from '../../../../../storage/base/zstd.ts';
import { RecordRejected, type SinkRecord, type SourcePartition } from '../../writer.ts';
import type { Cell } from './cells.ts';
import { type FileColumn, type FileType, fileColumnsOf, type Layout } from './columns.ts';
import type { DayFile } from './journal.ts';
import { Rows } from './rows.ts';

const MIB = 1024 * 1024;
const DAY_MS = 86_400_000;
const EARLIEST_MS = Date.UTC(2000, 0, 1);
const ZSTD_LEVEL = 3;
/** The estimated memory of a cell, without its text or bytes. */
const CELL_BYTES = 16;
/** The rows in memory become row groups at this estimated size. */
const BUFFERED_BYTES_MAX = 4 * MIB;
const FILE_BYTES_MAX = 4 * MIB;
/** Each column of each row group keeps its metadata in memory until the file ends. */
const CHUNKS_MAX = 4000;
/** `rows_from` repeats a record's other fields in each row. The rows of a batch may exceed four times its size by this. */
const EXPANSION_BYTES_MAX = 16 * MIB;

/** Long enough for the bounds of MQTT topics to differ. */
const BOUND_BYTES_MAX = 64;
/** The bounds of every row group stay in memory, whole, until the file ends. */
const BOUNDED_LENGTH_MAX = 512;
const SURROGATE = /[\ud800-\udfff]/;

type SchemaElement = ConstructorParameters<typeof ParquetWriter>[0]['schema'][number];

const ELEMENTS: Readonly<Record<FileType, Omit<SchemaElement, 'name'>>> = {
  string: { type: 'BYTE_ARRAY', converted_type: 'UTF8', logical_type: { type: 'STRING' } },
  binary: { type: 'BYTE_ARRAY' },
  boolean: { type: 'BOOLEAN' },
  int64: { type: 'INT64' },
  double: { type: 'DOUBLE' },
  timestamp: { type: 'INT64', logical_type: { type: 'TIMESTAMP', isAdjustedToUTC: true, unit: 'NANOS' } },
  'timestamp(ms)': {
    type: 'INT64',
    logical_type: { type: 'TIMESTAMP', isAdjustedToUTC: true, unit: 'MILLIS' },
  },
};

interface OpenFile {
  readonly day: number;
  readonly output: ByteWriter;
  readonly writer: ParquetWriter;
  /** The rows of the next row group, by column. */
  cells: Cell[][];
}

export class DayFiles {
  readonly #rows: Rows;
  readonly #columns: readonly FileColumn[];
  /** By the days since 1970. */
  readonly #files = new Map<number, OpenFile>();
  #bufferedBytes = 0;
  #chunkCount = 0;

  constructor(layout: Layout) {
    this.#rows = new Rows(layout);
    this.#columns = fileColumnsOf(layout);
  }

  get hasBufferedRows(): boolean {
    return this.#bufferedBytes > 0;
  }

  get isFull(): boolean {
    const chunkCount = this.#chunkCount + this.#files.size * this.#columns.length;
    return (
      chunkCount >= CHUNKS_MAX ||
      sum([...this.#files.values()], ({ output }) => output.offset) >= FILE_BYTES_MAX
    );
  }

  /**
   * Adds the rows of all records or of none, and returns their number.
   * @param byteLength the memory that the records take, and that their rows keep in use
   * @throws RecordRejected, without an offset if the batch must be split
   */
  add(
    records: Iterable<SinkRecord>,
    source: SourcePartition,
    byteLength: number,
    isRehearsal: boolean,
  ): number {
    /** The number of rows that each file of the batch had before. */
    const earlierCounts = new Map<OpenFile, number>();
    let [rowCount, rowBytes, isKept] = [0, 0, false];
    let day = 0;
    const onRow = (row: Cell[]): void => {
      const file = this.#files.get(day) ?? this.#open(day);
      const { cells } = file;
      if (!earlierCounts.has(file)) earlierCounts.set(file, cells[0]!.length);
      for (let index = 0; index < row.length; index++) {
        const cell = row[index]!;
        cells[index]!.push(cell);
        rowBytes += CELL_BYTES + (typeof cell === 'string' || cell instanceof Uint8Array ? cell.length : 0);
      }
      rowCount++;
      if (rowBytes > EXPANSION_BYTES_MAX + 4 * byteLength || earlierCounts.size * row.length > CHUNKS_MAX)
        throw tooLarge();
    };
    try {
      for (const record of records) {
        day = dayOf(record);
        this.#rows.forEach(record, source, onRow);
      }
      isKept = !isRehearsal;
    } finally {
      if (!isKept) this.#truncate(earlierCounts);
    }
    if (!isKept) return rowCount;
    this.#bufferedBytes += Math.max(rowBytes, byteLength);
    if (this.#bufferedBytes >= BUFFERED_BYTES_MAX) this.#writeRowGroups();
    return rowCount;
  }

  /** Returns the files, and starts again without any. */
  finish(): DayFile[] {
    this.#writeRowGroups();
    const files = Array.from(this.#files, ([day, { writer, output }]) => {
      writer.finish();
      const bytes = new Uint8Array(output.buffer.transfer(output.offset));
      return { day: new Date(day * DAY_MS).toISOString().slice(0, 10), bytes };
    });
    this.#files.clear();
    this.#chunkCount = 0;
    return files;
  }

  #truncate(rowCounts: ReadonlyMap<OpenFile, number>): void {
    for (const [{ day, cells, writer }, count] of rowCounts) {
      for (const column of cells) column.length = count;
      if (count === 0 && writer.row_groups.length === 0) this.#files.delete(day);
    }
  }

  #open(day: number): OpenFile {
    const output = new ByteWriter();
    const writer = new ParquetWriter({
      writer: output,
      schema: [
        { name: 'root', num_children: this.#columns.length },
        ...this.#columns.map(
          ({ name, type }): SchemaElement => ({ name, repetition_type: 'OPTIONAL', ...ELEMENTS[type] }),
        ),
      ],
      codec: 'ZSTD',
      statisticsTruncateLength: BOUND_BYTES_MAX,
      compressors: {
        ZSTD: ({ buffer, byteOffset, length }) =>
          encodeZstdSync(Buffer.from(buffer, byteOffset, length), ZSTD_LEVEL),
      },
    });
    return this.#files.getOrInsert(day, { day, output, writer, cells: this.#columns.map(() => []) });
  }

  #writeRowGroups(): void {
    for (const file of this.#files.values()) {
      const { writer, cells } = file;
      const rowGroupSize = cells[0]!.length;
      if (rowGroupSize === 0) continue;
      const statistics = this.#columns.map(({ type }, index) =>
        type === 'string' || type === 'binary' ? textStatistics(cells[index]!) : undefined,
      );
      const columnData = this.#columns.map(({ name, isSequence }, index) => ({
        name,
        data: cells[index]!,
        statistics: statistics[index] === undefined,
        ...(isSequence && { encoding: 'DELTA_BINARY_PACKED' as const }),
      }));
      writer.write({ columnData, rowGroupSize });
      for (const [index, { meta_data: chunk }] of writer.row_groups.at(-1)!.columns.entries())
        if (statistics[index] !== undefined) chunk!.statistics = statistics[index];
      file.cells = cells.map(() => []);
      this.#chunkCount += cells.length;
    }
    this.#bufferedBytes = 0;
  }
}

/**
 * The library's own comparisons would take a quarter of the thread's time. Bytes and long strings get no bounds.
 * Undefined if a string has a surrogate, because JavaScript then sorts differently from UTF-8.
 */
function textStatistics(cells: readonly Cell[]) {
  let [nulls, hasLong, hasSurrogate] = [0, false, false];
  let [min, max, last]: (string | undefined)[] = [];
  for (const cell of cells) {
    if (cell === null) nulls++;
    else if (typeof cell === 'string' && cell !== last) {
      hasLong ||= cell.length > BOUNDED_LENGTH_MAX;
      hasSurrogate ||= !hasLong && SURROGATE.test(cell);
      if (min === undefined || cell < min) min = cell;
      if (max === undefined || cell > max) max = cell;
      last = cell;
    }
  }
  if (hasSurrogate && !hasLong) return undefined;
  return {
    null_count: BigInt(nulls),
    ...(min !== undefined && !hasLong && { min_value: min, max_value: max! }),
  };
}

function tooLarge(): RecordRejected {
  return new RecordRejected('The rows of the record exceed 16 MiB.', undefined, 'the rows are too large');
}

/** A device whose clock is not set, or is far ahead, would hide its readings in a day that nobody queries. */
function dayOf({ timestampMs, arrivalMs = timestampMs }: SinkRecord): number {
  const isPlausible = timestampMs >= EARLIEST_MS && timestampMs <= arrivalMs + DAY_MS;
  return Math.floor((isPlausible ? timestampMs : arrivalMs) / DAY_MS);
}
