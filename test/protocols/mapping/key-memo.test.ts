import { encode } from 'msgpackr';
import { expect, it } from 'vitest';
import { KeyMemo } from '../../../protocols/mapping/key-memo.ts';
import { Mappings } from '../../../protocols/mapping/mappings.ts';
import { BatchCursor, DetachedBatch } from '../../../storage/index.ts';
import { indexedPartition } from '../mqtt/delivery/last/index-fixture.ts';

function batchOf(keys: readonly (string | null)[], extra?: 'header' | 'attribute'): BatchCursor {
  const batch = new DetachedBatch();
  batch.add((writer) => {
    for (const key of keys) {
      const bytes = Buffer.from(key ?? '');
      writer.startRecord(1, bytes, 0, key === null ? -1 : bytes.length, extra === 'header' ? 1 : 0);
      if (extra === 'header') writer.header(bytes, 0, 1, 0, 1);
      writer.endRecord(bytes, 0, 0, extra === 'attribute' ? encode(['name', bytes]) : null);
    }
  });
  const { bytes } = batch.finish();
  const cursor = new BatchCursor();
  cursor.reset({ bytes, start: 0, end: bytes.length, nextOffset: keys.length });
  cursor.nextBatch();
  return cursor;
}

/** Looks each record up, and remembers its offset after a miss. */
function visit(memo: KeyMemo, cursor: BatchCursor): number[] {
  const values = [];
  while (cursor.nextRecord()) {
    values.push(memo.get(cursor));
    if (values.at(-1) < 0) memo.set(cursor, cursor.offset);
  }
  return values;
}

const memoOf = (mappings = new Mappings()) => new KeyMemo(mappings, mappings.createTopicName('t'));

it('tells apart keys that differ only in their length or last byte', () => {
  const keys = [null, '', '\0', '\0\0', 'a', '\0a', 'abc', 'abcd', 'abce', 'abcde', 'abcdf', 'x'.repeat(256)];
  expect(visit(memoOf(), batchOf(keys.flatMap((key) => [key, key])))).toEqual(
    keys.flatMap((_, at) => [-1, 2 * at]),
  );
});

it.each([1, 1000, 20_000])(
  'remembers %i keys in at most four slots each, whatever other memos hold',
  (count) => {
    const keys = Array.from({ length: count }, (_, at) => `t/${at}/state`);
    const memo = memoOf();
    // The first pass can be cut short by an overflow of the arena.
    for (const each of [memoOf(), memo, memo]) visit(each, batchOf(keys));
    expect(visit(memo, batchOf(keys))).toEqual(keys.map((_, at) => at));
    expect(memo.slotCount).toBeLessThanOrEqual(Math.max(8, 4 * count));
  },
);

it('remembers only a few of the keys that share a hash', () => {
  const view = new DataView(new ArrayBuffer(8 * 100));
  const memo = memoOf();
  for (let at = 0; at < 100; at++) {
    // The second word cancels the hash of the first.
    const hash = Math.imul(8 ^ at, 0x9e3779b1);
    view.setInt32(8 * at, at, true);
    view.setInt32(8 * at + 4, hash ^ (hash >>> 15), true);
    memo.setKey(at, view, 8 * at, 8, at);
  }
  const values = Array.from({ length: 100 }, (_, at) => memo.getKey(view, 8 * at, 8));
  expect(values).toEqual(values.map((_, at) => (at < 16 ? at : -1)));
});

it.each(['header', 'attribute'] as const)('ignores a record with any %s', (extra) => {
  const memo = memoOf();
  visit(memo, batchOf(['t/1'], extra));
  expect(visit(memo, batchOf(['t/1', 't/1']))).toEqual([-1, 0]);
  expect(visit(memo, batchOf(['t/1'], extra))).toEqual([-1]);
});

it('forgets its keys when the mapping changes', () => {
  const mappings = new Mappings();
  const memo = memoOf(mappings);
  visit(memo, batchOf(['t/1']));
  mappings.configure({ topicLevelsMax: 1 });
  expect(visit(memo, batchOf(['t/2', 't/1', 't/1']))).toEqual([-1, -1, 1]);
});

it('ignores the records that replaced rules can map', () => {
  const memo = new KeyMemo(new Mappings(), { earlierMappings: [{ endOffset: 2 }] });
  expect(visit(memo, batchOf(['k', 'k', 'k', 'k']))).toEqual([-1, -1, -1, 2]);
  expect(visit(memo, batchOf(['k', 'k', 'k']))).toEqual([-1, -1, 2]);
});

it("never returns another key's or memo's value while the arena overflows", () => {
  const keys = Array.from({ length: 3000 }, (_, at) => `${at}`.padStart(250, 'x'));
  const memos = [memoOf(), memoOf(), memoOf()];
  let hits = 0;
  for (const index of [0, 1, 0, 2, 1, 1, 0, 2, 2]) {
    const values = visit(memos[index], batchOf(keys.slice(index)));
    expect(values.filter((value, at) => value !== -1 && value !== at)).toEqual([]);
    hits += values.filter((value) => value >= 0).length;
  }
  expect(hits).toBeGreaterThan(keys.length);
});

it('does not give a last value the row that another topic has reused', () => {
  const { index, partition, source } = indexedPartition(1e6);
  index.addBatch(source, batchOf(['t/a']), 0);
  partition.logStartOffset = 1;
  index.sweep(1);
  index.addBatch(source, batchOf(['t/a', 't/b', 't/a', 't/a']), 1);
  const values = [];
  index.search({ filter: '#', after: undefined, limit: 10, allows: () => true }, values);
  expect(values.map(({ topic, offset }) => `${topic} ${offset}`)).toEqual(['t/a 3', 't/b 1']);
});
