// Decodes one range of the log into batches for a writer. Records are decoded on demand, because a range can hold
// far more of them than a batch.

import { isUtf8 } from 'node:buffer';
import { nameIs } from '../../../protocols/mapping/attribute-names.ts';
import { statedTopic } from '../../../protocols/mapping/routing-headers.ts';
import type { RecordCursor, RecordRange } from '../../../protocols/port/index.ts';
import { markCommittedOnly } from '../../../protocols/records/committed.ts';
import { DECODED_HEADERS_MAX, OMITTED_HEADERS } from '../../../protocols/records/decoded-headers.ts';
import { isPrivateAttribute } from '../../../protocols/records/private-attributes.ts';
import { freeBuffer } from '../../../storage/base/free-buffer.ts';
import { yieldIfDue } from '../../../storage/base/scheduler.ts';
import { equalsAscii } from './ascii.ts';
import type { SinkBatch, SinkHeader, SinkRecord } from './writer.ts';

export interface Decoding {
  /** Returns undefined if the MQTT filters exclude the cursor's record. */
  select(cursor: RecordCursor, previous: SinkRecord | undefined): SinkRecord | undefined;
  /** Applies `where` and `decode`. Gives undefined if the record does not match. Rejects if decoding is unavailable. */
  readonly decode: ((record: SinkRecord) => Promise<SinkRecord | undefined>) | undefined;
  readonly toJson: ((cursor: RecordCursor, valueJson: Buffer | undefined) => string) | undefined;
}

export interface PendingBatch extends SinkBatch {
  readonly byteLength: number;
}

const NO_HEADERS: readonly SinkHeader[] = [];
/** Counted for each record and header, so that empty ones fill a batch too. */
const OVERHEAD_BYTES = 16;
const RECORDS_PER_YIELD_CHECK = 64;

export class PendingRecords {
  readonly #cursor: RecordCursor;
  readonly #decoding: Decoding;
  readonly #fromOffset: number;
  #endOffset: number;
  /** Why the record at `#endOffset` could not be decoded. The records before it are sent first. */
  #failure: unknown;
  /** Decoded records that have not been consumed. */
  readonly #records: SinkRecord[] = [];
  /** The offsets of the records that `where` has excluded, until they are consumed. */
  readonly #filteredOffsets: number[] = [];
  #readCount = 0;
  #position: 'between-batches' | 'in-batch' | 'ended' = 'between-batches';

  /** Copies the range, so the caller can release it. */
  constructor(cursor: RecordCursor, range: RecordRange, fromOffset: number, decoding: Decoding) {
    const { nextOffset, aborted } = range;
    const bytes = Buffer.from(range.bytes.subarray(range.start, range.end));
    cursor.reset(markCommittedOnly({ bytes, start: 0, end: bytes.length, nextOffset, aborted }));
    this.#cursor = cursor;
    this.#decoding = decoding;
    this.#fromOffset = fromOffset;
    this.#endOffset = nextOffset;
  }

