// Encodes a batch directly into a partition's newest chunk, without allocating per record (docs/internals/storage-format.md). The
// batch is invisible until `finish`, so an error needs no rollback. If it outgrows the chunk, it moves to a larger one;
// finished batches stay in place.

import { assert } from '../base/assert.ts';
import { assertNotFreed, CHECKS_BUFFERS } from '../base/free-buffer.ts';
import type { BatchOptions } from '../base/log-types.ts';
import {
  KEY_LENGTH,
  KEY_START,
  PLAIN_RECORD_FIELDS,
  type PlainRecords,
  TIMESTAMP_DELTA,
  VALUE_LENGTH,
  VALUE_START,
} from '../base/plain-records.ts';
import type { Chunk } from '../cache/tail-cache.ts';
import { StorageError } from '../errors.ts';
import { appendStamp, STAMP_BYTES_MAX } from '../format/arrival-stamp.ts';
import { NO_OPTIONS, writeBatchFrame } from '../format/batch-frame.ts';
import { BATCH_FRAME_BYTES, FRAME_METADATA_AT, FRAME_METADATA_LEN_AT, MSGPACK_NIL } from '../format/frame.ts';
import {
  PREFIX_BYTES_MAX,
  writeArrayPrefix,
  writeBinPrefix,
  writeStrPrefix,
} from '../format/message-pack.ts';
import {
  batchMinTimestampAt,
  markNullValue,
  patchRecordHead,
  RECORD_FIXED_BYTES_MAX,
  renumberRecords,
  writeRecordHead,
  writeRecordLengths,
} from '../format/record-frame.ts';
import { BATCH_BYTES_MAX } from '../limits.ts';
import { SourceWindow, WINDOW_BYTES_MIN } from './source-window.ts';

/** Below this size, a loop is faster than allocating a subarray for `set`. */
const LOOP_COPY_BYTES_MAX = 48;
/** Assumed ratio of encoded size to source size when there is no hint. */
const DEFAULT_EXPANSION_RATIO = 3;

/** Every interface can write this header, so it is recognized here, where none can miss it. */
const MARKING_HEADER = Buffer.from('mqtt.retain');

/** Returns a new chunk with at least `minBytes` free. The previous chunk receives no more batches. */
type ChunkSource = (minBytes: number) => Chunk;

/** Implements the RecordWriter that protocols use. The members after `endRecord` are for LogAppender. */
export class BatchWriter {
  readonly #nextChunk: ChunkSource;
  #chunk: Chunk;
  #bytes: Buffer;
  #view: DataView;
  /** Start of the batch, write position and end of usable space in the chunk. */
  #batchAt = 0;
  #at = 0;
  #limit = 0;
  #staged: Uint8Array;
  #isStaging = false;
  readonly #window = new SourceWindow();
  /** A source buffer whose bytes do not change, so it may be copied ahead in bulk. */
  lastingSource: Uint8Array | undefined;
  /** Whether this batch advances the log's `markedEnd` offset. Set by a {@link MARKING_HEADER}, or by the caller. */
  isMarked = false;
  /** Whether this batch is committed only after its flush, under any policy. Callers may set it. */
  needsFlush = false;
  /** For a single record, the time since its client's previous input. */
  clientPauseMs = 0;
  /** For a single record, whether its client gets no acknowledgement. */
  isUnacknowledged = false;
  /** The arrival stamp of the next records, or 0 for none. A record stores it only if it has changed. */
  stamp = 0;
  #storedStamp = 0;
  #recordAt = -1;
  #headersLeft = 0;
  /** The previous record, for {@link repeatRecord}. `#lastRecordDelta` is its position relative to the batch. */
  #lastKey: Uint8Array | undefined;
  #lastAttributes: Uint8Array | null = null;
  #lastRecordDelta = 0;
  #lastHeadBytes = 0;

  #baseOffset = 0;
  #recordCount = 0;
  #firstTimestampMs = -1;
  #maxTimestampMs = -1;
  #leaderEpoch = 0;
  #options: BatchOptions = NO_OPTIONS;
  #controlAttributes = 0;

