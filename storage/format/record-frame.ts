// Encodes the fixed fields of a record frame (docs/internals/storage-format.md). BatchWriter encodes the variable ones.
import {
  BATCH_FRAME_BYTES,
  batchByteLengthAt,
  FRAME_FIXED_BYTES,
  FRAME_METADATA_AT,
  FRAME_METADATA_LEN_AT,
  FRAME_TOTAL_LEN_AT,
  MSGPACK_INT64,
  RECORD_FLAG_NULL_VALUE,
  RECORD_FLAGS_AT,
  RECORD_KEY_AT,
  RECORD_METADATA_ARRAY,
  RECORD_TIMESTAMP_AT,
  readInt64,
  writeInt64,
} from './frame.ts';
import { PREFIX_BYTES_MAX } from './message-pack.ts';

/** Size of the metadata before the key: array prefix, flags, and the timestamp's type byte and eight value bytes. */
const METADATA_FIXED_BYTES = RECORD_KEY_AT - FRAME_METADATA_AT;

/** Maximum record overhead, excluding key, headers, attributes and value. */
export const RECORD_FIXED_BYTES_MAX = FRAME_FIXED_BYTES + METADATA_FIXED_BYTES + 2 * PREFIX_BYTES_MAX;

/** @returns the position of the key */
export function writeRecordHead(view: DataView, at: number, offset: number, timestampMs: number): number {
  writeInt64(view, at, offset);
  view.setUint8(at + FRAME_METADATA_AT, RECORD_METADATA_ARRAY);
  view.setUint8(at + RECORD_FLAGS_AT, 0);
  view.setUint8(at + RECORD_TIMESTAMP_AT - 1, MSGPACK_INT64);
  writeInt64(view, at + RECORD_TIMESTAMP_AT, timestampMs);
  return at + RECORD_KEY_AT;
}

/** Updates a copy of another record's head. @param headBytes length of everything before the value */
export function patchRecordHead(
  view: DataView,
  at: number,
  offset: number,
  timestampMs: number,
  headBytes: number,
  valueLength: number,
): void {
  writeInt64(view, at, offset);
  view.setUint32(at + FRAME_TOTAL_LEN_AT, headBytes - FRAME_FIXED_BYTES + valueLength);
  view.setUint8(at + RECORD_FLAGS_AT, 0);
  writeInt64(view, at + RECORD_TIMESTAMP_AT, timestampMs);
  view.setUint32(at + headBytes - 4, valueLength);
}

/** @param metadataEnd the position after the headers */
export function writeRecordLengths(
  view: DataView,
  at: number,
  metadataEnd: number,
  attributesLength: number,
  valueLength: number,
): void {
  const metadataLength = metadataEnd - at - FRAME_METADATA_AT;
  view.setUint32(at + FRAME_TOTAL_LEN_AT, metadataLength + attributesLength + valueLength);
  view.setUint32(at + FRAME_METADATA_LEN_AT, metadataLength);
  view.setUint32(metadataEnd, attributesLength);
  view.setUint32(metadataEnd + 4 + attributesLength, valueLength);
}

/** Gives the records in `[start, end)` consecutive offsets, and the timestamp unless that is −1. */
export function renumberRecords(
  view: DataView,
  start: number,
  end: number,
  firstOffset: number,
  timestampMs: number,
): void {
  let offset = firstOffset;
  for (let at = start; at < end; at += FRAME_FIXED_BYTES + view.getUint32(at + FRAME_TOTAL_LEN_AT)) {
    writeInt64(view, at, offset++);
    if (timestampMs >= 0) writeInt64(view, at + RECORD_TIMESTAMP_AT, timestampMs);
  }
}

/** The smallest timestamp of the batch at `batchAt`, which its frame lacks. Infinity if it has no records. */
export function batchMinTimestampAt(view: DataView, batchAt: number): number {
  const end = batchAt + batchByteLengthAt(view, batchAt);
  let minMs = Number.POSITIVE_INFINITY;
  for (
    let at = batchAt + BATCH_FRAME_BYTES;
    at + RECORD_KEY_AT <= end;
    at += FRAME_FIXED_BYTES + view.getUint32(at + FRAME_TOTAL_LEN_AT)
  ) {
    const timestampMs = readInt64(view, at + RECORD_TIMESTAMP_AT);
    if (timestampMs < minMs) minMs = timestampMs;
  }
  return minMs;
}

/** Only this flag distinguishes a null value from an empty one. */
export function markNullValue(view: DataView, at: number): void {
  view.setUint8(at + RECORD_FLAGS_AT, RECORD_FLAG_NULL_VALUE);
}
