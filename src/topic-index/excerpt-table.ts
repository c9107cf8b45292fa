// The entry that locates the excerpts of one large batch; see README.md.
import type { RecordRange } from '../../protocols/port/index.ts';
import { BATCH_FRAME_BYTES, excerptsOf, type LocatedExcerpt } from '../../storage/index.ts';
import { TABLE_PREFIX } from './filter.ts';
import { flatten, RowReader, varint } from './pages.ts';

/** Sorts by offset. */
export const tableKey = (offset: number) => TABLE_PREFIX + offset.toString(32).padStart(11, '0');

/** @param position of the batch in its segment */
export function encodeTable(range: RecordRange, batchStart: number, position: number): string {
  let table = range.bytes.toString('latin1', batchStart, batchStart + BATCH_FRAME_BYTES) + varint(position);
  let previous = { endOffset: 0, stamp: 0 };
  for (const excerpt of excerptsOf(range, batchStart)) {
    const { endOffset, byteLength, recordCount, checksum, stamp } = excerpt;
    table +=
      varint(endOffset - previous.endOffset) + varint(byteLength) + varint(recordCount) + varint(checksum);
    table += varint(stamp === previous.stamp ? 0 : stamp + 1);
    previous = excerpt;
  }
  return flatten(table);
}

/** The first excerpt that ends after the offset, if the batch has one. */
export function findExcerpt(table: string, offset: number): LocatedExcerpt | undefined {
  const reader = new RowReader(table);
  reader.at = BATCH_FRAME_BYTES;
  let position = reader.varint() + BATCH_FRAME_BYTES;
  for (let endOffset = 0, stamp = 0; reader.at < table.length; ) {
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
