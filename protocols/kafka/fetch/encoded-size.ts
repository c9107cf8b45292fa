// Fetch limits apply to encoded bytes, but records are read before they are encoded. Small records are several times
// larger stored than encoded. This estimate decides how much to read; the encoder enforces the exact limit.

import type { RecordCursor, RecordRange } from '../../port/index.ts';
import { isPrivateAttribute } from '../../records/private-attributes.ts';
import { BATCH_HEADER_BYTES } from '../records/record-batch.ts';
import { currentHeaderByteLength } from '../records/record-headers.ts';
import {
  RECORD_BYTES_MIN,
  STAMP_BYTES,
  STORED_BATCH_FRAME_BYTES,
  STORED_RECORD_BYTES_MIN,
} from '../records/record-sizes.ts';
import { varintByteLength, varlongByteLength } from '../wire/varint.ts';

const RECORDS_PER_SAMPLE = 32;
/** Offset deltas below this take one byte. */
const ONE_BYTE_DELTAS = 64;

export interface EncodedSize {
  readonly bytes: number;
  /** The size of the smallest batch, including its records below `fromOffset`; 0 if there is none. */
  readonly batchBytesMin: number;
}

/**
 * Estimates the encoded size of the records from `fromOffset` on, from the batch frames and a sample of the records.
 * @param isMerged the range will be encoded together with the records before it
 */
export function estimateEncodedSize(
  cursor: RecordCursor,
  range: RecordRange,
  fromOffset: number,
  isMerged = false,
): EncodedSize {
  let bytes = 0;
  let batchBytesMin = 0;
  let savedBytes = 0;
  let stampBytes = 0;
  let recordsUntilSample = 0;
  let mergedCount = 0;
  let baseTimestampMs = 0;
  let mayMerge = isMerged;
  cursor.reset(range);
  while (cursor.nextBatch()) {
    const { batchRecordCount: count, batchBaseOffset, batchLastOffset } = cursor;
    if (count === 0 || batchLastOffset < fromOffset) continue;
    if (recordsUntilSample <= 0 && cursor.nextRecord()) {
      // Only a batch's first record is sure to store an arrival stamp, so the second is the better sample.
      const firstSavedBytes = bytesSavedByEncoding(cursor);
      stampBytes = cursor.arrivalStamp > 0 ? STAMP_BYTES : 0;
      savedBytes = cursor.nextRecord() ? bytesSavedByEncoding(cursor) : firstSavedBytes - stampBytes;
      recordsUntilSample = RECORDS_PER_SAMPLE;
    }
    recordsUntilSample -= count;
    if (!mayMerge || cursor.batchProducerId >= 0) {
      bytes += BATCH_HEADER_BYTES;
      mergedCount = 0;
    }
    mayMerge = cursor.batchProducerId < 0;
    if (mergedCount === 0) baseTimestampMs = cursor.batchFirstTimestampMs;
    mergedCount += count;
    const longDeltaBytes =
      Math.min(count, Math.max(0, mergedCount - ONE_BYTE_DELTAS)) +
      count * (varlongByteLength(cursor.batchFirstTimestampMs - baseTimestampMs) - 1);
    const recordBytes = cursor.batchByteLength - STORED_BATCH_FRAME_BYTES - stampBytes - count * savedBytes;
    const share = Math.min(1, (batchLastOffset + 1 - fromOffset) / (batchLastOffset + 1 - batchBaseOffset));
    const batchBytes = Math.max(count * RECORD_BYTES_MIN, recordBytes) + longDeltaBytes;
    if (batchBytesMin === 0 || batchBytes < batchBytesMin) batchBytesMin = batchBytes;
    bytes += share * batchBytes;
  }
  return { bytes: Math.ceil(bytes), batchBytesMin };
}

/** The current record's stored size minus its encoded size, if its deltas take one byte each. */
function bytesSavedByEncoding(cursor: RecordCursor): number {
  // The length of a key or header value takes one more byte when stored.
  let bytes = STORED_RECORD_BYTES_MIN - RECORD_BYTES_MIN + (cursor.keyStart < 0 ? 0 : 1) + cursor.headerCount;
  // A long value lengthens two varints: its own length and the record's.
  bytes -= 2 * (varintByteLength(cursor.valueEnd - cursor.valueStart) - 1);
  bytes += cursor.attributesEnd - cursor.attributesStart;
  while (cursor.nextAttribute()) if (!isPrivateAttribute(cursor)) bytes -= currentHeaderByteLength(cursor);
  return bytes;
}
