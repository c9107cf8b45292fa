// The work of a scan thread: turns consecutive ranges of batches into blocks.

import type { RecordCursor, RecordRange } from '../../protocols/port/index.ts';
import { markCommittedOnly } from '../../protocols/records/committed.ts';
import { AttributeFilter, type BatchCursor } from '../../storage/read/index.ts';
import { looksEncoded, valueSchemaHeader } from '../features/schemas/decoding/encoded-record.ts';
import { type Block, BUCKET_BYTES_MAX, bucketBytesMax, isFullSize, SCANNED_BYTES_MAX } from './block.ts';
import { BucketTable } from './buckets.ts';
import { DeferredValues } from './deferred-values.ts';
import type { ExtractedRecord, ExtractSelection } from './extracts/format.ts';
import { MessageReader, plainValue, VALUE_BYTES_MAX } from './message-reader.ts';
import type { ScanJob } from './scan-job.ts';
import { isInPart } from './states.ts';

export interface RecordSelector {
  /** A record is not selected if its first attribute has this name, but its value lacks the prefix. */
  readonly attributeName: Buffer;
  readonly prefix: Buffer;
  /** The MQTT topic of the cursor's record, if the query selects it. */
  select(cursor: RecordCursor): string | undefined;
}

export class Scanner {
  readonly blocks: Block[] = [];
  readonly deferred: DeferredValues;
  readonly #job: ScanJob;
  readonly #cursor: BatchCursor;
  readonly #filter: AttributeFilter;
  readonly #selector: RecordSelector;
  readonly #reader: MessageReader;
  /** The state of the open block. */
  #table = new BucketTable();
  #start: number;
  #end: number;
  #minMs = Number.POSITIVE_INFINITY;
  #maxMs = Number.NEGATIVE_INFINITY;
  #scannedBytes = 0;

  constructor(job: ScanJob, cursor: BatchCursor, selector: RecordSelector) {
    this.#job = job;
    this.deferred = new DeferredValues(job);
    this.#filter = new AttributeFilter(selector.attributeName, selector.prefix);
    this.#cursor = cursor;
    this.#selector = selector;
    this.#reader = new MessageReader(job);
    this.#start = this.#end = job.offsets.start;
  }

