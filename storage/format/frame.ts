// Frame layout and batch header accessors. docs/internals/storage-format.md is normative. All integers are big-endian.
//
//   frame        offset u64 | total_len u32 | metadata_len u32 | metadata
//                | protocol_data_len u32 | protocol_data | data_len u32 | data
//   batch frame  metadata = 0xC1, format version, checksum, …; protocol_data and data are empty
import { crc32c } from '../base/crc32c.ts';
import { BATCH_BYTES_MAX } from '../limits.ts';

/** Combined size of a frame's fixed fields: offset, total_len, metadata_len, protocol_data_len and data_len. */
export const FRAME_FIXED_BYTES = 8 + 4 + 4 + 4 + 4;

export const FRAME_TOTAL_LEN_AT = 8;
export const FRAME_METADATA_LEN_AT = 12;
export const FRAME_METADATA_AT = 16;

/** First metadata byte of a batch frame. MessagePack never uses this byte, so no record's metadata begins with it. */
export const BATCH_MARK = 0xc1;
export const FORMAT_VERSION = 1;

/** Positions in a batch frame, from the frame's first byte. */
export const BATCH_MARK_AT = FRAME_METADATA_AT;
export const BATCH_VERSION_AT = BATCH_MARK_AT + 1;
export const BATCH_CHECKSUM_AT = BATCH_VERSION_AT + 1;
export const BATCH_ATTRIBUTES_AT = BATCH_CHECKSUM_AT + 4;
export const BATCH_RECORD_COUNT_AT = BATCH_ATTRIBUTES_AT + 2;
export const BATCH_BYTE_LENGTH_AT = BATCH_RECORD_COUNT_AT + 4;
export const BATCH_LAST_OFFSET_DELTA_AT = BATCH_BYTE_LENGTH_AT + 4;
export const BATCH_FIRST_TIMESTAMP_AT = BATCH_LAST_OFFSET_DELTA_AT + 4;
export const BATCH_MAX_TIMESTAMP_AT = BATCH_FIRST_TIMESTAMP_AT + 8;
export const BATCH_LEADER_EPOCH_AT = BATCH_MAX_TIMESTAMP_AT + 8;
export const BATCH_PRODUCER_ID_AT = BATCH_LEADER_EPOCH_AT + 4;
export const BATCH_PRODUCER_EPOCH_AT = BATCH_PRODUCER_ID_AT + 8;
export const BATCH_BASE_SEQUENCE_AT = BATCH_PRODUCER_EPOCH_AT + 2;
const BATCH_PROTOCOL_DATA_LEN_AT = BATCH_BASE_SEQUENCE_AT + 4;
/** Size of a batch frame, and so the position of the first record. */
export const BATCH_FRAME_BYTES = BATCH_PROTOCOL_DATA_LEN_AT + 4 + 4;
export const BATCH_METADATA_BYTES = BATCH_PROTOCOL_DATA_LEN_AT - FRAME_METADATA_AT;

export const ATTRIBUTE_TRANSACTIONAL = 1;
export const ATTRIBUTE_CONTROL = 2;
export const ATTRIBUTE_LOG_APPEND_TIME = 4;
/** Set on abort markers. */
export const ATTRIBUTE_ABORTS = 8;

/** MessagePack prefix of a record's metadata, a four-element array of flags, timestamp, key and headers. */
export const RECORD_METADATA_ARRAY = 0x94;
/** Positions in a record frame, from the frame's first byte. The timestamp's type byte precedes its eight value bytes. */
export const RECORD_FLAGS_AT = FRAME_METADATA_AT + 1;
export const RECORD_TIMESTAMP_AT = RECORD_FLAGS_AT + 2;
export const RECORD_KEY_AT = RECORD_TIMESTAMP_AT + 8;
export const RECORD_FLAG_NULL_VALUE = 1;
export const MSGPACK_NIL = 0xc0;
export const MSGPACK_INT64 = 0xd3;

export function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

/** Offsets, producer ids and timestamps are i64 or u64 on disk and safe integers (to 2^53) in memory. */
export function readInt64(view: DataView, at: number): number {
  return view.getInt32(at) * 4294967296 + view.getUint32(at + 4);
}

export function writeInt64(view: DataView, at: number, value: number): void {
  view.setInt32(at, Math.floor(value / 4294967296));
  view.setUint32(at + 4, value >>> 0);
}

export function batchBaseOffsetAt(view: DataView, at: number): number {
  return readInt64(view, at);
}

/** Last offset that the batch covers, even if compaction removed that record. */
export function batchLastOffsetAt(view: DataView, at: number): number {
  return readInt64(view, at) + view.getUint32(at + BATCH_LAST_OFFSET_DELTA_AT);
}

export function batchByteLengthAt(view: DataView, at: number): number {
  return view.getUint32(at + BATCH_BYTE_LENGTH_AT);
}

/** 0 if compaction removed every record. */
export function batchRecordCountAt(view: DataView, at: number): number {
  return view.getUint32(at + BATCH_RECORD_COUNT_AT);
}

export function batchMaxTimestampAt(view: DataView, at: number): number {
  return readInt64(view, at + BATCH_MAX_TIMESTAMP_AT);
}

/** A plausibility check that skips the checksum. Requires BATCH_FRAME_BYTES readable bytes. */
export function looksLikeBatch(view: DataView, at: number): boolean {
  if (view.getUint8(at + BATCH_MARK_AT) !== BATCH_MARK) return false;
  const byteLength = batchByteLengthAt(view, at);
  return byteLength >= BATCH_FRAME_BYTES && byteLength <= BATCH_BYTES_MAX;
}

/** Like {@link verifyBatch}, for bytes that another checksum covers. */
export function isWholeBatch(view: DataView, at: number, end: number): boolean {
  return (
    end - at >= BATCH_FRAME_BYTES &&
    looksLikeBatch(view, at) &&
    batchByteLengthAt(view, at) <= end - at &&
    view.getUint8(at + BATCH_VERSION_AT) <= FORMAT_VERSION
  );
}

/**
 * CRC-32C of the batch, excluding the checksum field. It covers the offset, lengths and version, which determine how the
 * rest is read. Kafka excludes the base offset so that it can rewrite a client's batch; Polylog encodes every batch itself.
 */
export function batchChecksum(bytes: Buffer, view: DataView, at: number, byteLength: number): number {
  const prefixCrc = crc32c(bytes, view, at, at + BATCH_CHECKSUM_AT, 0);
  return crc32c(bytes, view, at + BATCH_ATTRIBUTES_AT, at + byteLength, prefixCrc);
}

/** `short`: truncated. `bad`: invalid header or checksum. `newer`: valid checksum but an unsupported format version. */
export type BatchStatus = 'good' | 'short' | 'bad' | 'newer';

export function verifyBatch(bytes: Buffer, view: DataView, at: number, end: number): BatchStatus {
  if (end - at < BATCH_FRAME_BYTES) return 'short';
  if (!looksLikeBatch(view, at)) return 'bad';
  const byteLength = batchByteLengthAt(view, at);
  if (byteLength > end - at) return 'short';
  if (view.getUint32(at + BATCH_CHECKSUM_AT) !== batchChecksum(bytes, view, at, byteLength)) return 'bad';
  if (view.getUint8(at + BATCH_VERSION_AT) > FORMAT_VERSION) return 'newer';
  return 'good';
}
