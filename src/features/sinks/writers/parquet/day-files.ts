// Encodes the records of one partition into one Parquet file for each day, in memory.
import { ParquetWriter } from 'hyparquet-writer';
import { sum } from '../../../../../storage/base/sum.ts';
import { RecordRejected, type SinkRecord, type SourcePartition } from '../../writer.ts';
import type { Cell } from './cells.ts';
import { type ColumnChunk, createChunk, Output } from './column-chunks.ts';
import { ELEMENTS, type FileColumn, fileColumnsOf, type Layout } from './columns.ts';
import type { DayFile } from './journal.ts';
import { DAY_MS, RowDays } from './row-days.ts';
import { Rows } from './rows.ts';

const MIB = 1024 * 1024;
/** The estimated memory of a cell, without its text or bytes. */
const CELL_BYTES = 16;
/** The rows in memory become row groups at this size. */
const BUFFERED_BYTES_MAX = 2 * MIB;
const FILE_BYTES_MAX = 4 * MIB;
/** Each column of each row group keeps its metadata in memory until the file ends. */
const CHUNKS_MAX = 4000;
/** `rows_from` repeats a record's other fields in each row. The rows of a batch may exceed four times its size by this. */
const EXPANSION_BYTES_MAX = 16 * MIB;
/** Long enough for the bounds of MQTT topics to differ. */
const BOUND_BYTES_MAX = 64;

interface RowGroup {
  readonly chunks: readonly ColumnChunk[];
  rowCount: number;
}

export class DayFiles {
  readonly #rows: Rows;
  readonly #days: RowDays;
  readonly #columns: readonly FileColumn[];
  /** By the days since 1970, like `#rowGroups`. */
  readonly #files = new Map<number, { readonly output: Output; readonly writer: ParquetWriter }>();
  /** The rows that have not been written to their file yet. */
  readonly #rowGroups = new Map<number, RowGroup>();
  #bufferedBytes = 0;
  #chunkCount = 0;

  constructor(layout: Layout) {
    this.#rows = new Rows(layout);
    this.#days = new RowDays(layout);
    this.#columns = fileColumnsOf(layout);
  }

  get isFull(): boolean {
    return (
      this.#chunkCount >= CHUNKS_MAX ||
      sum([...this.#files.values()], ({ output }) => output.offset) >= FILE_BYTES_MAX
    );
  }

  /**
   * Adds the rows of all records or of none, and returns their number.
   * @param byteLength the memory that the records take
   * @throws RecordRejected, without an offset if the batch must be split
   */
  add(
    records: Iterable<SinkRecord>,
    source: SourcePartition,
    byteLength: number,
    isRehearsal: boolean,
  ): number {
    const rowsByDay = new Map<number, Cell[][]>();
    let [recordCount, rowCount, rowBytes] = [0, 0, 0];
    const onRow = (row: Cell[]): void => {
      const day = this.#days.dayOf(row);
      (rowsByDay.get(day) ?? rowsByDay.getOrInsert(day, [])).push(row);
      rowCount++;
      for (const cell of row)
        rowBytes +=
          CELL_BYTES + (typeof cell === 'string' || typeof cell === 'object' ? (cell?.length ?? 0) : 0);
      // A record that is alone may have any number of days, which `lateness` bounds.
      const hasTooManyDays = recordCount > 1 && rowsByDay.size * row.length > CHUNKS_MAX;
      if (hasTooManyDays || rowBytes > EXPANSION_BYTES_MAX + 4 * byteLength) throw tooLarge();
    };
    for (const record of records) {
      recordCount++;
      this.#days.moveTo(record, source);
      this.#rows.forEach(record, source, onRow);
    }
    if (isRehearsal) return rowCount;
    for (const [day, rows] of rowsByDay) {
      const group = this.#rowGroups.getOrInsertComputed(day, () => this.#startRowGroup());
      group.rowCount += rows.length;
      for (const [index, chunk] of group.chunks.entries()) this.#bufferedBytes += chunk.append(rows, index);
    }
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

  #startRowGroup(): RowGroup {
    this.#chunkCount += this.#columns.length;
    return { chunks: this.#columns.map(createChunk), rowCount: 0 };
  }

  #open(): { output: Output; writer: ParquetWriter } {
    const output = new Output();
    const schema = [
      { name: 'root', num_children: this.#columns.length },
      ...this.#columns.map(({ name, type }) => ({
        name,
        repetition_type: 'OPTIONAL' as const,
        ...ELEMENTS[type],
      })),
    ];
    return {
      output,
      writer: new ParquetWriter({ writer: output, schema, statisticsTruncateLength: BOUND_BYTES_MAX }),
    };
  }

  #writeRowGroups(): void {
    for (const [day, { chunks, rowCount }] of this.#rowGroups) {
      const { output, writer } = this.#files.getOrInsertComputed(day, () => this.#open());
      const startOffset = output.offset;
      const columns = chunks.map((chunk) => chunk.write(output));
      writer.num_rows += BigInt(rowCount);
      writer.row_groups.push({
        columns,
        num_rows: BigInt(rowCount),
        total_byte_size: BigInt(sum(columns, (column) => Number(column.meta_data!.total_uncompressed_size))),
        total_compressed_size: BigInt(output.offset - startOffset),
      });
    }
    this.#rowGroups.clear();
    this.#bufferedBytes = 0;
  }
}

function tooLarge(): RecordRejected {
  return new RecordRejected('The rows of the record exceed 16 MiB.', undefined, 'the rows are too large');
}
