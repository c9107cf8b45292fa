// An allocation-free cursor over stored batches and records (docs/internals/storage-format.md). Ranges arrive verified, but
// lengths are still checked so that a bug elsewhere cannot expose unrelated bytes.

import type { RecordRange } from '../base/log-types.ts';
import {
  KEY_LENGTH,
  KEY_START,
  OFFSET_DELTA,
  PLAIN_LIMIT,
  PLAIN_RECORD_FIELDS,
  PLAIN_RECORDS_MAX,
  type PlainRecords,
  TIMESTAMP_DELTA,
  VALUE_LENGTH,
  VALUE_START,
} from '../base/plain-records.ts';
import { StorageError } from '../errors.ts';
import { AbortedBatches } from './aborted-batches.ts';
import { StampScanner } from './arrival-stamp.ts';
import type { AttributeFilter } from './attribute-filter.ts';
import { type ControlRecord, decodeControlRecord } from './control-record.ts';
import {
  ATTRIBUTE_ABORTS,
  ATTRIBUTE_CONTROL,
  ATTRIBUTE_LOG_APPEND_TIME,
  ATTRIBUTE_TRANSACTIONAL,
  BATCH_ATTRIBUTES_AT,
  BATCH_BASE_SEQUENCE_AT,
  BATCH_FIRST_TIMESTAMP_AT,
  BATCH_FRAME_BYTES,
  BATCH_LAST_OFFSET_DELTA_AT,
  BATCH_LEADER_EPOCH_AT,
  BATCH_PRODUCER_EPOCH_AT,
  BATCH_PRODUCER_ID_AT,
  BATCH_RECORD_COUNT_AT,
  batchByteLengthAt,
  batchMaxTimestampAt,
  FRAME_FIXED_BYTES,
  FRAME_METADATA_AT,
  FRAME_METADATA_LEN_AT,
  FRAME_TOTAL_LEN_AT,
  looksLikeBatch,
  MSGPACK_INT64,
  MSGPACK_NIL,
  RECORD_FLAG_NULL_VALUE,
  RECORD_KEY_AT,
  RECORD_METADATA_ARRAY,
  RECORD_TIMESTAMP_AT,
  readInt64,
  viewOf,
} from './frame.ts';
import { LengthPrefix } from './message-pack.ts';

/** Size of the smallest record metadata: array prefix, flags, int64 timestamp, null key and empty header array. */
const METADATA_BYTES_MIN = 1 + 1 + 9 + 1 + 1;

/** The first three bytes of the metadata of a record whose value is not null. */
const PLAIN_METADATA = (RECORD_METADATA_ARRAY << 16) | MSGPACK_INT64;
const MSGPACK_BIN_8 = 0xc4;
const MSGPACK_EMPTY_ARRAY = 0x90;

const NO_BYTES = Buffer.alloc(0);
const NO_VIEW = viewOf(NO_BYTES);

/**
 * Implements the RecordCursor that protocols use. A null key or value has position −1. Reuse an instance with `reset`.
 */
export class BatchCursor {
  bytes: Buffer = NO_BYTES;
  batchBaseOffset = -1;
  /** Last offset that the batch covers, even if compaction removed that record. */
  batchLastOffset = -1;
  batchRecordCount = 0;
  batchMaxTimestampMs = -1;
  batchFirstTimestampMs = -1;
  batchLeaderEpoch = -1;
  batchIsTransactional = false;
  batchIsControl = false;
  /** Whether the batch is an abort marker. */
  batchAborts = false;
  /** −1 unless the batch is a transaction marker. */
  controlCoordinatorEpoch = -1;
  controlRecord: ControlRecord | undefined = undefined;
  batchIsLogAppendTime = false;
  batchProducerId = -1;
  batchProducerEpoch = -1;
  batchBaseSequence = -1;
  /** Size of the current batch, including its header frame. */
  batchByteLength = 0;
  batchStart = 0;

  offset = -1;
  timestampMs = -1;
  recordStart = -1;
  recordEnd = -1;
  keyStart = -1;
  keyEnd = -1;
  valueStart = -1;
  valueEnd = -1;
  headerCount = 0;
  attributeCount = 0;
  attributesStart = 0;
  attributesEnd = 0;

  /** Position of the current header or attribute. */
  nameStart = -1;
  nameEnd = -1;
  itemStart = -1;
  itemEnd = -1;

