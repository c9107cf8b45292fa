// Offset ranges emptied by compaction. Fetch skips ahead to the next record where possible, because kafkajs does not
// advance on a response with only empty batches and would refetch immediately.
import type { RecordCursor, RecordRange } from '../../port/index.ts';
import { type BatchEncoder, OFFSET_DELTA_MAX } from './batch-encoder.ts';

/** Stored bytes to read at a time while looking for the next record. */
export const EMPTY_RANGE_SCAN_BYTES = 256 * 1024;

const EMPTY_BATCH_ATTRIBUTES = {
  leaderEpoch: -1,
  isLogAppendTime: false,
  isTransactional: false,
  isControl: false,
  producerId: -1,
  producerEpoch: -1,
  baseSequence: -1,
};

/** Whether the range has a record at or above `fromOffset`. */
export function hasRecordFrom(cursor: RecordCursor, range: RecordRange, fromOffset: number): boolean {
  cursor.reset(range);
  while (cursor.nextBatch()) {
    if (cursor.batchLastOffset < fromOffset || cursor.batchRecordCount === 0) continue;
    if (cursor.batchBaseOffset >= fromOffset) return true;
    while (cursor.nextRecord()) {
      if (cursor.offset >= fromOffset) return true;
    }
  }
  return false;
}

/** Encodes an empty batch that advances the consumer over [fromOffset, toOffset). */
export function encodeEmptyRange(encoder: BatchEncoder, fromOffset: number, toOffset: number): void {
  encoder.startBatch(fromOffset);
  encoder.endBatch(Math.min(toOffset - 1, fromOffset + OFFSET_DELTA_MAX), EMPTY_BATCH_ATTRIBUTES);
}
