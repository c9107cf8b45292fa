// Converts between Kafka's record batches and the hub's records: the two hot paths of this front end.
//
// Produce: validateBatch → decompressBatch (may go to the thread pool) → writeRecords inside `Partition.append`.
// Fetch: encodeBatches, from a range of stored batches to uncompressed v2 batches.

import { PLAIN_LIMIT, PLAIN_RECORDS_MAX, PlainRecords } from '../../../storage/base/plain-records.ts';
import type { Acks, BatchOptions, RecordCursor, RecordRange, RecordWriter } from '../../port/index.ts';
import { recordAttributes } from '../../records/schema-attribute.ts';
import { isControlName } from '../../writes/header-checks.ts';
import { type BatchEncoder, OFFSET_DELTA_MAX } from './batch-encoder.ts';
import { COMPRESSION, decompress } from './compression.ts';
import type { DecompressionGate } from './decompression-limits.ts';
import { encodeEmptyRange } from './empty-range.ts';
import { type InvalidRecord, invalidRecord, RecordsError, tooLarge } from './errors.ts';
import { BATCH_HEADER_BYTES, checkBatchCrc, type RecordBatch, readRecordBatch } from './record-batch.ts';
import { encodeRecordWithHeaders, PreviousHeaders } from './record-headers.ts';
import { RecordReader } from './record-reader.ts';
import {
  RECORD_BYTES_MIN,
  STAMP_BYTES,
  STORED_BATCH_FRAME_BYTES,
  STORED_RECORD_BYTES_MIN,
} from './record-sizes.ts';

/** Upper bounds on the bytes that storage adds per record and per batch, used to compute `byteLengthHint`. */
const STORED_RECORD_BYTES = 48;
const STORED_BATCH_BYTES = 256;
/** A batch can be written without yielding, and millions of empty headers compress to a few kilobytes. */
const COMPRESSED_HEADERS_MAX = 1_000_000;
/** Limit on record errors reported per batch. */
export const RECORD_ERRORS_MAX = 100;

/**
 * Validates the bounds, size, checksum and header of a produced batch, as Kafka does. `writeRecords` validates its
 * records. Throws RecordsError.
 */
export function validateBatch(
  records: Buffer | null,
  limits: { readonly batchBytesMax: number },
): RecordBatch {
  if (records === null || records.length === 0) throw invalidRecord('The partition has no record batch');
  const batch = readRecordBatch(records, 0, records.length);
  if (batch.end - batch.start > limits.batchBytesMax) {
    throw tooLarge(
      `The batch is ${batch.end - batch.start} bytes, which is larger than max.message.bytes (${limits.batchBytesMax})`,
    );
  }
  checkBatchCrc(batch);
  if (batch.end !== records.length) throw invalidRecord('Only one record batch per partition is allowed');
  if (batch.baseOffset !== 0) throw invalidRecord(`The base offset must be 0, but it is ${batch.baseOffset}`);
  if (batch.recordCount <= 0) throw invalidRecord(`Invalid record count ${batch.recordCount}`);
  if (batch.lastOffsetDelta !== batch.recordCount - 1) {
    throw invalidRecord(
      `Inconsistent batch: ${batch.recordCount} records, ${batch.lastOffsetDelta + 1} offsets`,
    );
  }
  if (batch.isControl) throw invalidRecord('Clients are not allowed to write control records');
  const hasProducerId = batch.producerId >= 0;
  if (hasProducerId && (batch.producerEpoch < 0 || batch.baseSequence < 0)) {
    throw invalidRecord(`Invalid producer epoch ${batch.producerEpoch} or sequence ${batch.baseSequence}`);
  }
  if (batch.isTransactional && !hasProducerId)
    throw invalidRecord('A transactional batch requires a producer id');
  return batch;
}

/**
 * Returns the input for {@link writeRecords}: the decompressed records, or `batch.bytes` itself for an uncompressed
 * batch, which saves allocating a view. Throws or rejects with RecordsError.
 */
