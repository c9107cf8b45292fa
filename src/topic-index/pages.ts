// The format of a stored span; see README.md. Rows are Latin-1 strings.
import { partitionPoint } from '../../storage/base/binary-search.ts';
import { mayRun, nextSlice } from '../../storage/base/scheduler.ts';
import { KIND, type RunCollector } from './candidates.ts';
import {
  type Comparisons,
  comparisonsOf,
  forEachTerm,
  type IndexFilter,
  matchesAny,
  TABLE_PREFIX,
} from './filter.ts';

const PAGE_BYTES = 4096;
const RUN_BYTES_MAX = 9;
const LENGTH_BYTES_MAX = 5;
/** Three varints of up to 53 bits. */
const CHUNK_HEAD_BYTES_MAX = 24;
const BLOOM_BYTES = 256;
/** Each probe uses eleven of a term's thirty bits. */
const BLOOM_SHIFTS = [0, 10, 19];

export type Entry = readonly [topic: string, chunks: string];

export interface SpanRows {
  /** For each page, a key that is above the previous page's topics, and not above its own. */
  readonly directory: readonly string[];
  /** For each page, a Bloom filter of its topics' terms. */
  readonly blooms: string;
  readonly pages: readonly string[];
}

/** Copies a concatenation, which frees its pieces. */
export const flatten = (text: string) => Buffer.from(text, 'latin1').toString('latin1');

export function varint(value: number): string {
  if (value < 128) return String.fromCharCode(value);
  const rest = Math.floor(value / 128);
  return String.fromCharCode(128 + value - rest * 128) + varint(rest);
}

export class RowReader {
  readonly #row: string;
  at = 0;

  constructor(row: string) {
    this.#row = row;
  }

  varint(): number {
    for (let value = 0, unit = 1; ; unit *= 128) {
      const byte = this.#row.charCodeAt(this.at++);
      value += (byte & 127) * unit;
      if ((byte & 128) === 0) return value;
    }
  }

  /** Reads the length of a field, and returns the position of its end. */
  fieldEnd(): number {
    const length = this.varint();
    return this.at + length;
  }

  field(): string {
    const end = this.fieldEnd();
    const text = this.#row.slice(this.at, end);
    this.at = end;
    return text;
  }
}

/** Returns the position after the value, which must be a safe integer. */
function writeVarint(bytes: Buffer, start: number, value: number): number {
  let at = start;
  let rest = value;
  // `|` keeps the low 32 bits, and the buffer the low 8.
  for (; rest >= 128; rest = rest < 2 ** 31 ? rest >> 7 : Math.floor(rest / 128)) bytes[at++] = rest | 128;
  bytes[at] = rest;
  return at + 1;
}

const varintBytes = (value: number): number => (value < 128 ? 1 : 1 + varintBytes(Math.floor(value / 128)));

/** Encodes the runs of one topic after another. They must be added in offset order. */
export class ChunkWriter {
  readonly buffer: Buffer;
  /** The runs follow the room for the chunk's head. */
  #at = CHUNK_HEAD_BYTES_MAX;
  #start = 0;
  #end = 0;

  constructor(runsMax: number) {
    this.buffer = Buffer.allocUnsafe(CHUNK_HEAD_BYTES_MAX + runsMax * RUN_BYTES_MAX);
  }

