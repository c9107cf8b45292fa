import { expect, it } from 'vitest';
import { ChunkWriter, encodeSpan, mergeEntries, RowReader } from '../../../src/topic-index/pages.ts';

it.each([0, 127, 128, 2 ** 31 - 1, 2 ** 31, 2 ** 32 + 129, 2 ** 53 - 1000])(
  'encodes a chunk at offset %d',
  (offset) => {
    const writer = new ChunkWriter(2);
    writer.add(offset, 1, 3);
    writer.add(offset + 301, 200, 1);
    const chunk = writer.finish();
    const reader = new RowReader(chunk);
    const fields = Array.from({ length: 6 }, () => reader.varint());
    expect(fields).toEqual([offset, 501, 5, 3 * 2, 300 * 32 + 1 * 2 + 1, 200]);
    expect(reader.at).toBe(chunk.length);
  },
);

it('gives an entry that exceeds a page a page of its own', async () => {
  const entries = [
    ['a', 'x'],
    ['b', '\xff'.repeat(20_000)],
    ['c', 'y'.repeat(4093)],
    ['d', 'z'],
  ];
  const { pages, directory } = await encodeSpan(entries);
  expect(directory).toEqual(['', 'b', 'c', 'd']);
  expect([...mergeEntries([pages])]).toEqual(entries);
});