export function decompressBatch(
  batch: RecordBatch,
  outputBytesMax: number,
  gate?: DecompressionGate,
): Buffer | Promise<Buffer> {
  if (batch.compression === COMPRESSION.none) return batch.bytes;
  const section = batch.bytes.subarray(batch.start + BATCH_HEADER_BYTES, batch.end);
  return decompress(batch.compression, section, outputBytesMax, gate);
}

export function estimateStoredBytes(batch: RecordBatch, section: Buffer): number {
  // The count is not validated yet, so cap it at one record per byte.
  const recordCount = Math.min(batch.recordCount, section.length);
  return STORED_BATCH_BYTES + section.length + recordCount * STORED_RECORD_BYTES;
}

export function toBatchOptions(
  batch: RecordBatch,
  section: Buffer,
  acks: Acks,
  logAppendTime: boolean,
  user?: string,
  stagedBytes?: number,
): BatchOptions {
  const byteLengthHint = estimateStoredBytes(batch, section);
  if (batch.producerId < 0) return { acks, logAppendTime, byteLengthHint, stagedBytes };
  return {
    acks,
    logAppendTime,
    byteLengthHint,
    stagedBytes,
    producerId: batch.producerId,
    producerEpoch: batch.producerEpoch,
    baseSequence: batch.baseSequence,
    recordCount: batch.recordCount,
    transactional: batch.isTransactional,
    user,
  };
}

/** Safe to share, because they are used only synchronously. */
const recordReader = new RecordReader();
const plainRecords = new PlainRecords();
const NO_ERRORS: readonly InvalidRecord[] = [];

/** Positions a reader, by default the shared one, before the first record of `section`, the result of {@link decompressBatch}. */
export function resetRecordReader(batch: RecordBatch, section: Buffer, reader = recordReader): RecordReader {
  const isWholeBatch = section === batch.bytes;
  if (isWholeBatch) reader.reset(section, batch.start + BATCH_HEADER_BYTES, batch.end, batch.recordCount);
  else {
    const headersMax = Math.max(COMPRESSED_HEADERS_MAX, batch.end - batch.start);
    reader.reset(section, 0, section.length, batch.recordCount, headersMax);
  }
  return reader;
}

export interface WriteOptions {
  /** Replaces the producer's timestamps when the topic uses LogAppendTime. */
  readonly logAppendTimeMs?: number;
  /** Earlier timestamps are rejected (KIP-937). Records without a timestamp are exempt. */
  readonly earliestTimestampMs?: number;
  /** Later timestamps are rejected. */
  readonly latestTimestampMs?: number;
  /** Set for compacted topics. */
  readonly requireKeys?: boolean;
  /** Indexes of the records that get the attribute `CONFINED_COPY`. */
  readonly confinedIndexes?: ReadonlySet<number> | undefined;
  /** By record index; see `ValidValue.schemaId`. */
  readonly schemaIds?: readonly (Buffer | undefined)[] | undefined;
}

/**
 * Validates and writes a batch's records inside `Partition.append`. A RecordsError cancels the whole append.
 * @returns whether a record has a control header; see {@link isControlName}
 */
export function writeRecords(
  writer: RecordWriter,
  batch: RecordBatch,
  section: Buffer,
  options: WriteOptions = {},
): boolean {
  const reader = resetRecordReader(batch, section);
  return writePart(writer, batch, reader, writer.stage(section), options, 0, batch.recordCount + 1);
}