  add(offset: number, length: number, kind: number): void {
    if (this.#at === CHUNK_HEAD_BYTES_MAX) this.#start = this.#end = offset;
    this.#at = writeVarint(
      this.buffer,
      this.#at,
      (offset - this.#end) * 32 + kind * 2 + (length === 1 ? 0 : 1),
    );
    if (length !== 1) this.#at = writeVarint(this.buffer, this.#at, length);
    this.#end = offset + length;
  }

  finish(): string {
    const { buffer } = this;
    const extent = this.#end - this.#start;
    const runBytes = this.#at - CHUNK_HEAD_BYTES_MAX;
    const headAt =
      CHUNK_HEAD_BYTES_MAX - varintBytes(this.#start) - varintBytes(extent) - varintBytes(runBytes);
    writeVarint(buffer, writeVarint(buffer, writeVarint(buffer, headAt, this.#start), extent), runBytes);
    const chunk = buffer.toString('latin1', headAt, this.#at);
    this.#at = CHUNK_HEAD_BYTES_MAX;
    return chunk;
  }
}

/** Collects one page after another. Concatenating strings instead would allocate several times a page's size. */
class PageWriter {
  length = 0;
  readonly pages: string[] = [];
  readonly blooms: string[] = [];
  #bytes = Buffer.allocUnsafe(PAGE_BYTES + 2 * LENGTH_BYTES_MAX);
  readonly #bloom = Buffer.alloc(BLOOM_BYTES);

  add(topic: string, chunks: string): void {
    const requiredBytes = this.length + topic.length + chunks.length + 2 * LENGTH_BYTES_MAX;
    if (requiredBytes > this.#bytes.length) this.#bytes = Buffer.concat([this.#bytes], requiredBytes);
    this.#writeField(topic);
    this.#writeField(chunks);
    forEachTerm(topic, this.#addTerm);
  }

  end(): void {
    this.pages.push(this.#bytes.toString('latin1', 0, this.length));
    this.blooms.push(this.#bloom.toString('latin1'));
    this.#bloom.fill(0);
    this.length = 0;
  }

  #writeField(text: string): void {
    const start = writeVarint(this.#bytes, this.length, text.length);
    this.length = start + this.#bytes.write(text, start, 'latin1');
  }

  readonly #addTerm = (term: number): void => {
    for (const shift of BLOOM_SHIFTS) this.#bloom[bloomByte(term, shift)]! |= bloomMask(term, shift);
  };
}

/** @param entries in topic order */
export async function encodeSpan(entries: Iterable<Entry>): Promise<SpanRows> {
  const directory = [''];
  const page = new PageWriter();
  let previous = '';
  for (const entry of entries) {
    const topic = entry[0];
    const chunks = entry[1];
    if (page.length > 0 && page.length + topic.length + chunks.length > PAGE_BYTES) {
      page.end();
      directory.push(topic[0] === TABLE_PREFIX ? topic : separator(previous, topic));
      if (!mayRun('indexes')) await nextSlice('indexes');
    }
    page.add(topic, chunks);
    previous = topic;
  }
  page.end();
  return { directory, blooms: page.blooms.join(''), pages: page.pages };
}

const bloomByte = (term: number, shift: number) => (term >>> (shift + 3)) % BLOOM_BYTES;
const bloomMask = (term: number, shift: number) => 1 << ((term >>> shift) & 7);

/** The shortest prefix of `topic` that sorts after `previous`. */
function separator(previous: string, topic: string): string {
  let length = 0;
  while (length < previous.length && previous[length] === topic[length]) length++;
  return topic.slice(0, length + 1);
}

/** The pages `[first, end)` that can hold topics with the filter's prefix. */
export function pageRange(directory: readonly string[], filter: IndexFilter): [first: number, end: number] {
  return [
    partitionPoint(directory.length, (page) => directory[page]! <= filter.prefix) - 1,
    partitionPoint(directory.length, (page) => !filter.endsBefore(directory[page]!)),
  ];
}

export function mayHaveTerms(blooms: string, page: number, terms: readonly number[]): boolean {
  for (const term of terms)
    for (const shift of BLOOM_SHIFTS)
      if ((blooms.charCodeAt(page * BLOOM_BYTES + bloomByte(term, shift)) & bloomMask(term, shift)) === 0)
        return false;
  return true;
}

/** Yields where it can pause. */
export function* searchPage(
  page: string,
  filters: readonly IndexFilter[],
  collector: RunCollector,
  work: Comparisons,
  marksRequests: boolean,
): Generator<void> {
  const reader = new RowReader(page);
  while (reader.at < page.length) {
    const topicEnd = reader.fieldEnd();
    if (topicEnd > reader.at && page[reader.at] === TABLE_PREFIX) return;
    const topic = matchesAny(filters, page, reader.at, topicEnd)
      ? page.slice(reader.at, topicEnd)
      : undefined;
    if (work.add(filters.length * comparisonsOf(topicEnd - reader.at))) yield;
    reader.at = topicEnd;
    const entryEnd = reader.fieldEnd();
    while (topic !== undefined && reader.at < entryEnd) {
      const chunkStart = reader.at;
      collectChunk(reader, topic, collector, marksRequests);
      if (work.add(reader.at - chunkStart)) yield;
    }
    reader.at = entryEnd;
  }
}

function collectChunk(
  reader: RowReader,
  topic: string,
  collector: RunCollector,
  marksRequests: boolean,
): void {
  const gapShift = marksRequests ? 5 : 4;
  const impliedKind = marksRequests ? 0 : KIND.REQUEST;
  let offset = reader.varint();
  const endOffset = offset + reader.varint();
  const chunkEnd = reader.fieldEnd();
  while (endOffset > collector.from && offset < collector.to && reader.at < chunkEnd) {
    const token = reader.varint();
    const length = (token & 1) === 0 ? 1 : reader.varint();
    offset += token >>> gapShift;
    collector.add(topic, offset, length, ((token >>> 1) & 15) | impliedKind);
    offset += length;
  }
  reader.at = chunkEnd;
}

/** The page's last excerpt table whose key is at most `key`. */
export function floorTable(page: string, key: string): string | undefined {
  let table: string | undefined;
  for (const reader = new RowReader(page); reader.at < page.length; ) {
    const entryKey = reader.field();
    if (entryKey > key) break;
    const value = reader.field();
    if (entryKey[0] === TABLE_PREFIX) table = value;
  }
  return table;
}

function* entriesOf(pages: readonly string[]): Generator<Entry, undefined> {
  for (const page of pages)
    for (const reader = new RowReader(page); reader.at < page.length; )
      yield [reader.field(), reader.field()];
}

/** Merges the pages of a few spans. */
export function* mergeEntries(spans: readonly (readonly string[])[]): Generator<Entry> {
  const inputs = spans.map(entriesOf).map((entries) => ({ entries, head: entries.next().value }));
  for (;;) {
    let topic: string | undefined;
    for (const { head } of inputs)
      if (head !== undefined && (topic === undefined || head[0] < topic)) topic = head[0];
    if (topic === undefined) return;
    let chunks = '';
    for (const input of inputs) {
      if (input.head?.[0] !== topic) continue;
      chunks += input.head[1];
      input.head = input.entries.next().value;
    }
    yield [topic, chunks];
  }
}