  /** Scans until the offsets or the ranges end, or until the job has done its share of work. */
  async run(nextRange: () => Promise<RecordRange | undefined>): Promise<void> {
    const { offsets } = this.#job;
    for (let bytes = 0; bytes < SCANNED_BYTES_MAX && this.#end < offsets.end;) {
      const read = await nextRange();
      if (read === undefined || read.nextOffset <= this.#end) break;
      const range = markCommittedOnly({ ...read });
      bytes += range.end - range.start;
      // The deferred values belong to the last block.
      if (this.deferred.isEmpty && this.#skipIfLate(range)) continue;
      this.#scan(range);
      if (this.#end < range.nextOffset) break;
      if (!this.deferred.isEmpty) {
        if (this.deferred.isThinning && !this.#isFull) continue;
        break;
      }
      if (!isFullSize(this.#scannedBytes, this.#table.byteLength, this.#table.columns.length)) continue;
      const isLarge = this.#table.byteLength >= BUCKET_BYTES_MAX / 2;
      this.#closeBlock();
      if (isLarge) break;
    }
    this.#closeBlock();
  }

  /** Makes one block from an extract that covers the job's offsets. */
  runExtract({ records, minMs, maxMs }: ExtractSelection): void {
    const { offsets, recordClip } = this.#job;
    const { fromMs = 0, toMs = Number.POSITIVE_INFINITY } = recordClip ?? {};
    this.#end = offsets.end;
    for (const record of records) {
      const { offset, timestampMs } = record;
      if (offset >= this.#end) break;
      if (offset < offsets.start || timestampMs < fromMs || timestampMs >= toMs) continue;
      this.#add(record.topic, record);
      if (this.#isFull) this.#end = offset + 1;
    }
    this.#minMs = minMs;
    this.#maxMs = maxMs;
    // Keeps the block separate from the next one, since it stands for much of the log.
    this.#scannedBytes = SCANNED_BYTES_MAX;
    this.#closeBlock();
  }

  #skipIfLate(range: RecordRange): boolean {
    const cursor = this.#cursor;
    const { skipsFromMs, offsets } = this.#job;
    let minMs = Number.POSITIVE_INFINITY;
    let maxMs = Number.NEGATIVE_INFINITY;
    for (cursor.reset(range); cursor.nextBatch();) {
      while (cursor.nextRecord()) {
        if (cursor.timestampMs < skipsFromMs) return false;
        minMs = Math.min(minMs, cursor.timestampMs);
        maxMs = Math.max(maxMs, cursor.timestampMs);
      }
    }
    if (minMs > maxMs) return false;
    this.#closeBlock();
    const end = Math.min(range.nextOffset, offsets.end);
    const scannedBytes = range.end - range.start;
    this.blocks.push({
      start: this.#end,
      end,
      minMs,
      maxMs,
      scannedBytes,
      buckets: undefined,
      bucketBytes: 0,
    });
    this.#start = this.#end = end;
    return true;
  }

  #scan(range: RecordRange): void {
    const cursor = this.#cursor;
    const selector = this.#selector;
    const { recordClip: clip, offsets } = this.#job;
    const fromMs = clip?.fromMs ?? 0;
    const toMs = clip?.toMs ?? Number.POSITIVE_INFINITY;
    const start = this.#end;
    let end = Math.min(range.nextOffset, offsets.end);
    let minMs = this.#minMs;
    let maxMs = this.#maxMs;
    const filter = this.#filter;
    filter.minMs = minMs;
    filter.maxMs = maxMs;
    for (cursor.reset(range); cursor.nextBatchFor(filter, end) && cursor.batchBaseOffset < end;) {
      while (cursor.nextRecord() && cursor.offset < end) {
        const { timestampMs, offset } = cursor;
        if (offset < start) continue;
        if (timestampMs < minMs) minMs = timestampMs;
        if (timestampMs > maxMs) maxMs = timestampMs;
        const topic = timestampMs >= fromMs && timestampMs < toMs ? selector.select(cursor) : undefined;
        if (topic === undefined) continue;
        this.#add(topic, cursor);
        if (this.#isFull) end = offset + 1;
      }
    }
    this.#end = end;
    this.#minMs = Math.min(minMs, filter.minMs);
    this.#maxMs = Math.max(maxMs, filter.maxMs);
    this.#scannedBytes += range.end - range.start;
  }

  get #isFull(): boolean {
    return this.#table.byteLength >= bucketBytesMax(this.#table.columns.length) || this.deferred.isFull;
  }

  #add(topic: string, record: RecordCursor | ExtractedRecord): void {
    const { bytes, valueStart, valueEnd } = record;
    const { part } = this.#job.selection;
    if (part !== undefined && !isInPart(part, topic, record)) return;
    const reader = this.#reader.open(this.#table, topic, record);
    if (valueEnd - valueStart > VALUE_BYTES_MAX) {
      reader.skip();
      return;
    }
    const value = plainValue(bytes, valueStart, valueEnd);
    if (typeof value !== 'string' || !this.#deferIfEncoded(topic, record)) reader.read(value);
  }

  #deferIfEncoded(topic: string, record: RecordCursor | ExtractedRecord): boolean {
    const header = 'header' in record ? record.header : valueSchemaHeader(record);
    if (header === undefined && !looksEncoded(record, topic)) return false;
    const { bytes, valueStart, valueEnd, offset, timestampMs, arrivalStamp } = record;
    const value = new Uint8Array(bytes.subarray(valueStart, valueEnd));
    this.deferred.add({
      topic,
      offset,
      timestampMs,
      arrivalStamp,
      value,
      header: header && new Uint8Array(header),
    });
    return true;
  }

  #closeBlock(): void {
    if (this.#end === this.#start) return;
    this.blocks.push({
      start: this.#start,
      end: this.#end,
      minMs: this.#minMs,
      maxMs: this.#maxMs,
      scannedBytes: this.#scannedBytes,
      buckets: this.#table.pack(),
      bucketBytes: this.#table.byteLength,
    });
    this.#table = new BucketTable();
    this.#start = this.#end;
    this.#minMs = Number.POSITIVE_INFINITY;
    this.#maxMs = Number.NEGATIVE_INFINITY;
    this.#scannedBytes = 0;
  }
}
