// Reduces a range to the records that a reader wants. The result looks like a compacted range.
import type { RecordRange } from '../base/log-types.ts';
import { BatchCursor } from '../format/batch-cursor.ts';
import { BATCH_FRAME_BYTES } from '../format/frame.ts';
import { BatchCompactor } from './batch-compactor.ts';

const BYTES_PER_STEP = 16 * 1024;

/**
 * Copies the selected records in their batches, without control batches and aborted transactions. Yields after
 * each 16 KiB of records, so that the caller can pause.
 * @returns undefined if the copy would exceed `bytesMax`
 * @throws StorageError corrupt
 */
export function* selectRecords(
  range: RecordRange,
  isSelected: (record: BatchCursor) => boolean,
  bytesMax: number,
): Generator<void, Buffer | undefined> {
  const cursor = new BatchCursor();
  const output = new BatchCompactor(Buffer.allocUnsafe(bytesMax + BATCH_FRAME_BYTES));
  const { bytes, start, end, nextOffset, aborted } = range;
  let stepStart = start;
  for (cursor.reset({ bytes, start, end, nextOffset, aborted, committedOnly: true }); cursor.nextBatch(); ) {
    let byteLength = output.length + BATCH_FRAME_BYTES;
    output.begin(cursor);
    while (cursor.nextRecord()) {
      if (cursor.recordStart - stepStart >= BYTES_PER_STEP) {
        stepStart = cursor.recordStart;
        yield;
      }
      if (!isSelected(cursor)) continue;
      byteLength += cursor.recordEnd - cursor.recordStart;
      if (byteLength > bytesMax) return undefined;
      output.keep(cursor);
    }
    output.end(cursor, false);
  }
  return output.bytes.subarray(0, output.length);
}
