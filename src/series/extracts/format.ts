// Writes and reads the file of an extract, in a scan thread. Numbers are little-endian.
//
//   file     a section with the directory as JSON, then a section for each page
//   section  u32 CRC-32C of the rest, u32 stored length, u32 content length, a zstd frame
//   page     the records of consecutive topics of the directory, each topic's in offset order
//   record   f64 offset and f64 timestamp, both relative to the topic's previous record; u32 value length;
//            u16 length of the schema header plus 1, or 0 without one; on a Sparkplug topic, f64 arrival stamp;
//            the header; the value, unless it is too large
import { closeSync, openSync, readSync } from 'node:fs';
import { basename } from 'node:path';
import { parseSparkplugTopic } from '../../../protocols/mapping/sparkplug-topic.ts';
import type { RecordCursor } from '../../../protocols/port/index.ts';
import { crc32c } from '../../../storage/base/crc32c.ts';
import { sum } from '../../../storage/base/sum.ts';
import { decodeZstdSync, encodeZstdSync } from '../../../storage/base/zstd.ts';
import { freeBuffer } from '../../../storage/read/index.ts';
import { valueSchemaHeader } from '../../features/schemas/decoding/encoded-record.ts';
import { VALUE_BYTES_MAX } from '../message-reader.ts';
import { EXTRACT_CONTENT_BYTES } from '../scan-job.ts';

const [TIMESTAMP_AT, VALUE_LENGTH_AT, HEADER_LENGTH_AT, RECORD_HEAD_BYTES] = [8, 16, 20, 22];
const [STORED_LENGTH_AT, CONTENT_LENGTH_AT, SECTION_HEAD_BYTES] = [4, 8, 12];
const STAMP_BYTES = 8;
const PAGE_BYTES = 32 * 1024;
const SECTION_BYTES_MAX = 4 * EXTRACT_CONTENT_BYTES;
/**
 * glibc maps a block of this size separately, so only its written pages take memory, and they return to the system when
 * it is freed. Smaller blocks stay in the thread's arena, even after the thread has ended.
 */
const WRITER_BUFFER_BYTES = 32 * 1024 * 1024;
/** In the writer's buffer, each record follows its length and the position of its topic's next record. */
const [NEXT_AT, LINK_BYTES] = [4, 8];
/** Estimated memory of a topic in the writer, apart from its name. */
const TOPIC_BYTES = 256;
/** A query that selects more records spends its time on parsing them, and the log serves it in less memory. */
const SELECTED_RECORDS_MAX = 50_000;
const ZSTD_LEVEL = 3;
/** Later than every query's range, and small enough for exact differences. */
const TIMESTAMP_MS_MAX = Number.MAX_SAFE_INTEGER - 1;

interface Page {
  readonly topics: string[];
  /** The records of each topic. */
  readonly counts: number[];
  storedBytes: number;
}

interface Directory {
  readonly name: string;
  readonly minMs: number;
  readonly maxMs: number;
  readonly pages: readonly Page[];
}

/** `bytes` lacks a value above {@link VALUE_BYTES_MAX}. */
export interface ExtractedRecord
  extends Pick<
    RecordCursor,
    'offset' | 'timestampMs' | 'arrivalStamp' | 'bytes' | 'valueStart' | 'valueEnd'
  > {
  readonly topic: string;
  readonly header: Buffer | undefined;
}

export interface ExtractSelection extends Pick<Directory, 'minMs' | 'maxMs'> {
  /** In offset order. */
  readonly records: readonly ExtractedRecord[];
}

interface TopicRecords {
  /** The positions of the first and the last record's link. */
  readonly first: number;
  last: number;
  length: number;
  count: number;
  offset: number;
  timestampMs: number;
}

export class ExtractWriter {
  readonly #topics = new Map<string, TopicRecords>();
  readonly #contentBytes: number;
  #buffer = Buffer.allocUnsafeSlow(WRITER_BUFFER_BYTES);
  #end = 0;
  #bytes = 0;
  #minMs = TIMESTAMP_MS_MAX;
  #maxMs = -1;

  constructor(contentBytes: number) {
    this.#contentBytes = contentBytes;
  }

  get isFull(): boolean {
    return this.#bytes >= this.#contentBytes;
  }

