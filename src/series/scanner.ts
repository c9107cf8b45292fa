// The work of a scan thread: turns consecutive ranges of batches into blocks.

import type { RecordCursor, RecordRange } from '../../protocols/port/index.ts';
import { DECODED_HEADERS_MAX } from '../../protocols/records/decoded-headers.ts';
import { isSchemaHeader } from '../../protocols/records/schema-attribute.ts';
import { AttributeFilter, type BatchCursor } from '../../storage/read/index.ts';
import { readSchemaId } from '../features/schemas/formats/wire.ts';
import { type Block, BUCKET_BYTES_MAX, bucketBytesMax, isFullSize, SCANNED_BYTES_MAX } from './block.ts';
import { BucketTable } from './buckets.ts';
import { FieldReader, type OnReading } from './fields.ts';
import { bucketStart } from './query.ts';
import type { EncodedRecords, ScanJob } from './scan-job.ts';

/** A larger value counts as not a number. */
const VALUE_BYTES_MAX = 1024 * 1024;
/** Bounds the decoding that one job leaves to the main thread. */
const ENCODED_RECORDS_MAX = 8192;

const SPARKPLUG_PREFIX = 'spBv1.0/';
const MAGIC_BYTE_MAX = 1;
const JSON_CONTAINER = /^\s*[{[]/;

export interface RecordSelector {
  /** A record is not selected if its first attribute has this name, but its value lacks the prefix. */
  readonly attributeName: Buffer;
  readonly prefix: Buffer;
  /** The MQTT topic of the cursor's record, if the query selects it. */
  select(cursor: RecordCursor): string | undefined;
}

export class Scanner {
  readonly blocks: Block[] = [];
  encoded: EncodedRecords | undefined;
  readonly #job: ScanJob;
  readonly #cursor: BatchCursor;
  readonly #filter: AttributeFilter;
  readonly #selector: RecordSelector;
  readonly #fields: FieldReader;
  /** The state of the open block. */
  #table = new BucketTable();
  #start: number;
  #end: number;
  #minMs = Number.POSITIVE_INFINITY;
  #maxMs = Number.NEGATIVE_INFINITY;
  #scannedBytes = 0;
  #topic = '';
  #bucketStartMs = 0;

  constructor(job: ScanJob, cursor: BatchCursor, selector: RecordSelector) {
    this.#job = job;
    this.#filter = new AttributeFilter(selector.attributeName, selector.prefix);
    this.#cursor = cursor;
    this.#selector = selector;
    this.#fields = new FieldReader(job.selection.fields);
    this.#start = this.#end = job.offsets.start;
  }

  /** Scans until the offsets or the ranges end, or until the job has done its share of work. */
  async run(nextRange: () => Promise<RecordRange | undefined>): Promise<void> {
    const { offsets } = this.#job;
    for (let bytes = 0; bytes < SCANNED_BYTES_MAX && this.#end < offsets.end; ) {
      const read = await nextRange();
      if (read === undefined || read.nextOffset <= this.#end) break;
      const range = { ...read, committedOnly: true };
      bytes += range.end - range.start;
      if (this.#skipIfLate(range)) continue;
      this.#scan(range);
      if (this.encoded !== undefined || this.#end < range.nextOffset) break;
      if (!isFullSize(this.#scannedBytes, this.#table.byteLength, this.#table.columns.length)) continue;
      const isLarge = this.#table.byteLength >= BUCKET_BYTES_MAX / 2;
      this.#closeBlock();
      if (isLarge) break;
    }
    this.#closeBlock();
  }

  #skipIfLate(range: RecordRange): boolean {
    const cursor = this.#cursor;
    const { skipsFromMs, offsets } = this.#job;
    let minMs = Number.POSITIVE_INFINITY;
    let maxMs = Number.NEGATIVE_INFINITY;
    for (cursor.reset(range); cursor.nextBatch(); ) {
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
    const { clip, offsets } = this.#job;
    const fromMs = clip?.fromMs ?? 0;
    const toMs = clip?.toMs ?? Number.POSITIVE_INFINITY;
    const start = this.#end;
    let end = Math.min(range.nextOffset, offsets.end);
    let minMs = this.#minMs;
    let maxMs = this.#maxMs;
    const encodedTopics = new Map<number, string>();
    const filter = this.#filter;
    filter.minMs = minMs;
    filter.maxMs = maxMs;
    for (cursor.reset(range); cursor.nextBatchFor(filter, end) && cursor.batchBaseOffset < end; ) {
      while (cursor.nextRecord() && cursor.offset < end) {
        const { timestampMs, offset } = cursor;
        if (offset < start) continue;
        if (timestampMs < minMs) minMs = timestampMs;
        if (timestampMs > maxMs) maxMs = timestampMs;
        const topic = timestampMs >= fromMs && timestampMs < toMs ? selector.select(cursor) : undefined;
        if (topic === undefined) continue;
        if (!this.#addPlainValue(topic)) encodedTopics.set(offset, topic);
        if (
          this.#table.byteLength >= bucketBytesMax(this.#table.columns.length) ||
          encodedTopics.size === ENCODED_RECORDS_MAX
        )
          end = offset + 1;
      }
    }
    this.#end = end;
    this.#minMs = Math.min(minMs, filter.minMs);
    this.#maxMs = Math.max(maxMs, filter.maxMs);
    this.#scannedBytes += range.end - range.start;
    if (encodedTopics.size > 0)
      this.encoded = {
        bytes: new Uint8Array(range.bytes.subarray(range.start, range.end)),
        topics: encodedTopics,
      };
  }

  /** Returns false if the value needs a decoder. */
  #addPlainValue(topic: string): boolean {
    const cursor = this.#cursor;
    const value = plainValue(cursor);
    if (typeof value !== 'object' && value !== undefined && mayBeEncoded(cursor, topic)) return false;
    this.#topic = topic;
    this.#bucketStartMs = bucketStart(this.#job.selection.grid, cursor.timestampMs);
    this.#fields.read(value, this.#onReading);
    return true;
  }

  readonly #onReading: OnReading = (field, reading) => {
    if (reading !== undefined || !this.#job.selection.isNumbersOnly)
      this.#table.addReading(this.#topic, field, reading, this.#bucketStartMs, this.#cursor);
  };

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

/** The record's value as a JSON object or array, or else as text. Undefined if it is null, empty or too large. */
export function plainValue({ bytes, valueStart, valueEnd }: RecordCursor): unknown {
  if (valueEnd <= valueStart || valueEnd - valueStart > VALUE_BYTES_MAX) return undefined;
  const text = bytes.toString('utf8', valueStart, valueEnd);
  if (!JSON_CONTAINER.test(text)) return text;
  try {
    // Firmware written in C often sends a string's terminator too. `trim` removes a byte order mark.
    return JSON.parse((text.endsWith('\0') ? text.slice(0, -1) : text).trim());
  } catch {
    return text;
  }
}

function mayBeEncoded(cursor: RecordCursor, topic: string): boolean {
  const { bytes, valueStart, valueEnd } = cursor;
  if (topic.startsWith(SPARKPLUG_PREFIX)) return true;
  if (bytes[valueStart]! <= MAGIC_BYTE_MAX && readSchemaId(bytes.subarray(valueStart, valueEnd))) return true;
  cursor.rewindHeaders();
  for (let count = 0; count < DECODED_HEADERS_MAX && cursor.nextHeader(); count++)
    if (isSchemaHeader(bytes, cursor.nameStart, cursor.nameEnd)) return true;
  for (cursor.rewindAttributes(); cursor.nextAttribute(); )
    if (isSchemaHeader(bytes, cursor.nameStart, cursor.nameEnd)) return true;
  return false;
}