/** Like {@link writeRecords}, but yields where it can pause. An error lists only some of the invalid records. */
export function* writeRecordsInParts(
  writer: RecordWriter,
  batch: RecordBatch,
  section: Buffer,
  options: WriteOptions,
): Generator<void, boolean> {
  const reader = resetRecordReader(batch, section, new RecordReader());
  const sourceBase = writer.stage(section);
  let hasControlHeaders = false;
  for (let start = 0; start <= batch.recordCount; start += PLAIN_RECORDS_MAX) {
    if (writePart(writer, batch, reader, sourceBase, options, start, start + PLAIN_RECORDS_MAX))
      hasControlHeaders = true;
    yield;
  }
  return hasControlHeaders;
}

/** Writes the records `[start, end)`. The last part must end beyond the record count, so that trailing bytes are found. */
function writePart(
  writer: RecordWriter,
  batch: RecordBatch,
  reader: RecordReader,
  sourceBase: number,
  options: WriteOptions,
  start: number,
  end: number,
): boolean {
  const { baseTimestampMs } = batch;
  const logAppendTimeMs = options.logAppendTimeMs ?? -1;
  const earliestTimestampMs = options.earliestTimestampMs ?? Number.NEGATIVE_INFINITY;
  const latestTimestampMs = options.latestTimestampMs ?? Number.MAX_SAFE_INTEGER;
  const { requireKeys = false, confinedIndexes, schemaIds } = options;
  const hasAttributes = confinedIndexes !== undefined || schemaIds !== undefined;
  // As in Kafka, a producer's LogAppendTime flag is an error on a LogAppendTime topic and is otherwise ignored.
  const hasIllegalTimestampType = batch.isLogAppendTime && logAppendTimeMs >= 0;
  const source = writer.staged;
  let hasControlHeaders = false;
  let keyErrors: readonly InvalidRecord[] = NO_ERRORS;
  let timestampErrors: readonly InvalidRecord[] = NO_ERRORS;
  const acceptsPlainTimes =
    logAppendTimeMs < 0 &&
    baseTimestampMs >= Math.max(0, earliestTimestampMs) &&
    baseTimestampMs + PLAIN_LIMIT <= Math.min(latestTimestampMs, Number.MAX_SAFE_INTEGER);
  const plainEnd =
    acceptsPlainTimes && !hasAttributes
      ? writePlainRecords(writer, reader, baseTimestampMs, sourceBase, requireKeys, start, end)
      : start;
  for (let index = plainEnd; index < end && reader.next(); index++) {
    if (reader.offsetDelta !== index)
      throw invalidRecord(`Record ${index} has invalid offset delta ${reader.offsetDelta}`);
    const timestampMs = logAppendTimeMs >= 0 ? logAppendTimeMs : baseTimestampMs + reader.timestampDelta;
    if (timestampMs < -1 || timestampMs > Number.MAX_SAFE_INTEGER) {
      throw new RecordsError('invalid-timestamp', `Record ${index} has invalid timestamp ${timestampMs}`);
    }
    const isInvalidTimestamp =
      logAppendTimeMs >= 0
        ? hasIllegalTimestampType
        : timestampMs > latestTimestampMs || (timestampMs < earliestTimestampMs && timestampMs >= 0);
    if (isInvalidTimestamp && timestampErrors.length < RECORD_ERRORS_MAX) {
      const direction = timestampMs > latestTimestampMs ? 'in the future' : 'in the past';
      const message = hasIllegalTimestampType
        ? 'Producer should not set timestamp type to LogAppendTime'
        : `Timestamp ${timestampMs} is too far ${direction}`;
      timestampErrors = [...timestampErrors, { recordIndex: index, message }];
    }
    if (requireKeys && reader.keyStart < 0 && keyErrors.length < RECORD_ERRORS_MAX) {
      keyErrors = [...keyErrors, { recordIndex: index, message: 'Compacted topic requires a key' }];
    }
    const { keyStart, valueStart, headerCount } = reader;
    if (keyStart < 0) writer.startRecord(timestampMs, source, -1, -1, headerCount);
    else
      writer.startRecord(timestampMs, source, keyStart + sourceBase, reader.keyEnd + sourceBase, headerCount);
    while (reader.nextHeader()) {
      const { nameStart, nameEnd, headerValueStart } = reader;
      hasControlHeaders ||= isControlName(source, nameStart + sourceBase, nameEnd + sourceBase);
      if (headerValueStart < 0) writer.header(source, nameStart + sourceBase, nameEnd + sourceBase, -1, -1);
      else {
        writer.header(
          source,
          nameStart + sourceBase,
          nameEnd + sourceBase,
          headerValueStart + sourceBase,
          reader.headerValueEnd + sourceBase,
        );
      }
    }
    const attributes = hasAttributes
      ? recordAttributes(schemaIds?.[index], confinedIndexes?.has(index))
      : null;
    if (valueStart < 0) writer.endRecord(source, -1, -1, attributes);
    else writer.endRecord(source, valueStart + sourceBase, reader.valueEnd + sourceBase, attributes);
  }
  if (timestampErrors.length > 0)
    throw new RecordsError('invalid-timestamp', 'One or more records have an invalid timestamp', {
      recordErrors: timestampErrors,
    });
  if (keyErrors.length > 0)
    throw new RecordsError('invalid-record', 'Compacted topic cannot accept message without key', {
      recordErrors: keyErrors,
    });
  return hasControlHeaders;
}

