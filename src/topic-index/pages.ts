// Searches the rows of a stored span, as Latin-1 strings; see README.md.
import { partitionPoint } from '../../storage/base/binary-search.ts';
import { KIND, type RunCollector } from './candidates.ts';
import { type Comparisons, comparisonsOf, type IndexFilter, matchesAny, TABLE_PREFIX } from './filter.ts';

export const BLOOM_BYTES = 256;
/** Each probe uses eleven of a term's thirty bits. */
export const BLOOM_SHIFTS = [0, 10, 19];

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

export const bloomByte = (term: number, shift: number) => (term >>> (shift + 3)) % BLOOM_BYTES;
export const bloomMask = (term: number, shift: number) => 1 << ((term >>> shift) & 7);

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
  for (const reader = new RowReader(page); reader.at < page.length;) {
    const entryKey = reader.field();
    if (entryKey > key) break;
    const value = reader.field();
    if (entryKey[0] === TABLE_PREFIX) table = value;
  }
  return table;
}