  add(topic: string, cursor: RecordCursor): void {
    const { offset, valueStart, valueEnd } = cursor;
    const timestampMs = Math.max(-1, Math.min(TIMESTAMP_MS_MAX, cursor.timestampMs));
    const header = valueSchemaHeader(cursor);
    const valueBytes = valueEnd - valueStart;
    const headerAt = headerStartOf(topic);
    const valueAt = headerAt + (header?.length ?? 0);
    const recordBytes = valueAt + storedLength(valueBytes);
    const records = this.#reserve(topic, recordBytes);
    const bytes = this.#buffer;
    const at = records.last + LINK_BYTES;
    bytes.writeDoubleLE(offset - records.offset, at);
    bytes.writeDoubleLE(timestampMs - records.timestampMs, at + TIMESTAMP_AT);
    bytes.writeUInt32LE(valueBytes, at + VALUE_LENGTH_AT);
    bytes.writeUInt16LE(header === undefined ? 0 : header.length + 1, at + HEADER_LENGTH_AT);
    if (headerAt > RECORD_HEAD_BYTES) bytes.writeDoubleLE(cursor.arrivalStamp, at + RECORD_HEAD_BYTES);
    header?.copy(bytes, at + headerAt);
    if (recordBytes > valueAt) cursor.bytes.copy(bytes, at + valueAt, valueStart, valueEnd);
    records.length += recordBytes;
    records.count++;
    records.offset = offset;
    records.timestampMs = timestampMs;
    this.#minMs = Math.min(this.#minMs, timestampMs);
    this.#maxMs = Math.max(this.#maxMs, timestampMs);
  }