  constructor(chunk: Chunk, nextChunk: ChunkSource) {
    this.#nextChunk = nextChunk;
    this.#chunk = chunk;
    this.#bytes = chunk.bytes;
    this.#view = chunk.view;
    this.#staged = chunk.bytes;
  }

  get nextOffset(): number {
    return this.#baseOffset + this.#recordCount;
  }

  /** The buffer that positions returned by `stage` refer to. */
  get staged(): Uint8Array {
    return this.#staged;
  }

  /**
   * Copies `bytes` to the end of the chunk, so that slices can be copied with copyWithin. Returns their position in
   * `staged`. Replaces any previously staged bytes.
   */
  stage(bytes: Uint8Array): number {
    assert(this.#recordAt < 0, 'stage is called between records');
    const openBatchBytes = this.#at - this.#batchAt;
    const hint = this.#options.byteLengthHint ?? openBatchBytes + DEFAULT_EXPANSION_RATIO * bytes.length;
    const capacity = Math.max(hint, openBatchBytes) + RECORD_FIXED_BYTES_MAX;
    if (this.#batchAt + capacity + bytes.length > this.#bytes.length) this.#relocate(capacity + bytes.length);
    const stagedAt = this.#bytes.length - bytes.length;
    this.#bytes.set(bytes, stagedAt);
    this.#staged = this.#bytes;
    this.#isStaging = true;
    this.#window.reset();
    this.#limit = stagedAt;
    return stagedAt;
  }

  startRecord(
    timestampMs: number,
    source: Uint8Array,
    keyStart: number,
    keyEnd: number,
    headerCount: number,
  ): void {
    assert(this.#recordAt < 0, 'endRecord comes before the next startRecord');
    const keyLength = keyEnd < 0 ? 0 : keyEnd - keyStart;
    if (this.#at + RECORD_FIXED_BYTES_MAX + keyLength > this.#limit) {
      this.#grow(RECORD_FIXED_BYTES_MAX + keyLength);
    }
    const view = this.#view;
    const bytes = this.#bytes;
    const recordAt = this.#at;
    let at = writeRecordHead(view, recordAt, this.#baseOffset + this.#recordCount, timestampMs);
    if (keyEnd < 0) {
      bytes[at++] = MSGPACK_NIL;
    } else {
      at = writeBinPrefix(bytes, view, at, keyLength);
      this.#copy(source, keyStart, keyEnd, at);
      at += keyLength;
    }
    this.#at = writeArrayPrefix(bytes, view, at, 2 * headerCount);
    this.#recordAt = recordAt;
    this.#headersLeft = headerCount;
    this.#lastKey = headerCount === 0 && keyStart === 0 && keyEnd === source.length ? source : undefined;
    if (this.#recordCount === 0) {
      this.#firstTimestampMs = timestampMs;
      this.#maxTimestampMs = timestampMs;
    } else if (timestampMs > this.#maxTimestampMs) {
      this.#maxTimestampMs = timestampMs;
    }
  }

  /**
   * Fast path for a record with the previous one's key and attributes. Writes nothing and returns false if they differ.
   */
  repeatRecord(
    timestampMs: number,
    key: Uint8Array,
    source: Uint8Array,
    valueStart: number,
    valueEnd: number,
    attributes: Uint8Array | null,
  ): boolean {
    if (key !== this.#lastKey || attributes !== this.#lastAttributes || this.stamp !== this.#storedStamp)
      return false;
    assert(
      this.#recordAt < 0 && valueStart >= 0,
      'repeatRecord is called between records, with a non-null value',
    );
    const headBytes = this.#lastHeadBytes; // everything before the value
    const valueLength = valueEnd - valueStart;
    const requiredBytes = headBytes + valueLength;
    if (this.#at + requiredBytes > this.#limit) this.#grow(requiredBytes);
    const recordAt = this.#at;
    const lastAt = this.#batchAt + this.#lastRecordDelta;
    copyWithin.call(this.#bytes, recordAt, lastAt, lastAt + headBytes);
    const offset = this.#baseOffset + this.#recordCount;
    patchRecordHead(this.#view, recordAt, offset, timestampMs, headBytes, valueLength);
    this.#copyValue(source, valueStart, valueEnd, recordAt + headBytes);
    if (timestampMs > this.#maxTimestampMs) this.#maxTimestampMs = timestampMs;
    this.#at = recordAt + requiredBytes;
    this.#lastRecordDelta = recordAt - this.#batchAt;
    this.#recordCount++;
    return true;
  }

  plainRecords(table: PlainRecords, count: number, shift: number): void {
    assert(this.#recordAt < 0 && count > 0, 'plainRecords is called between records, with at least one');
    const start = this.stamp === this.#storedStamp ? 0 : 1;
    if (start > 0) this.#writeStampedRecord(table, shift);
    if (count > start) this.#writePlainRecords(table, start, count, shift);
  }

  /** Writes the table's first record by the general path, which keeps the stamp out of the loop over the others. */
  #writeStampedRecord({ baseTimestampMs, entries }: PlainRecords, shift: number): void {
    const keyStart = entries[KEY_START]! + shift;
    const keyEnd = entries[KEY_LENGTH]! < 0 ? -1 : keyStart + entries[KEY_LENGTH]!;
    const valueStart = entries[VALUE_START]! + shift;
    this.startRecord(baseTimestampMs + entries[TIMESTAMP_DELTA]!, this.#staged, keyStart, keyEnd, 0);
    this.endRecord(this.#staged, valueStart, valueStart + entries[VALUE_LENGTH]!, null);
  }

  #writePlainRecords(
    { baseTimestampMs, entries }: PlainRecords,
    start: number,
    count: number,
    shift: number,
  ): void {
    const last = (count - 1) * PLAIN_RECORD_FIELDS;
    const sourceBytes =
      entries[last + VALUE_START]! +
      entries[last + VALUE_LENGTH]! -
      entries[start * PLAIN_RECORD_FIELDS + KEY_START]!;
    const requiredBytes = sourceBytes + (count - start) * RECORD_FIXED_BYTES_MAX;
    if (this.#at + requiredBytes > this.#limit) this.#grow(requiredBytes);
    const view = this.#view;
    const bytes = this.#bytes;
    const source = this.#staged;
    const firstOffset = this.nextOffset - start;
    let at = this.#at | 0;
    let maxDelta = 0;
    for (let index = start; index < count; index++) {
      const entry = index * PLAIN_RECORD_FIELDS;
      const timestampDelta = entries[entry + TIMESTAMP_DELTA]!;
      const keyLength = entries[entry + KEY_LENGTH]!;
      const valueStart = entries[entry + VALUE_START]! + shift;
      const valueLength = entries[entry + VALUE_LENGTH]!;
      const recordAt = at;
      at = writeRecordHead(view, at, firstOffset + index, baseTimestampMs + timestampDelta);
      if (keyLength < 0) {
        bytes[at++] = MSGPACK_NIL;
      } else {
        const keyStart = entries[entry + KEY_START]! + shift;
        at = writeBinPrefix(bytes, view, at, keyLength);
        this.#copy(source, keyStart, keyStart + keyLength, at);
        at += keyLength;
      }
      at = writeArrayPrefix(bytes, view, at, 0);
      writeRecordLengths(view, recordAt, at, 0, valueLength);
      this.#copy(source, valueStart, valueStart + valueLength, at + 8);
      at += 8 + valueLength;
      if (timestampDelta > maxDelta) maxDelta = timestampDelta;
    }
    if (this.#recordCount === 0) this.#firstTimestampMs = baseTimestampMs + entries[TIMESTAMP_DELTA]!;
    if (this.#recordCount === 0 || baseTimestampMs + maxDelta > this.#maxTimestampMs)
      this.#maxTimestampMs = baseTimestampMs + maxDelta;
    this.#lastKey = undefined;
    this.#at = at;
    this.#recordCount += count - start;
  }

  header(source: Uint8Array, nameStart: number, nameEnd: number, valueStart: number, valueEnd: number): void {
    assert(this.#recordAt >= 0 && this.#headersLeft > 0, 'the header count matches startRecord');
    const nameLength = nameEnd - nameStart;
    const valueLength = valueEnd < 0 ? 0 : valueEnd - valueStart;
    const requiredBytes = 2 * PREFIX_BYTES_MAX + nameLength + valueLength;
    if (this.#at + requiredBytes > this.#limit) this.#grow(requiredBytes);
    const view = this.#view;
    const bytes = this.#bytes;
    let at = writeStrPrefix(bytes, view, this.#at, nameLength);
    this.#copy(source, nameStart, nameEnd, at);
    if (nameLength === MARKING_HEADER.length && isMarkingHeaderAt(bytes, at)) this.isMarked = true;
    at += nameLength;
    if (valueEnd < 0) {
      bytes[at++] = MSGPACK_NIL;
    } else {
      at = writeBinPrefix(bytes, view, at, valueLength);
      this.#copy(source, valueStart, valueEnd, at);
      at += valueLength;
    }
    this.#at = at;
    this.#headersLeft--;
  }

  endRecord(source: Uint8Array, valueStart: number, valueEnd: number, attributes: Uint8Array | null): void {
    assert(
      this.#recordAt >= 0 && this.#headersLeft === 0,
      'endRecord follows startRecord and all its headers',
    );
    const valueLength = valueEnd < 0 ? 0 : valueEnd - valueStart;
    const givenLength = attributes === null ? 0 : attributes.length;
    const requiredBytes =
      8 + givenLength + valueLength + (this.stamp === this.#storedStamp ? 0 : STAMP_BYTES_MAX);
    if (this.#at + requiredBytes > this.#limit) this.#grow(requiredBytes);
    const recordAt = this.#recordAt;
    if (attributes !== null) this.#copy(attributes, 0, givenLength, this.#at + 4);
    const attributesLength = this.#addStamp(this.#at + 4, givenLength);
    const valueAt = this.#at + 8 + attributesLength;
    writeRecordLengths(this.#view, recordAt, this.#at, attributesLength, valueLength);
    if (valueEnd < 0) markNullValue(this.#view, recordAt);
    else this.#copyValue(source, valueStart, valueEnd, valueAt);
    this.#lastAttributes = attributes;
    this.#lastRecordDelta = recordAt - this.#batchAt;
    this.#lastHeadBytes = valueAt - recordAt;
    this.#at = valueAt + valueLength;
    this.#recordAt = -1;
    this.#recordCount++;
  }

  /** Extends a record's attributes by the stamp, if that is new in the batch. Returns their length. */
  #addStamp(at: number, length: number): number {
    if (this.stamp === this.#storedStamp) return length;
    assert(this.stamp > this.#storedStamp, 'stamps do not decrease within a batch');
    this.#storedStamp = this.stamp;
    // `repeatRecord` would copy the stamp.
    this.#lastKey = undefined;
    return appendStamp(this.#bytes, this.#view, at, at + length, this.stamp) - at;
  }

  /** Fills an empty batch with the records of another open one. @param timestampMs replaces theirs, unless it is −1 */
  copyFrom(draft: BatchWriter, timestampMs: number): void {
    assert(this.#recordCount === 0 && this.#recordAt < 0, 'a draft is copied into an empty batch');
    assert(
      draft.#recordCount > 0 && draft.#recordAt < 0 && draft.stamp === 0,
      'a draft has whole records without stamps',
    );
    const start = draft.#batchAt + BATCH_FRAME_BYTES;
    const requiredBytes = draft.#at - start + STAMP_BYTES_MAX;
    if (this.#at + requiredBytes > this.#limit) this.#grow(requiredBytes);
    // The stamp is inserted after the first record's attributes.
    const headBytes = FRAME_METADATA_AT + draft.#view.getUint32(start + FRAME_METADATA_LEN_AT);
    const givenLength = draft.#view.getUint32(start + headBytes);
    const restStart = start + headBytes + 4 + givenLength;
    const recordAt = this.#at;
    const metadataEnd = recordAt + headBytes;
    draft.#bytes.copy(this.#bytes, recordAt, start, restStart);
    const attributesLength = this.#addStamp(metadataEnd + 4, givenLength);
    const restAt = metadataEnd + 4 + attributesLength;
    this.#at = restAt + draft.#bytes.copy(this.#bytes, restAt, restStart, draft.#at);
    writeRecordLengths(this.#view, recordAt, metadataEnd, attributesLength, draft.#view.getUint32(restStart));
    renumberRecords(this.#view, recordAt, this.#at, this.#baseOffset, timestampMs);
    this.#recordCount = draft.#recordCount;
    this.#firstTimestampMs = timestampMs < 0 ? draft.#firstTimestampMs : timestampMs;
    this.#maxTimestampMs = timestampMs < 0 ? draft.#maxTimestampMs : timestampMs;
    this.isMarked ||= draft.isMarked;
  }

  get chunk(): Chunk {
    return this.#chunk;
  }

  get baseOffset(): number {
    return this.#baseOffset;
  }

  get recordCount(): number {
    return this.#recordCount;
  }

  get firstTimestampMs(): number {
    return this.#firstTimestampMs;
  }

  /** Call after {@link finish}. */
  findMinTimestampMs(): number {
    return this.#recordCount === 1 ? this.#maxTimestampMs : batchMinTimestampAt(this.#view, this.#batchAt);
  }

  get maxTimestampMs(): number {
    return this.#maxTimestampMs;
  }

  get batchAt(): number {
    return this.#batchAt;
  }

  /** Size of the open batch so far, including its header frame. */
  get byteLength(): number {
    return this.#at - this.#batchAt;
  }

  get inRecord(): boolean {
    return this.#recordAt >= 0;
  }

  /** Opens a batch after the chunk's finished batches. @param controlAttributes non-zero for a transaction marker */
  begin(
    chunk: Chunk,
    baseOffset: number,
    leaderEpoch: number,
    options: BatchOptions,
    controlAttributes = 0,
  ): void {
    this.#switchToChunk(chunk);
    this.#batchAt = chunk.filledBytes;
    this.#at = chunk.filledBytes + BATCH_FRAME_BYTES;
    this.#baseOffset = baseOffset;
    this.#leaderEpoch = leaderEpoch;
    this.#options = options;
    this.#controlAttributes = controlAttributes;
    this.#recordCount = 0;
    this.#recordAt = -1;
    this.stamp = 0;
    this.#storedStamp = 0;
    this.isMarked = false;
    this.needsFlush = options.transactional === true;
    this.#releaseSources();
    if (this.#at > this.#limit) this.#grow(0);
  }

  /** Rolls the open batch back to an earlier record boundary. */
  rewind(recordCount: number, byteLength: number, maxTimestampMs: number): void {
    this.#recordAt = -1;
    this.#recordCount = recordCount;
    this.#storedStamp = 0;
    this.#maxTimestampMs = maxTimestampMs;
    this.#at = this.#batchAt + byteLength;
    this.#releaseSources();
  }

  /** Frees the space used by `stage`. */
  unstage(): void {
    if (!this.#isStaging) return;
    this.#isStaging = false;
    this.#limit = this.#bytes.length;
  }

  /** Moves the open batch into a chunk of its own, for a new segment. */
  moveToNextChunk(): void {
    this.#relocate(this.byteLength);
  }

  /** Completes the batch by writing its frame. */
  finish(): void {
    assert(this.#recordAt < 0 && this.#recordCount > 0, 'a batch has at least one record, and all are ended');
    this.#releaseSources();
    writeBatchFrame(this.#bytes, this.#view, this.#batchAt, {
      options: this.#options,
      controlAttributes: this.#controlAttributes,
      leaderEpoch: this.#leaderEpoch,
      baseOffset: this.#baseOffset,
      recordCount: this.#recordCount,
      byteLength: this.byteLength,
      firstTimestampMs: this.#firstTimestampMs,
      maxTimestampMs: this.#maxTimestampMs,
    });
  }

  #switchToChunk(chunk: Chunk): void {
    this.#chunk = chunk;
    this.#bytes = chunk.bytes;
    this.#view = chunk.view;
    this.#limit = chunk.bytes.length;
    this.#staged = chunk.bytes;
    this.#isStaging = false;
    this.#window.reset();
  }

  #releaseSources(): void {
    this.lastingSource = undefined;
    this.#lastKey = undefined;
    this.#lastAttributes = null;
    this.#window.reset();
    if (!this.#isStaging) this.#limit = this.#bytes.length;
  }

  /** Makes `requiredBytes` more available. Growth at least doubles the capacity, so that moves are rare. */
  #grow(requiredBytes: number): void {
    if (!this.#isStaging) {
      this.#window.reset();
      this.#limit = this.#bytes.length;
      if (this.#at + requiredBytes <= this.#limit) return;
    }
    const staged = this.#staged;
    this.#relocate(2 * this.byteLength + requiredBytes);
    // Staged positions stay valid in the old buffer, although copying from it is slower.
    this.#staged = staged;
  }

  #relocate(minBytes: number): void {
    const length = this.byteLength;
    if (length > BATCH_BYTES_MAX || minBytes > 2 * BATCH_BYTES_MAX) {
      throw new StorageError(
        'record-too-large',
        `the batch would exceed the maximum size of ${BATCH_BYTES_MAX} bytes`,
      );
    }
    const oldBytes = this.#bytes;
    const oldBatchAt = this.#batchAt;
    const recordDelta = this.#recordAt - oldBatchAt;
    this.#switchToChunk(this.#nextChunk(minBytes));
    this.#batchAt = this.#chunk.filledBytes;
    this.#at = this.#batchAt + length;
    if (this.#recordAt >= 0) this.#recordAt = this.#batchAt + recordDelta;
    this.#bytes.set(oldBytes.subarray(oldBatchAt, oldBatchAt + length), this.#batchAt);
  }

  /** The value is a record's last field, so the space after it can hold a SourceWindow. */
  #copyValue(source: Uint8Array, start: number, end: number, to: number): void {
    const length = end - start;
    const fitsWindow =
      length >= LOOP_COPY_BYTES_MAX && length <= WINDOW_BYTES_MIN && start >= 0 && end <= source.length;
    const isWindowed = fitsWindow && source === this.lastingSource && !this.#isStaging;
    const at = isWindowed ? this.#window.find(source, start, end, this.#bytes, to + length) : -1;
    if (isWindowed) this.#limit = this.#window.freeSpaceEnd(this.#bytes);
    if (at < 0) this.#copy(source, start, end, to);
    else copyWithin.call(this.#bytes, to, at, at + length);
  }

  #copy(source: Uint8Array, start: number, end: number, to: number): void {
    if (CHECKS_BUFFERS) assertNotFreed(source);
    assert(start >= 0 && start <= end && end <= source.length, 'a slice lies within its source');
    const bytes = this.#bytes;
    const length = end - start;
    if (source === bytes && length >= 4 && length < LOOP_COPY_BYTES_MAX) {
      copyWords(this.#view, start, length, to);
    } else if (length < LOOP_COPY_BYTES_MAX) {
      // The slice was checked above, so every index is inside.
      for (let index = 0; index < length; index++) bytes[to + index] = source[start + index]!;
    } else if (source === bytes) {
      copyWithin.call(bytes, to, start, end);
    } else {
      bytes.set(length === source.length ? source : source.subarray(start, end), to);
    }
  }
}

function isMarkingHeaderAt(bytes: Buffer, at: number): boolean {
  for (let index = 0; index < MARKING_HEADER.length; index++)
    if (bytes[at + index] !== MARKING_HEADER[index]) return false;
  return true;
}

/** Copies at least four bytes between disjoint ranges. The last word may overlap the one before it. */
function copyWords(view: DataView, from: number, length: number, to: number): void {
  const last = length - 4;
  for (let at = 0; at < last; at += 4) view.setInt32(to + at, view.getInt32(from + at, true), true);
  view.setInt32(to + last, view.getInt32(from + last, true), true);
}

/** Avoids a property lookup per call. */
const { copyWithin } = Uint8Array.prototype;
