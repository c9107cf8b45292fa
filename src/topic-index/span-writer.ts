// Writes the rows of a stored span, from an open span's runs or from the pages of other spans; see README.md.
import { forEachTerm, TABLE_PREFIX } from './filter.ts';
import { BLOOM_BYTES, BLOOM_SHIFTS, bloomByte, bloomMask } from './pages.ts';
import type { Row } from './row-store.ts';
import { freeIfLarge, RowWriter, varintBytes, writeVarint } from './row-writer.ts';

const PAGE_BYTES = 4096;
const EMPTY_BLOOM = Buffer.alloc(BLOOM_BYTES);

export class SpanWriter {
  /** All pages, one after another. */
  readonly output = new RowWriter();
  readonly #pageStarts: number[] = [];
  /** For each page, a key that is above the previous page's keys, and not above its own. */
  readonly #directory: string[] = [];
  /** For each page, a Bloom filter of its topics' terms. */
  readonly #blooms = new RowWriter();
  #previousKey = '';

  constructor() {
    this.#startPage('');
  }

  get pageCount(): number {
    return this.#pageStarts.length;
  }

  /**
   * Entries must be started in key order. The caller then writes the value to {@link output}.
   * @returns whether the entry starts a page, after which the caller should offer to pause
   */
  startEntry(key: string, valueBytes: number): boolean {
    const { output } = this;
    const pageBytes = output.length - this.#pageStarts.at(-1)!;
    const isFull = pageBytes > 0 && pageBytes + key.length + valueBytes > PAGE_BYTES;
    if (isFull) this.#startPage(key[0] === TABLE_PREFIX ? key : separator(this.#previousKey, key));
    output.varint(key.length);
    output.latin1(key);
    output.varint(valueBytes);
    forEachTerm(key, this.#addTerm);
    this.#previousKey = key;
    return isFull;
  }

  /** The rows of the span with this name. They are valid until {@link free}. */
  rows(name: string): Row[] {
    const { bytes, length } = this.output;
    const rows = this.#pageStarts.map(
      (start, page, starts): Row => [name + page, bytes.subarray(start, starts[page + 1] ?? length)],
    );
    if (rows.length > 1)
      rows.push(
        [`${name}d`, Buffer.from(JSON.stringify(this.#directory), 'latin1')],
        [`${name}b`, this.#blooms.bytes.subarray(0, this.#blooms.length)],
      );
    return rows;
  }

  free(): void {
    this.output.free();
    this.#blooms.free();
  }

  #startPage(lowerBound: string): void {
    this.#pageStarts.push(this.output.length);
    this.#directory.push(lowerBound);
    this.#blooms.copy(EMPTY_BLOOM, 0, BLOOM_BYTES);
  }

  readonly #addTerm = (term: number): void => {
    const { bytes, length } = this.#blooms;
    for (const shift of BLOOM_SHIFTS)
      bytes[length - BLOOM_BYTES + bloomByte(term, shift)]! |= bloomMask(term, shift);
  };
}

/** The shortest prefix of `topic` that sorts after `previous`. */
function separator(previous: string, topic: string): string {
  let length = 0;
  while (length < previous.length && previous[length] === topic[length]) length++;
  return topic.slice(0, length + 1);
}

/** The fields of a topic in a {@link ChunkWriter}: the relative offsets that its runs span, and the position and size of their bytes. */
const [FIRST, END, POSITION, BYTES, FIELDS] = [0, 1, 2, 3, 4];

/**
 * Encodes a chunk for each topic of an open span. Pass all runs in offset order to {@link measure}, call {@link allocate},
 * and pass them again to {@link add}. Visiting one topic's runs after another would miss the CPU cache for each run.
 */
export class ChunkWriter {
  readonly #baseOffset: number;
  readonly #topics: Int32Array;
  readonly #runs = new RowWriter();

  /** @param baseOffset the runs' starts are relative to it */
  constructor(baseOffset: number, topicCount: number) {
    this.#baseOffset = baseOffset;
    this.#topics = new Int32Array(topicCount * FIELDS);
  }

  measure(id: number, start: number, length: number): void {
    const topics = this.#topics;
    const at = id * FIELDS;
    if (topics[at + BYTES] === 0) topics[at + FIRST] = topics[at + END] = start;
    topics[at + BYTES]! +=
      varintBytes((start - topics[at + END]!) * 32) + (length === 1 ? 0 : varintBytes(length));
    topics[at + END] = start + length;
  }

  allocate(): void {
    const topics = this.#topics;
    let position = 0;
    for (let at = 0; at < topics.length; at += FIELDS) {
      topics[at + END] = topics[at + FIRST]!;
      topics[at + POSITION] = position;
      position += topics[at + BYTES]!;
    }
    this.#runs.reserve(position);
  }

  add(id: number, start: number, length: number, kind: number): void {
    const topics = this.#topics;
    const { bytes } = this.#runs;
    const at = id * FIELDS;
    const token = (start - topics[at + END]!) * 32 + kind * 2 + (length === 1 ? 0 : 1);
    const position = writeVarint(bytes, topics[at + POSITION]!, token);
    topics[at + POSITION] = length === 1 ? position : writeVarint(bytes, position, length);
    topics[at + END] = start + length;
  }

  /** Returns whether the entry starts a page. */
  writeEntry(writer: SpanWriter, topic: string, id: number): boolean {
    const topics = this.#topics;
    const at = id * FIELDS;
    const offset = this.#baseOffset + topics[at + FIRST]!;
    const extent = topics[at + END]! - topics[at + FIRST]!;
    const runBytes = topics[at + BYTES]!;
    const headBytes = varintBytes(offset) + varintBytes(extent) + varintBytes(runBytes);
    const startsPage = writer.startEntry(topic, headBytes + runBytes);
    const { output } = writer;
    output.varint(offset);
    output.varint(extent);
    output.varint(runBytes);
    output.copy(this.#runs.bytes, topics[at + POSITION]! - runBytes, topics[at + POSITION]!);
    return startsPage;
  }

  free(): void {
    freeIfLarge(this.#topics);
    this.#runs.free();
  }
}

/** Visits the entries of a stored span. The current value is `page[start, end)`. */
class EntryCursor {
  /** Undefined after the last entry. */
  key: string | undefined;
  page: Buffer;
  start = 0;
  end = 0;
  readonly #pages: readonly Buffer[];
  #pageNumber = 0;

  constructor(pages: readonly Buffer[]) {
    this.#pages = pages;
    this.page = pages[0]!;
    this.next();
  }

  next(): void {
    this.key = undefined;
    if (this.end >= this.page.length) {
      if (++this.#pageNumber >= this.#pages.length) return;
      this.page = this.#pages[this.#pageNumber]!;
      this.end = 0;
    }
    this.#nextField();
    this.key = this.page.toString('latin1', this.start, this.end);
    this.#nextField();
  }

  #nextField(): void {
    let length = 0;
    let at = this.end;
    for (let shift = 0, byte = 128; byte >= 128; shift += 7) {
      byte = this.page[at++]!;
      length |= (byte & 127) << shift;
    }
    this.start = at;
    this.end = at + length;
  }
}

/** Merges the pages of a few spans, which must be in offset order. Yields where it can pause. */
export function* mergePages(spans: readonly (readonly Buffer[])[], writer: SpanWriter): Generator<void> {
  const inputs = spans.map((pages) => new EntryCursor(pages));
  while (mergePage(inputs, writer)) yield;
}

/** Returns false after the last entry. Merges are too rare to stay optimized, and `for…of` would then allocate. */
function mergePage(inputs: readonly EntryCursor[], writer: SpanWriter): boolean {
  for (let startsPage = false; !startsPage;) {
    let lowest: string | undefined;
    let valueBytes = 0;
    for (let at = 0; at < inputs.length; at++) {
      const { key, start, end } = inputs[at]!;
      if (key === undefined || (lowest !== undefined && key > lowest)) continue;
      valueBytes = (key === lowest ? valueBytes : 0) + end - start;
      lowest = key;
    }
    if (lowest === undefined) return false;
    startsPage = writer.startEntry(lowest, valueBytes);
    for (let at = 0; at < inputs.length; at++) {
      const input = inputs[at]!;
      if (input.key !== lowest) continue;
      writer.output.copy(input.page, input.start, input.end);
      input.next();
    }
  }
  return true;
}