/** Writes the plain records at the start of a part, which usually has no others. Returns the next index. */
function writePlainRecords(
  writer: RecordWriter,
  reader: RecordReader,
  baseTimestampMs: number,
  sourceBase: number,
  requiresKey: boolean,
  start: number,
  end: number,
): number {
  plainRecords.baseTimestampMs = baseTimestampMs;
  for (let total = start; ;) {
    const count = reader.nextPlainRecords(plainRecords, total, requiresKey);
    if (count > 0) writer.plainRecords(plainRecords, count, sourceBase);
    total += count;
    if (count < PLAIN_RECORDS_MAX || total >= end) return total;
  }
}

/** Batches without a producer id are merged up to this encoded size. */
const MERGED_BYTES_MAX = 256 * 1024;
/** Producer sequence numbers wrap to 0 after the largest int32. */
const SEQUENCE_MODULUS = 2 ** 31;
const UNLIMITED = Number.POSITIVE_INFINITY;

/**
 * Smallest limit at which a batch is split; equal to the Java producer's default `batch.size`. Every part costs a read of
 * the whole stored batch, so a tiny fetch limit must not result in one fetch per record.
 */
export const SPLIT_BYTES_MIN = 16 * 1024;

export interface EncodeOptions {
  /** Records below this offset are omitted. */
  readonly fromOffset: number;
  /** Output limit. The first stored batch is split if it does not fit; a later one is left for the next fetch. */
  readonly bytesMax: number;
  /** Guarantees progress (KIP-74): the first batch may exceed `bytesMax`, up to SPLIT_BYTES_MIN or a single record. */
  readonly atLeastOne: boolean;
  /** The range follows other records of its partition in the response, so none of its batches is split. */
  readonly isContinuation?: boolean;
}

export interface EncodedBatches {
  /** A view of the encoder's arena, valid until its `reset`. */
  readonly bytes: Buffer;
  readonly nextOffset: number;
  /** Records encoded, excluding control records. */
  readonly records: number;
}

/**
 * Appends a range of stored batches to the encoder as uncompressed v2 batches, preserving offsets and gaps. Batches
 * with a producer id stay separate to keep their sequence numbers; others are merged.
 *
 * A batch that was produced compressed can be far larger than a consumer accepts, so it is split across fetches. Each
 * part keeps the producer id, epoch and transactional flag, and each record keeps its sequence number.
 */
