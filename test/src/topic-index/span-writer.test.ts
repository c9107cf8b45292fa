import { fc, test } from '@fast-check/vitest';
import { expect, it } from 'vitest';
import { RowReader } from '../../../src/topic-index/pages.ts';
import { ChunkWriter, mergePages, SpanWriter } from '../../../src/topic-index/span-writer.ts';

type Entry = [key: string, value: string];

function writerOf(entries: readonly Entry[]): SpanWriter {
  const writer = new SpanWriter();
  for (const [key, value] of entries) {
    writer.startEntry(key, value.length);
    writer.output.latin1(value);
  }
  return writer;
}

const pagesOf = (writer: SpanWriter) =>
  writer
    .rows('')
    .slice(0, writer.pageCount)
    .map(([, page]) => page);

function entriesOf(writer: SpanWriter): Entry[] {
  const entries: Entry[] = [];
  for (const page of pagesOf(writer))
    for (const reader = new RowReader(page.toString('latin1')); reader.at < page.length;)
      entries.push([reader.field(), reader.field()]);
  return entries;
}

it.each([0, 127, 128, 2 ** 31 - 1, 2 ** 31, 2 ** 32 + 129, 2 ** 53 - 1000])(
  'encodes a chunk at offset %d',
  (offset) => {
    const chunks = new ChunkWriter(offset, 1);
    chunks.measure(0, 0, 1);
    chunks.measure(0, 301, 200);
    chunks.allocate();
    chunks.add(0, 0, 1, 3);
    chunks.add(0, 301, 200, 1);
    const writer = new SpanWriter();
    chunks.writeEntry(writer, 'a', 0);
    const [[, chunk]] = entriesOf(writer);
    const reader = new RowReader(chunk);
    const fields = Array.from({ length: 6 }, () => reader.varint());
    expect(fields).toEqual([offset, 501, 5, 3 * 2, 300 * 32 + 1 * 2 + 1, 200]);
    expect(reader.at).toBe(chunk.length);
  },
);

it('gives an entry that exceeds a page a page of its own', () => {
  const entries: Entry[] = [
    ['a', 'x'],
    ['b', '\xff'.repeat(20_000)],
    ['c', 'y'.repeat(4093)],
    ['d', 'z'],
  ];
  const writer = writerOf(entries);
  expect(JSON.parse(`${new Map(writer.rows('')).get('d')}`)).toEqual(['', 'b', 'c', 'd']);
  expect(entriesOf(writer)).toEqual(entries);
});

const key = fc.string({ unit: fc.constantFrom('a', '/', '\xfe'), maxLength: 3 });
const span = fc.uniqueArray(fc.tuple(key, fc.integer({ min: 1, max: 3000 })), { selector: ([text]) => text });
const byKey = ([left]: Entry, [right]: Entry) => (left < right ? -1 : 1);

test.prop([fc.array(span, { minLength: 1, maxLength: 4 })])(
  "concatenates each key's values in the order of the merged spans, of which any can be empty",
  (sizes) => {
    const spans = sizes.map((entries, at) =>
      entries.map(([text, size]): Entry => [text, `${at}`.repeat(size)]).sort(byKey),
    );
    const expected = new Map<string, string>();
    for (const [text, value] of spans.flat()) expected.set(text, (expected.get(text) ?? '') + value);
    const merged = new SpanWriter();
    Array.from(mergePages(spans.map(writerOf).map(pagesOf), merged));
    expect(entriesOf(merged)).toEqual([...expected].sort(byKey));
  },
);
