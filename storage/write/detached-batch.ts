// Batches in the storage format that belong to no log yet, for sending to a partition's leader. Offsets start at 0.
import { freeIfLarge } from '../base/free-buffer.ts';
import { Chunk } from '../cache/tail-cache.ts';
import { BatchCursor } from '../format/batch-cursor.ts';
import { NO_OPTIONS } from '../format/batch-frame.ts';
import { SHARED_BATCH_BYTES_MAX, SHARED_BATCH_RECORDS_MAX } from '../limits.ts';
import { BatchWriter } from './batch-writer.ts';

const INITIAL_BYTES = 1024;
const NO_OWNER = { evict: () => {} };

const allocate = (byteLength: number): Chunk => new Chunk(Buffer.allocUnsafe(byteLength), NO_OWNER);

export interface EncodedBatch {
  readonly bytes: Buffer;
  readonly recordCount: number;
  readonly isMarked: boolean;
  readonly needsFlush?: boolean;
}

export class DetachedBatch {
  /** The shortest pause that preceded any of the records; see `RecordWriter.clientPauseMs`. */
  clientPauseMs = Number.POSITIVE_INFINITY;
  readonly #writer: BatchWriter;
  #encoded: EncodedBatch | undefined;
  #copyCursor: BatchCursor | undefined;

  constructor(byteLengthHint = 0) {
    const chunk = allocate(Math.max(byteLengthHint, INITIAL_BYTES));
    this.#writer = new BatchWriter(chunk, allocate);
    this.#writer.begin(chunk, 0, 0, NO_OPTIONS);
  }

  get byteLength(): number {
    return this.#writer.byteLength;
  }

  get recordCount(): number {
    return this.#writer.recordCount;
  }

  /** Whether the batch is unfinished and within the limits of a batch that publishers share. */
  get hasRoom(): boolean {
    const { byteLength, recordCount } = this.#writer;
    return (
      this.#encoded === undefined &&
      byteLength < SHARED_BATCH_BYTES_MAX &&
      recordCount < SHARED_BATCH_RECORDS_MAX
    );
  }

  /** Adds records. If `fill` throws, the batch is unchanged. */
  add(fill: (writer: BatchWriter) => void): void {
    const writer = this.#writer;
    const { chunk, recordCount, byteLength, maxTimestampMs } = writer;
    writer.clientPauseMs = 0;
    try {
      fill(writer);
      this.clientPauseMs = Math.min(this.clientPauseMs, writer.clientPauseMs);
    } catch (error) {
      writer.rewind(recordCount, byteLength, maxTimestampMs);
      throw error;
    } finally {
      writer.unstage();
      if (writer.chunk !== chunk) freeIfLarge(chunk.bytes);
    }
  }

  /** Finishes this batch, and adds its records in `[start, end)` to another. The ranges of successive calls must ascend. */
  copyTo(target: DetachedBatch, start: number, end: number): void {
    const encoded = this.finish();
    this.#copyCursor ??= openBatch(encoded);
    const cursor = this.#copyCursor;
    target.add((writer) => {
      writer.isMarked ||= encoded.isMarked;
      writer.needsFlush ||= encoded.needsFlush === true;
      while (cursor.offset < end - 1 && cursor.nextRecord())
        if (cursor.offset >= start) copyRecord(cursor, writer);
    });
  }

  /** Idempotent. */
  finish(): EncodedBatch {
    if (this.#encoded !== undefined) return this.#encoded;
    this.#writer.finish();
    const { chunk, byteLength, recordCount, isMarked, needsFlush } = this.#writer;
    this.#encoded = { bytes: chunk.bytes.subarray(0, byteLength), recordCount, isMarked, needsFlush };
    return this.#encoded;
  }

  /** Frees the encoded bytes, which must have no further reader. */
  free(): void {
    freeIfLarge(this.#writer.chunk.bytes);
  }
}

type RecordSink = Pick<BatchWriter, 'startRecord' | 'header' | 'endRecord' | 'isMarked' | 'lastingSource'> & {
  needsFlush?: boolean;
  stamp?: number;
};

/**
 * Writes a batch's records at the writer's offsets.
 * @param stamps pairs of a record's index and the arrival stamp from that record on
 * @throws StorageError corrupt
 */
export function copyBatch(batch: EncodedBatch, writer: RecordSink, stamps: readonly number[] = []): void {
  const { bytes, isMarked, needsFlush } = batch;
  const cursor = openBatch(batch);
  writer.isMarked = isMarked;
  if (needsFlush) writer.needsFlush = true;
  writer.lastingSource = bytes;
  for (let at = 0; cursor.nextRecord();) {
    if (at < stamps.length && stamps[at] === cursor.offset) {
      writer.stamp = stamps[at + 1]!;
      at += 2;
    }
    copyRecord(cursor, writer);
  }
}

function copyRecord(cursor: BatchCursor, writer: RecordSink): void {
  const { bytes } = cursor;
  writer.startRecord(cursor.timestampMs, bytes, cursor.keyStart, cursor.keyEnd, cursor.headerCount);
  while (cursor.nextHeader())
    writer.header(bytes, cursor.nameStart, cursor.nameEnd, cursor.itemStart, cursor.itemEnd);
  const attributes = bytes.subarray(cursor.attributesStart, cursor.attributesEnd);
  writer.endRecord(bytes, cursor.valueStart, cursor.valueEnd, attributes);
}

function openBatch({ bytes, recordCount }: EncodedBatch): BatchCursor {
  const cursor = new BatchCursor();
  cursor.reset({ bytes, start: 0, end: bytes.length, nextOffset: recordCount });
  cursor.nextBatch();
  return cursor;
}