export function encodeBatches(
  encoder: BatchEncoder,
  cursor: RecordCursor,
  range: RecordRange,
  options: EncodeOptions,
): EncodedBatches {
  const { fromOffset, bytesMax, atLeastOne, isContinuation = false } = options;
  const outputStart = encoder.length;
  let nextOffset = fromOffset;
  let emptyStartOffset = -1;
  let records = 0;
  const openBatch = new OpenBatch(encoder);
  const previousHeaders = new PreviousHeaders();
  cursor.reset(range);
  const splitBytes = Math.max(bytesMax, SPLIT_BYTES_MIN);
  const maySplit = atLeastOne || (!isContinuation && bytesMax >= SPLIT_BYTES_MIN);
  // Copying the whole range is not worthwhile if less than half of it fits the output.
  if (!isContinuation && range.end - range.start > 2 * splitBytes) encoder.borrow(range.bytes);
  else encoder.stage(range.bytes, range.start, range.end);
  while (cursor.nextBatch()) {
    if (cursor.batchLastOffset < fromOffset) continue;
    if (!seekRecord(cursor, fromOffset)) {
      // Compaction emptied this batch. Consumers see an offset gap.
      if (emptyStartOffset < 0) emptyStartOffset = Math.max(fromOffset, cursor.batchBaseOffset);
      openBatch.extend(cursor.batchLastOffset);
      nextOffset = cursor.batchLastOffset + 1;
      continue;
    }
    const byteLength = encoder.length - outputStart;
    const fits = byteLength + cursor.batchByteLength <= bytesMax;
    // The stored size is only an upper bound. A batch that may still fit is encoded separately, so that it can be undone.
    const isTrial = !fits && (byteLength > 0 || !maySplit);
    if (isTrial) {
      if (byteLength + optimisticByteLength(cursor) > bytesMax) break;
      openBatch.close();
    }
    const isWhole = fits || isTrial;
    let batchRecords = 0;
    openBatch.mergeOrStart(cursor, fromOffset);
    if (cursor.batchIsControl) {
      encoder.controlRecord(
        cursor.offset,
        cursor.timestampMs,
        cursor.batchAborts,
        cursor.controlCoordinatorEpoch,
      );
    } else {
      const lengthMax = isWhole ? UNLIMITED : outputStart + splitBytes;
      if (!encodeRecord(encoder, cursor, previousHeaders, atLeastOne ? UNLIMITED : lengthMax)) {
        openBatch.discard();
        break;
      }
      let hasMore: boolean;
      let lastOffset: number;
      do {
        batchRecords++;
        // Only a split needs `lastOffset`, so plain records need not update it.
        lastOffset = cursor.offset;
        if (isWhole && cursor.headerCount + cursor.attributeCount === 0)
          batchRecords += encoder.plainRecords(cursor);
        hasMore = cursor.nextRecord();
      } while (hasMore && encodeRecord(encoder, cursor, previousHeaders, lengthMax));
      if (hasMore) {
        records += batchRecords;
        nextOffset = lastOffset + 1;
        openBatch.close(lastOffset);
        break;
      }
    }
    if (isTrial && encoder.length - outputStart > bytesMax) {
      openBatch.discard();
      break;
    }
    records += batchRecords;
    nextOffset = cursor.batchLastOffset + 1;
  }
  openBatch.close();
  if (emptyStartOffset >= 0 && encoder.length === outputStart)
    encodeEmptyRange(encoder, emptyStartOffset, nextOffset);
  return { bytes: encoder.slice(outputStart), nextOffset, records };
}

/** A low estimate of the current batch's encoded size. */
function optimisticByteLength({ batchByteLength, batchRecordCount }: RecordCursor): number {
  const contentBytes =
    batchByteLength - STORED_BATCH_FRAME_BYTES - STAMP_BYTES - batchRecordCount * STORED_RECORD_BYTES_MIN;
  return BATCH_HEADER_BYTES + Math.max(contentBytes, batchRecordCount * RECORD_BYTES_MIN);
}

