// The entries that locate the excerpts of large batches; see README.md.
import type { RecordRange } from '../../protocols/port/index.ts';
import { partitionPoint } from '../../storage/base/binary-search.ts';
import { BATCH_FRAME_BYTES, excerptsOf, type LocatedExcerpt } from '../../storage/index.ts';
import { TABLE_PREFIX } from './filter.ts';
import { RowReader } from './pages.ts';
import { RowWriter } from './row-writer.ts';
import type { SpanWriter } from './span-writer.ts';

/** Sorts by offset. */
export const tableKey = (offset: number) => TABLE_PREFIX + offset.toString(32).padStart(11, '0');

/** The excerpt tables of an open span. */
export class ExcerptTables {
  readonly #offsets: number[] = [];
  /** Table `n` is `#tables.bytes[#bounds[n], #bounds[n + 1])`. */
  readonly #bounds = [0];
  readonly #tables = new RowWriter();

  /**
   * Tables must be added in offset order. Returns the table's size.
   * @param position of the batch in its segment
   */
  add(offset: number, range: RecordRange, batchStart: number, position: number): number {
    const tables = this.#tables;
    const start = tables.length;
    tables.copy(range.bytes, batchStart, batchStart + BATCH_FRAME_BYTES);
    tables.varint(position);
    let previousEnd = 0;
    let previousStamp = 0;
    for (const { endOffset, byteLength, recordCount, checksum, stamp } of excerptsOf(range, batchStart)) {
      tables.varint(endOffset - previousEnd);
      tables.varint(byteLength);
      tables.varint(recordCount);
      tables.varint(checksum);
      tables.varint(stamp === previousStamp ? 0 : stamp + 1);
      previousEnd = endOffset;
      previousStamp = stamp;
    }
    this.#offsets.push(offset);
    this.#bounds.push(tables.length);
    return tables.length - start;
  }

  /** The last table that was added for at most this offset. */
  floor(offset: number): string | undefined {
    const count = partitionPoint(this.#offsets.length, (at) => this.#offsets[at]! <= offset);
    if (count === 0) return undefined;
    return this.#tables.bytes.toString('latin1', this.#bounds[count - 1], this.#bounds[count]);
  }

  /** Yields where it can pause. */
  *writeTo(writer: SpanWriter): Generator<void> {
    for (let at = 0; at < this.#offsets.length; at++) {
      const start = this.#bounds[at]!;
      const end = this.#bounds[at + 1]!;
      const startsPage = writer.startEntry(tableKey(this.#offsets[at]!), end - start);
      writer.output.copy(this.#tables.bytes, start, end);
      if (startsPage) yield;
    }
  }

  free(): void {
    this.#tables.free();
  }
}

/** The first excerpt that ends after the offset, if the batch has one. */
export function findExcerpt(table: string, offset: number): LocatedExcerpt | undefined {
  const reader = new RowReader(table);
  reader.at = BATCH_FRAME_BYTES;
  let position = reader.varint() + BATCH_FRAME_BYTES;
  for (let endOffset = 0, stamp = 0; reader.at < table.length;) {
    endOffset += reader.varint();
    const byteLength = reader.varint();
    const recordCount = reader.varint();
    const checksum = reader.varint();
    stamp = (reader.varint() || stamp + 1) - 1;
    if (offset < endOffset)
      return {
        header: table.slice(0, BATCH_FRAME_BYTES),
        position,
        endOffset,
        byteLength,
        recordCount,
        checksum,
        stamp,
      };
    position += byteLength;
  }
  return undefined;
}