  readonly #prefix = new LengthPrefix();
  readonly #stamps = new StampScanner();
  #view: DataView = NO_VIEW;
  #end = 0;
  #batchEnd = 0;
  #inheritedStamp: number | undefined;
  #committedOnly = false;
  #aborted: AbortedBatches | undefined;
  #recordsLeft = 0;
  #nextRecordAt = 0;
  #headersAt = 0;
  #headersEnd = 0;
  #headersLeft = 0;
  #nextHeaderAt = 0;
  #attributesAt = 0;
  #attributesLeft = 0;
  #nextAttributeAt = 0;

  get view(): DataView {
    return this.#view;
  }

  reset(range: RecordRange): void {
    if (range.bytes !== this.bytes) {
      this.bytes = range.bytes;
      this.#view = range.view ?? viewOf(range.bytes);
    }
    this.#end = range.end;
    this.#batchEnd = range.start;
    this.#recordsLeft = 0;
    this.#inheritedStamp = range.inheritedStamp;
    this.#committedOnly = range.committedOnly === true;
    this.#aborted =
      this.#committedOnly && range.aborted !== undefined ? new AbortedBatches(range.aborted) : undefined;
  }

  /** Advances to the next batch, or returns false. In a `committedOnly` range, skips control and aborted batches. */
  nextBatch(): boolean {
    if (!this.#committedOnly) return this.#stepBatch();
    while (this.#stepBatch()) {
      if (this.batchIsControl) continue;
      const isAborted =
        this.batchIsTransactional && this.#aborted?.has(this.batchProducerId, this.batchBaseOffset) === true;
      if (!isAborted) return true;
    }
    return false;
  }

  /** Like {@link nextBatch}, but first passes over the batches below `endOffset` that the filter rejects. */
  nextBatchFor(filter: AttributeFilter, endOffset: number): boolean {
    this.#batchEnd = filter.skip(this.#view, this.#batchEnd, this.#end, endOffset);
    return this.nextBatch();
  }

  #stepBatch(): boolean {
    const at = this.#batchEnd;
    if (at >= this.#end) return false;
    const view = this.#view;
    if (at + BATCH_FRAME_BYTES > this.#end || !looksLikeBatch(view, at)) throw corruptAt(at, 'a batch frame');
    const byteLength = batchByteLengthAt(view, at);
    if (at + byteLength > this.#end) throw corruptAt(at, 'a complete batch');
    const attributes = view.getUint16(at + BATCH_ATTRIBUTES_AT);
    this.batchStart = at;
    this.batchByteLength = byteLength;
    this.batchBaseOffset = readInt64(view, at);
    this.batchLastOffset = this.batchBaseOffset + view.getUint32(at + BATCH_LAST_OFFSET_DELTA_AT);
    this.batchRecordCount = view.getUint32(at + BATCH_RECORD_COUNT_AT);
    this.batchFirstTimestampMs = readInt64(view, at + BATCH_FIRST_TIMESTAMP_AT);
    this.batchMaxTimestampMs = batchMaxTimestampAt(view, at);
    this.batchLeaderEpoch = view.getUint32(at + BATCH_LEADER_EPOCH_AT);
    this.batchProducerId = readInt64(view, at + BATCH_PRODUCER_ID_AT);
    this.batchProducerEpoch = view.getInt16(at + BATCH_PRODUCER_EPOCH_AT);
    this.batchBaseSequence = view.getInt32(at + BATCH_BASE_SEQUENCE_AT);
    this.batchIsTransactional = (attributes & ATTRIBUTE_TRANSACTIONAL) !== 0;
    this.batchIsControl = (attributes & ATTRIBUTE_CONTROL) !== 0;
    this.batchIsLogAppendTime = (attributes & ATTRIBUTE_LOG_APPEND_TIME) !== 0;
    this.batchAborts = (attributes & ATTRIBUTE_ABORTS) !== 0;
    this.controlRecord = this.batchIsControl ? decodeControlRecord(view, at, byteLength) : undefined;
    this.controlCoordinatorEpoch = this.controlRecord?.coordinatorEpoch ?? -1;
    this.#batchEnd = at + byteLength;
    this.#nextRecordAt = at + BATCH_FRAME_BYTES;
    this.#recordsLeft = this.batchRecordCount;
    this.#stamps.reset(this.#nextRecordAt, this.#inheritedStamp);
    return true;
  }

  nextRecord(): boolean {
    if (this.#recordsLeft === 0) return false;
    const view = this.#view;
    const at = this.#nextRecordAt;
    if (at + FRAME_FIXED_BYTES > this.#batchEnd) throw corruptAt(at, 'a record frame');
    const frameEnd = at + FRAME_FIXED_BYTES + view.getUint32(at + FRAME_TOTAL_LEN_AT);
    const metadataAt = at + FRAME_METADATA_AT;
    const metadataEnd = metadataAt + view.getUint32(at + FRAME_METADATA_LEN_AT);
    if (frameEnd > this.#batchEnd || metadataEnd + 8 > frameEnd)
      throw corruptAt(at, 'a complete record frame');
    this.offset = readInt64(view, at);
    this.recordStart = at;
    this.recordEnd = frameEnd;
    const attributesAt = metadataEnd + 4;
    const attributesEnd = attributesAt + view.getUint32(metadataEnd);
    if (attributesEnd + 4 > frameEnd) throw corruptAt(metadataEnd, 'protocol data within its frame');
    const valueStart = attributesEnd + 4;
    if (valueStart + view.getUint32(attributesEnd) !== frameEnd)
      throw corruptAt(attributesEnd, 'a value that extends to the end of its frame');

    this.#readMetadata(metadataAt, metadataEnd);
    const isNull = (view.getUint8(metadataAt + 1) & RECORD_FLAG_NULL_VALUE) !== 0;
    this.valueStart = isNull ? -1 : valueStart;
    this.valueEnd = isNull ? -1 : frameEnd;
    this.attributeCount = 0;
    this.attributesStart = attributesAt;
    this.#attributesAt = attributesAt;
    this.attributesEnd = attributesEnd;
    if (attributesEnd > attributesAt) this.#readAttributeCount(attributesAt);
    this.#attributesLeft = this.attributeCount;
    this.#nextAttributeAt = this.#attributesAt;
    this.#nextRecordAt = frameEnd;
    this.#recordsLeft--;
    return true;
  }

  get arrivalStamp(): number {
    return this.arrival.stamp;
  }

  get arrival(): Readonly<Pick<StampScanner, 'stamp' | 'holderAt' | 'isTimed'>> {
    return this.#stamps.scanTo(this.#view, this.recordStart);
  }

  /** Stops before any record that it cannot describe, including a corrupt one, which `nextRecord` then reports. */
  nextPlainRecords({ baseOffset, baseTimestampMs, entries }: PlainRecords): number {
    const view = this.#view;
    // `| 0` makes V8 use integer arithmetic.
    const batchEnd = this.#batchEnd | 0;
    const countMax = Math.min(this.#recordsLeft, PLAIN_RECORDS_MAX) | 0;
    // The deltas come from the low halves of the 64-bit fields. A record whose high half differs takes the general path.
    const offsetHigh = Math.floor(baseOffset / 2 ** 32) | 0;
    const timestampHigh = Math.floor(baseTimestampMs / 2 ** 32) | 0;
    const offsetLow = baseOffset | 0;
    const timestampLow = baseTimestampMs | 0;
    if (Math.max(offsetLow >>> 0, timestampLow >>> 0) > 2 ** 32 - PLAIN_LIMIT) return 0;
    const startMax = (batchEnd - FRAME_FIXED_BYTES - METADATA_BYTES_MIN) | 0;
    let at = this.#nextRecordAt | 0;
    let count = 0;
    for (; count < countMax && at <= startMax; count++) {
      if (view.getInt32(at + FRAME_METADATA_AT) >>> 8 !== PLAIN_METADATA) break;
      const keyPrefix = view.getUint16(at + RECORD_KEY_AT);
      const hasKey = keyPrefix !== ((MSGPACK_NIL << 8) | MSGPACK_EMPTY_ARRAY);
      const keyLength = hasKey ? keyPrefix & 0xff : -1;
      const headersAt = at + RECORD_KEY_AT + 2 + keyLength;
      const valueStart = headersAt + 1 + 4 + 4;
      if (
        hasKey &&
        (keyPrefix >> 8 !== MSGPACK_BIN_8 ||
          valueStart > batchEnd ||
          view.getUint8(headersAt) !== MSGPACK_EMPTY_ARRAY)
      )
        break;
      const valueLength = view.getInt32(valueStart - 4);
      const end = (valueStart + valueLength) | 0;
      if (view.getInt32(headersAt + 1) !== 0 || end > batchEnd) break;
      const metadataLength = keyLength + (METADATA_BYTES_MIN + 1);
      if (view.getInt32(at + FRAME_METADATA_LEN_AT) !== metadataLength) break;
      if (view.getInt32(at + FRAME_TOTAL_LEN_AT) !== ((metadataLength + valueLength) | 0)) break;
      if (view.getInt32(at) !== offsetHigh || view.getInt32(at + RECORD_TIMESTAMP_AT) !== timestampHigh)
        break;
      const offsetDelta = (view.getInt32(at + 4) - offsetLow) | 0;
      const timestampDelta = (view.getInt32(at + RECORD_TIMESTAMP_AT + 4) - timestampLow) | 0;
      if (((offsetDelta | timestampDelta | valueLength | (end - at)) & -PLAIN_LIMIT) !== 0) break;
      const entry = count * PLAIN_RECORD_FIELDS;
      entries[entry + OFFSET_DELTA] = offsetDelta;
      entries[entry + TIMESTAMP_DELTA] = timestampDelta;
      entries[entry + KEY_START] = at + RECORD_KEY_AT + 2;
      entries[entry + KEY_LENGTH] = keyLength;
      entries[entry + VALUE_START] = valueStart;
      entries[entry + VALUE_LENGTH] = valueLength;
      at = end;
    }
    this.#nextRecordAt = at;
    this.#recordsLeft -= count;
    return count;
  }

  nextHeader(): boolean {
    if (this.#headersLeft === 0) return false;
    this.#headersLeft--;
    this.#nextHeaderAt = this.#readItem(this.#nextHeaderAt, this.#headersEnd);
    return true;
  }

  rewindHeaders(): void {
    this.#headersLeft = this.headerCount;
    this.#nextHeaderAt = this.#headersAt;
  }

  /** Advances to the record's next source attribute (protocol-specific metadata), including private ones. */
  nextAttribute(): boolean {
    if (this.#attributesLeft === 0) return false;
    this.#attributesLeft--;
    this.#nextAttributeAt = this.#readItem(this.#nextAttributeAt, this.attributesEnd);
    return true;
  }

  rewindAttributes(): void {
    this.#attributesLeft = this.attributeCount;
    this.#nextAttributeAt = this.#attributesAt;
  }

  #readMetadata(at: number, end: number): void {
    const view = this.#view;
    // Reading a five-byte prefix stays in bounds: at least four bytes follow both the metadata and the attributes.
    const isComplete = end - at >= METADATA_BYTES_MIN;
    if (
      !isComplete ||
      view.getUint8(at) !== RECORD_METADATA_ARRAY ||
      view.getUint8(at + 2) !== MSGPACK_INT64
    ) {
      throw corruptAt(at, 'record metadata');
    }
    this.timestampMs = readInt64(view, at + 3);
    const prefix = this.#prefix;
    prefix.readBinOrNil(view, at + 11);
    let next = prefix.at;
    if (prefix.length < 0) {
      this.keyStart = -1;
      this.keyEnd = -1;
    } else {
      this.keyStart = next;
      next += prefix.length;
      this.keyEnd = next;
    }
    if (next >= end) throw corruptAt(at, 'a key within its metadata');
    prefix.readArray(view, next);
    this.headerCount = prefix.length >>> 1;
    this.#headersAt = prefix.at;
    this.#headersEnd = end;
    this.#headersLeft = this.headerCount;
    this.#nextHeaderAt = prefix.at;
  }

  #readAttributeCount(at: number): void {
    this.#prefix.readArray(this.#view, at);
    this.attributeCount = this.#prefix.length >>> 1;
    this.#attributesAt = this.#prefix.at;
  }

  /** Reads a name-value pair and returns the position of the next one. */
  #readItem(at: number, end: number): number {
    if (at >= end) throw corruptAt(at, 'another name-value pair');
    const prefix = this.#prefix;
    prefix.readStr(this.#view, at);
    this.nameStart = prefix.at;
    this.nameEnd = prefix.at + prefix.length;
    if (this.nameEnd >= end) throw corruptAt(at, 'a name within its frame');
    prefix.readBinOrNil(this.#view, this.nameEnd);
    if (prefix.length < 0) {
      this.itemStart = -1;
      this.itemEnd = -1;
      return prefix.at;
    }
    this.itemStart = prefix.at;
    this.itemEnd = prefix.at + prefix.length;
    if (this.itemEnd > end) throw corruptAt(at, 'a value within its frame');
    return this.itemEnd;
  }
}

function corruptAt(at: number, expected: string): StorageError {
  return new StorageError('corrupt', `expected ${expected} at byte ${at} of the range`);
}
