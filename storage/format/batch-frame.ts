// Encodes the header frame of a batch (docs/internals/storage-format.md).
import type { BatchOptions } from '../base/log-types.ts';
import {
  ATTRIBUTE_LOG_APPEND_TIME,
  ATTRIBUTE_TRANSACTIONAL,
  BATCH_ATTRIBUTES_AT,
  BATCH_BASE_SEQUENCE_AT,
  BATCH_BYTE_LENGTH_AT,
  BATCH_CHECKSUM_AT,
  BATCH_FIRST_TIMESTAMP_AT,
  BATCH_FRAME_BYTES,
  BATCH_LAST_OFFSET_DELTA_AT,
  BATCH_LEADER_EPOCH_AT,
  BATCH_MARK,
  BATCH_MARK_AT,
  BATCH_MAX_TIMESTAMP_AT,
  BATCH_METADATA_BYTES,
  BATCH_PRODUCER_EPOCH_AT,
  BATCH_PRODUCER_ID_AT,
  BATCH_RECORD_COUNT_AT,
  BATCH_VERSION_AT,
  batchChecksum,
  FORMAT_VERSION,
  FRAME_METADATA_LEN_AT,
  FRAME_TOTAL_LEN_AT,
  writeInt64,
} from './frame.ts';

export const NO_OPTIONS: BatchOptions = {};

interface BatchFrame {
  readonly options: BatchOptions;
  /** 0 unless the batch is a transaction marker. */
  readonly controlAttributes: number;
  readonly leaderEpoch: number;
  readonly baseOffset: number;
  readonly recordCount: number;
  /** Size of the entire batch, including this frame. */
  readonly byteLength: number;
  readonly firstTimestampMs: number;
  readonly maxTimestampMs: number;
}

/** The records must already be in place, because the checksum covers them. */
export function writeBatchFrame(bytes: Buffer, view: DataView, at: number, frame: BatchFrame): void {
  const { options, baseOffset, recordCount, byteLength } = frame;
  const producerId = options.producerId ?? -1;
  writeInt64(view, at, baseOffset);
  view.setUint32(at + FRAME_TOTAL_LEN_AT, BATCH_METADATA_BYTES);
  view.setUint32(at + FRAME_METADATA_LEN_AT, BATCH_METADATA_BYTES);
  view.setUint8(at + BATCH_MARK_AT, BATCH_MARK);
  view.setUint8(at + BATCH_VERSION_AT, FORMAT_VERSION);
  view.setUint16(at + BATCH_ATTRIBUTES_AT, encodeAttributes(options) | frame.controlAttributes);
  view.setUint32(at + BATCH_RECORD_COUNT_AT, recordCount);
  view.setUint32(at + BATCH_BYTE_LENGTH_AT, byteLength);
  view.setUint32(at + BATCH_LAST_OFFSET_DELTA_AT, recordCount - 1);
  writeInt64(view, at + BATCH_FIRST_TIMESTAMP_AT, frame.firstTimestampMs);
  writeInt64(view, at + BATCH_MAX_TIMESTAMP_AT, frame.maxTimestampMs);
  view.setUint32(at + BATCH_LEADER_EPOCH_AT, frame.leaderEpoch);
  writeInt64(view, at + BATCH_PRODUCER_ID_AT, producerId);
  view.setInt16(at + BATCH_PRODUCER_EPOCH_AT, producerId < 0 ? -1 : (options.producerEpoch ?? -1));
  view.setInt32(at + BATCH_BASE_SEQUENCE_AT, producerId < 0 ? -1 : (options.baseSequence ?? -1));
  // protocol_data and data are empty: the two lengths at the frame's end are zero.
  writeInt64(view, at + BATCH_FRAME_BYTES - 8, 0);
  view.setUint32(at + BATCH_CHECKSUM_AT, batchChecksum(bytes, view, at, byteLength));
}

function encodeAttributes(options: BatchOptions): number {
  return (
    (options.transactional ? ATTRIBUTE_TRANSACTIONAL : 0) |
    (options.logAppendTime ? ATTRIBUTE_LOG_APPEND_TIME : 0)
  );
}