  /** Returns the next records without consuming them. The batch is empty only at the end of the range. */
  async peek(countMax: number, bytesMax: number): Promise<PendingBatch> {
    const records = this.#records;
    let count = 0;
    let byteLength = 0;
    for (; ; count++) {
      while (count === records.length && this.#position !== 'ended') {
        const reading = this.#readRecord();
        if (reading !== undefined) await reading;
      }
      if (count === records.length || count === countMax) break;
      const size = sizeOf(records[count]!);
      if (count > 0 && byteLength + size > bytesMax) break;
      byteLength += size;
    }
    if (count === 0 && this.#failure !== undefined) throw this.#failure;
    return {
      records: records.slice(0, count),
      nextOffset: records[count]?.offset ?? this.#endOffset,
      byteLength,
    };
  }

  /** Frees the copy of the range at once, which empties the buffers of its records. */
  free(): void {
    freeBuffer(this.#cursor.bytes);
  }

  /** Drops the records before the offset. Returns how many of them `where` has excluded. */
  consume(nextOffset: number): number {
    const end = this.#records.findIndex(({ offset }) => offset >= nextOffset);
    this.#records.splice(0, end < 0 ? this.#records.length : end);
    const filtered = this.#filteredOffsets;
    const filteredEnd = filtered.findIndex((offset) => offset >= nextOffset);
    return filtered.splice(0, filteredEnd < 0 ? filtered.length : filteredEnd).length;
  }

  /** Reads on to the next selected record. Returns a promise if it must be decoded, or if other work must run first. */
  #readRecord(): Promise<void> | undefined {
    const cursor = this.#cursor;
    const { select, decode } = this.#decoding;
    while (this.#position !== 'ended') {
      const pause = ++this.#readCount % RECORDS_PER_YIELD_CHECK === 0 ? yieldIfDue('sinks') : undefined;
      if (pause !== undefined) return pause;
      if (this.#position === 'between-batches') this.#position = cursor.nextBatch() ? 'in-batch' : 'ended';
      else if (!cursor.nextRecord()) this.#position = 'between-batches';
      else if (cursor.offset >= this.#fromOffset) {
        const record = select(cursor, this.#records.at(-1));
        if (record === undefined) continue;
        if (decode === undefined) return void this.#add(record);
        return decode(record).then(
          (decoded) => void (decoded ? this.#add(decoded) : this.#filteredOffsets.push(record.offset)),
          (error: unknown) => {
            this.#position = 'ended';
            this.#endOffset = record.offset;
            this.#failure = error;
          },
        );
      }
    }
    return undefined;
  }

  /** The cursor is still on the record. */
  #add(record: SinkRecord): void {
    const json = this.#decoding.toJson?.(this.#cursor, record.decoded?.value);
    this.#records.push(json === undefined ? record : { ...record, json });
  }
}

/**
 * The buffers are views of the cursor's.
 * @param previous a record of the same range. Most of its headers repeat, and are then shared.
 */
export function recordOf(cursor: RecordCursor, previous?: SinkRecord): SinkRecord {
  const headers = headersOf(cursor, previous?.headers);
  const attributes = attributesOf(cursor, previous?.attributes);
  return {
    offset: cursor.offset,
    timestampMs: cursor.timestampMs,
    arrivalMs: undefined,
    key: slice(cursor, cursor.keyStart, cursor.keyEnd),
    value: slice(cursor, cursor.valueStart, cursor.valueEnd),
    headers,
    attributes,
    mqttTopic: topicText(statedTopic(attributes, headers)),
  };
}

function topicText(value: Buffer | undefined): string | undefined {
  return value?.length && isUtf8(value) && !value.includes(0) ? value.toString() : undefined;
}

function storedSizeOf({ key, value, headers, attributes }: SinkRecord): number {
  return (
    OVERHEAD_BYTES +
    (key?.length ?? 0) +
    (value?.length ?? 0) +
    headerBytes(headers) +
    headerBytes(attributes)
  );
}

function sizeOf(record: SinkRecord): number {
  const { json, decoded } = record;
  if (json !== undefined) return Buffer.byteLength(json) + 1;
  return storedSizeOf(record) + (decoded?.key?.length ?? 0) + (decoded?.value?.length ?? 0);
}

function headerBytes(headers: readonly SinkHeader[]): number {
  let bytes = 0;
  for (const { name, value } of headers) bytes += OVERHEAD_BYTES + name.length + (value?.length ?? 0);
  return bytes;
}

function headersOf(cursor: RecordCursor, previous = NO_HEADERS): readonly SinkHeader[] {
  if (cursor.headerCount === 0) return NO_HEADERS;
  const headers: SinkHeader[] = [];
  cursor.rewindHeaders();
  while (headers.length < DECODED_HEADERS_MAX && cursor.nextHeader())
    headers.push(currentItem(cursor, previous[headers.length]));
  const omitted = cursor.headerCount - headers.length;
  if (omitted > 0) headers.push({ name: OMITTED_HEADERS, value: Buffer.from(String(omitted)) });
  return headers;
}

function attributesOf(cursor: RecordCursor, previous = NO_HEADERS): readonly SinkHeader[] {
  if (cursor.attributeCount === 0) return NO_HEADERS;
  const attributes: SinkHeader[] = [];
  cursor.rewindAttributes();
  while (cursor.nextAttribute()) {
    if (!isPrivateAttribute(cursor)) attributes.push(currentItem(cursor, previous[attributes.length]));
  }
  return attributes;
}

function currentItem(cursor: RecordCursor, previous: SinkHeader | undefined): SinkHeader {
  const { bytes, nameStart, nameEnd, itemStart, itemEnd } = cursor;
  if (previous === undefined || !equalsAscii(previous.name, bytes, nameStart, nameEnd))
    return { name: bytes.toString('utf8', nameStart, nameEnd), value: slice(cursor, itemStart, itemEnd) };
  const { name, value } = previous;
  if (value !== null && itemStart >= 0 && nameIs(value, bytes, itemStart, itemEnd)) return previous;
  return { name, value: slice(cursor, itemStart, itemEnd) };
}

function slice({ bytes }: RecordCursor, start: number, end: number): Buffer | null {
  return start < 0 ? null : bytes.subarray(start, end);
}
