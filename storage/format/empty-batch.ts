import type { OffsetRange } from '../base/log-types.ts';
import {
  BATCH_BASE_SEQUENCE_AT,
  BATCH_BYTE_LENGTH_AT,
  BATCH_CHECKSUM_AT,
  BATCH_FIRST_TIMESTAMP_AT,
  BATCH_FRAME_BYTES,
  BATCH_LAST_OFFSET_DELTA_AT,
  BATCH_LEADER_EPOCH_AT,
  BATCH_MARK,
  BATCH_MARK_AT,
  BATCH_METADATA_BYTES,
  BATCH_VERSION_AT,
  batchChecksum,
  batchMaxTimestampAt,
  batchRecordCountAt,
  FORMAT_VERSION,
  FRAME_METADATA_LEN_AT,
  FRAME_TOTAL_LEN_AT,
  viewOf,
  writeInt64,
} from './frame.ts';

/** Kafka's last offset delta is an int32. */
const OFFSET_COUNT_MAX = 2 ** 31 - 1;

/** Whether an empty batch stands for lost or skipped offsets. One of a single offset may only mark an epoch or an end. */
export function isGapBatchAt(view: DataView, at: number): boolean {
  return (
    batchRecordCountAt(view, at) === 0 &&
    batchMaxTimestampAt(view, at) < 0 &&
    view.getUint32(at + BATCH_LAST_OFFSET_DELTA_AT) > 0
  );
}

/** Covers a range of any length with empty batches. */
export function* emptyBatches(
  { offset, endOffset }: OffsetRange,
  leaderEpoch: number,
): Generator<Buffer, void> {
  for (let base = offset; base < endOffset; base += OFFSET_COUNT_MAX)
    yield emptyBatch(base, leaderEpoch, Math.min(endOffset - base, OFFSET_COUNT_MAX));
}

/** Encodes a batch that covers `offsetCount` offsets and has no record, timestamp or producer. */
export function emptyBatch(offset: number, leaderEpoch: number, offsetCount = 1): Buffer {
  const bytes = Buffer.alloc(BATCH_FRAME_BYTES).fill(
    0xff,
    BATCH_FIRST_TIMESTAMP_AT,
    BATCH_BASE_SEQUENCE_AT + 4,
  );
  const view = viewOf(bytes);
  writeInt64(view, 0, offset);
  view.setUint32(FRAME_TOTAL_LEN_AT, BATCH_METADATA_BYTES);
  view.setUint32(FRAME_METADATA_LEN_AT, BATCH_METADATA_BYTES);
  view.setUint8(BATCH_MARK_AT, BATCH_MARK);
  view.setUint8(BATCH_VERSION_AT, FORMAT_VERSION);
  view.setUint32(BATCH_BYTE_LENGTH_AT, BATCH_FRAME_BYTES);
  view.setUint32(BATCH_LAST_OFFSET_DELTA_AT, offsetCount - 1);
  view.setUint32(BATCH_LEADER_EPOCH_AT, leaderEpoch);
  view.setUint32(BATCH_CHECKSUM_AT, batchChecksum(bytes, view, 0, BATCH_FRAME_BYTES));
  return bytes;
}