  /** Returns the content of the file with this name. The writer cannot be used afterwards. */
  finish(name: string): Buffer {
    const topics = [...this.#topics.keys()].sort();
    const pages: Page[] = [];
    const sections: Buffer[] = [];
    for (let next = 0; next < topics.length;) {
      const page: Page = { topics: [], counts: [], storedBytes: 0 };
      const parts: TopicRecords[] = [];
      for (let pageBytes = 0; pageBytes < PAGE_BYTES && next < topics.length; next++) {
        const records = this.#topics.get(topics[next]!)!;
        page.topics.push(topics[next]!);
        page.counts.push(records.count);
        parts.push(records);
        pageBytes += records.length;
      }
      const section = encodeSection(this.#gather(parts));
      page.storedBytes = section.length;
      pages.push(page);
      sections.push(section);
    }
    freeBuffer(this.#buffer);
    const directory: Directory = { name, minMs: this.#minMs, maxMs: this.#maxMs, pages };
    return Buffer.concat([encodeSection(Buffer.from(JSON.stringify(directory))), ...sections]);
  }

  #gather(topics: readonly TopicRecords[]): Buffer {
    const buffer = this.#buffer;
    const content = Buffer.allocUnsafe(sum(topics, ({ length }) => length));
    let end = 0;
    for (const { first, count } of topics)
      for (let left = count, at = first; left > 0; left--, at = buffer.readUInt32LE(at + NEXT_AT))
        end += buffer.copy(content, end, at + LINK_BYTES, at + LINK_BYTES + buffer.readUInt32LE(at));
    return content;
  }

  #reserve(topic: string, recordBytes: number): TopicRecords {
    const at = this.#end;
    let records = this.#topics.get(topic);
    if (records === undefined) {
      records = { first: at, last: at, length: 0, count: 0, offset: 0, timestampMs: 0 };
      this.#topics.set(topic, records);
      this.#bytes += TOPIC_BYTES + topic.length;
    }
    this.#end += LINK_BYTES + recordBytes;
    if (this.#end > this.#buffer.length) this.#buffer = Buffer.concat([this.#buffer], 2 * this.#end);
    this.#buffer.writeUInt32LE(recordBytes, at);
    this.#buffer.writeUInt32LE(at, records.last + NEXT_AT);
    records.last = at;
    this.#bytes += recordBytes;
    return records;
  }
}

/** Reads the records of the matching topics, with blocking calls. A missing file counts as damaged. */
export function readExtract(
  path: string,
  matches: (topic: string) => boolean,
): ExtractSelection | 'damaged' | 'unselective' {
  let descriptor: number | undefined;
  try {
    descriptor = openSync(path, 'r');
    const first = readSection(descriptor, 0);
    const { name, minMs, maxMs, pages }: Directory = JSON.parse(first.content.toString());
    if (name !== basename(path)) return 'damaged';
    let count = 0;
    let position = first.storedBytes;
    const selected = new Map<Page, number>();
    for (const page of pages) {
      for (let at = 0; at < page.topics.length; at++) {
        if (!matches(page.topics[at]!)) continue;
        count += page.counts[at]!;
        selected.set(page, position);
      }
      position += page.storedBytes;
    }
    if (count > SELECTED_RECORDS_MAX) return 'unselective';
    const records: ExtractedRecord[] = [];
    for (const [page, at] of selected) readPage(readSection(descriptor, at).content, page, matches, records);
    return { minMs, maxMs, records: records.sort((left, right) => left.offset - right.offset) };
  } catch {
    return 'damaged';
  } finally {
    if (descriptor !== undefined) closeSync(descriptor);
  }
}

function readPage(
  bytes: Buffer,
  { topics, counts }: Page,
  matches: (topic: string) => boolean,
  records: ExtractedRecord[],
): void {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  let at = 0;
  for (const [index, topic] of topics.entries()) {
    const isSelected = matches(topic);
    const headerAt = headerStartOf(topic);
    for (let left = counts[index]!, offset = 0, timestampMs = 0; left > 0; left--) {
      const valueBytes = view.getUint32(at + VALUE_LENGTH_AT, true);
      const headerBytes = view.getUint16(at + HEADER_LENGTH_AT, true) - 1;
      const valueStart = at + headerAt + Math.max(0, headerBytes);
      if (isSelected) {
        offset += view.getFloat64(at, true);
        timestampMs += view.getFloat64(at + TIMESTAMP_AT, true);
        const header = headerBytes < 0 ? undefined : bytes.subarray(at + headerAt, valueStart);
        records.push({
          topic,
          offset,
          timestampMs,
          arrivalStamp: headerAt > RECORD_HEAD_BYTES ? view.getFloat64(at + RECORD_HEAD_BYTES, true) : 0,
          bytes,
          valueStart,
          valueEnd: valueStart + valueBytes,
          header,
        });
      }
      at = valueStart + storedLength(valueBytes);
    }
  }
}

function headerStartOf(topic: string): number {
  return RECORD_HEAD_BYTES + (parseSparkplugTopic(topic) === undefined ? 0 : STAMP_BYTES);
}

function storedLength(valueBytes: number): number {
  return valueBytes > VALUE_BYTES_MAX ? 0 : valueBytes;
}

/** Frees `content`. */
function encodeSection(content: Buffer): Buffer {
  const frame = encodeZstdSync(content, ZSTD_LEVEL);
  const section = Buffer.concat([Buffer.alloc(SECTION_HEAD_BYTES), frame]);
  section.writeUInt32LE(section.length, STORED_LENGTH_AT);
  section.writeUInt32LE(content.length, CONTENT_LENGTH_AT);
  section.writeUInt32LE(checksumOf(section));
  freeBuffer(content);
  freeBuffer(frame);
  return section;
}

/** @throws Error if the section is damaged */
function readSection(descriptor: number, position: number): { content: Buffer; storedBytes: number } {
  const read = (length: number): Buffer => {
    const bytes = Buffer.allocUnsafe(Math.min(length, SECTION_BYTES_MAX));
    if (readSync(descriptor, bytes, 0, bytes.length, position) < length) throw new Error('truncated section');
    return bytes;
  };
  const section = read(read(SECTION_HEAD_BYTES).readUInt32LE(STORED_LENGTH_AT));
  if (section.readUInt32LE() !== checksumOf(section)) throw new Error('wrong checksum');
  const content = decodeZstdSync(
    section.subarray(SECTION_HEAD_BYTES),
    section.readUInt32LE(CONTENT_LENGTH_AT),
  );
  return { content, storedBytes: section.length };
}

function checksumOf(section: Buffer): number {
  return crc32c(section, undefined, STORED_LENGTH_AT, section.length) >>> 0;
}