/** The v2 batch that stored batches are being encoded into. */
class OpenBatch {
  readonly #encoder: BatchEncoder;
  #isOpen = false;
  #start = 0;
  #baseOffset = 0;
  #lastOffset = 0;
  #logAppendTimeMs = -1;

  isUnmergeable = false;
  leaderEpoch = -1;
  isLogAppendTime = false;
  isTransactional = false;
  isControl = false;
  producerId = -1;
  producerEpoch = -1;
  baseSequence = -1;

  constructor(encoder: BatchEncoder) {
    this.#encoder = encoder;
  }

  /** Merges the cursor's stored batch into the open batch if possible; otherwise starts a new one. */
  mergeOrStart(cursor: RecordCursor, fromOffset: number): void {
    const isUnmergeable = cursor.batchProducerId >= 0 || cursor.batchIsTransactional || cursor.batchIsControl;
    if (!this.#isOpen || isUnmergeable || !this.#canMerge(cursor)) {
      this.close();
      this.#isOpen = true;
      this.#start = this.#encoder.length;
      this.#baseOffset = Math.max(cursor.batchBaseOffset, fromOffset);
      this.#logAppendTimeMs = cursor.batchMaxTimestampMs;
      this.isUnmergeable = isUnmergeable;
      this.leaderEpoch = cursor.batchLeaderEpoch;
      this.isLogAppendTime = cursor.batchIsLogAppendTime;
      this.isTransactional = cursor.batchIsTransactional;
      this.isControl = cursor.batchIsControl;
      this.producerId = cursor.batchProducerId;
      this.producerEpoch = cursor.batchProducerEpoch;
      const skippedOffsets = this.#baseOffset - cursor.batchBaseOffset;
      this.baseSequence =
        cursor.batchBaseSequence < 0 ? -1 : (cursor.batchBaseSequence + skippedOffsets) % SEQUENCE_MODULUS;
      this.#encoder.startBatch(this.#baseOffset);
    }
    this.#lastOffset = cursor.batchLastOffset;
  }

  /** Extends a mergeable batch over offsets that have no records. */
  extend(lastOffset: number): void {
    if (this.#isOpen && !this.isUnmergeable && lastOffset - this.#baseOffset <= OFFSET_DELTA_MAX) {
      this.#lastOffset = lastOffset;
    }
  }

  close(lastOffset = this.#lastOffset): void {
    if (this.#isOpen) this.#encoder.endBatch(lastOffset, this);
    this.#isOpen = false;
  }

  discard(): void {
    this.#encoder.discardBatch();
    this.#isOpen = false;
  }

  #canMerge(cursor: RecordCursor): boolean {
    return (
      !this.isUnmergeable &&
      this.leaderEpoch === cursor.batchLeaderEpoch &&
      this.isLogAppendTime === cursor.batchIsLogAppendTime &&
      // Under LogAppendTime, consumers use the batch's maximum timestamp for every record.
      (!this.isLogAppendTime || this.#logAppendTimeMs === cursor.batchMaxTimestampMs) &&
      cursor.batchLastOffset - this.#baseOffset <= OFFSET_DELTA_MAX &&
      this.#encoder.length - this.#start < MERGED_BYTES_MAX
    );
  }
}

/** Advances to the current batch's first record at or above `offset`. Returns false if there is none. */
function seekRecord(cursor: RecordCursor, offset: number): boolean {
  while (cursor.nextRecord()) {
    if (cursor.offset >= offset) return true;
  }
  return false;
}

/** Encodes the current record. Returns false if it would take the encoder's length above `lengthMax`. */
function encodeRecord(
  encoder: BatchEncoder,
  cursor: RecordCursor,
  previousHeaders: PreviousHeaders,
  lengthMax: number,
): boolean {
  return cursor.headerCount === 0 && cursor.attributeCount === 0
    ? encoder.record(cursor, 0, 0, lengthMax)
    : encodeRecordWithHeaders(encoder, cursor, previousHeaders, lengthMax);
}
