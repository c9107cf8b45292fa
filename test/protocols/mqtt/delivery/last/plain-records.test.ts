import { fc, test } from '@fast-check/vitest';
import { encode } from 'msgpackr';
import { expect, onTestFinished, vi } from 'vitest';
import { RecordTopic } from '../../../../../protocols/mapping/record-topic.ts';
import { BatchCursor, DetachedBatch } from '../../../../../storage/index.ts';
import { indexedPartition } from './index-fixture.ts';

const KEYS = [null, '', 'other', 't/+', ...Array.from({ length: 40 }, (_, at) => `t/${at}`)];
const KINDS = ['header', 'tombstone', 'stamped', 'late', 'early', ...Array(60).fill('plain')];

function cursorAt(records): BatchCursor {
  const batch = new DetachedBatch();
  const text = Buffer.from('mqtt.topict/header');
  batch.add((writer) => {
    for (const [at, { key, kind }] of records.entries()) {
      const bytes = Buffer.from(key ?? '');
      const timestampMs = { late: 1e6, early: 1 }[kind] ?? 100 + at;
      writer.startRecord(timestampMs, bytes, 0, key === null ? -1 : bytes.length, kind === 'header' ? 1 : 0);
      if (kind === 'header') writer.header(text, 0, 10, 10, text.length);
      const stamp = Buffer.alloc(8);
      stamp.writeUInt32BE(1 + at, 4);
      const attributes = kind === 'stamped' ? encode(['_at', stamp]) : null;
      if (kind === 'tombstone') writer.endRecord(text, -1, -1, null);
      else writer.endRecord(text, 0, at % 10, attributes);
    }
  });
  const { bytes } = batch.finish();
  const cursor = new BatchCursor();
  cursor.reset({ bytes, start: 0, end: bytes.length, nextOffset: records.length });
  cursor.nextBatch();
  return cursor;
}

function indexed({ records, bytesMax, fromOffset, cutEnd }) {
  const { index, partition, source } = indexedPartition(bytesMax);
  const cut = index.cuts.open(new Map([[partition, cutEnd]]));
  const valuesIn = (cut?) => {
    const values = [];
    index.search({ filter: '#', after: undefined, limit: 100, cut, allows: () => true }, values);
    return values;
  };
  const cursor = cursorAt(records);
  // A checkpoint during a pause relies on the position.
  while (!index.addBatch(source, cursor, fromOffset, 30))
    expect(valuesIn().filter(({ offset }) => offset >= source.position)).toEqual([]);
  const { position, omittedEnd } = source;
  return { now: valuesIn(), inCut: valuesIn(cut), position, omittedEnd, tombstones: index.newTombstones };
}

const loads = fc.record({
  records: fc.array(fc.record({ key: fc.constantFrom(...KEYS), kind: fc.constantFrom(...KINDS) }), {
    minLength: 21,
    maxLength: 700,
    size: 'max',
  }),
  bytesMax: fc.constantFrom(2000, 1e6),
  fromOffset: fc.nat(20),
  cutEnd: fc.nat(300),
});

test.prop([loads], { numRuns: 50 })('indexes plain records in bulk as it does one by one', (load) => {
  const inBulk = indexed(load);
  expect(inBulk.position).toBe(load.records.length);
  const spy = vi.spyOn(BatchCursor.prototype, 'nextPlainRecords').mockReturnValue(0);
  try {
    expect(inBulk).toEqual(indexed(load));
  } finally {
    spy.mockRestore();
  }
});

test('maps each key once, and decodes few plain records in full', () => {
  const { index, source } = indexedPartition(1e6);
  const cursor = cursorAt(
    Array.from({ length: 5000 }, (_, at) => ({ key: `t/${at % 1000}`, kind: 'plain' })),
  );
  const decodes = vi.spyOn(cursor, 'nextRecord');
  const mappings = [vi.spyOn(RecordTopic.prototype, 'read'), vi.spyOn(RecordTopic.prototype, 'readPlain')];
  onTestFinished(() => void vi.restoreAllMocks());
  index.addBatch(source, cursor, 0);
  expect(index.table.size).toBe(1000);
  expect(mappings.flatMap(({ mock }) => mock.calls).length).toBe(1000);
  expect(decodes.mock.calls.length).toBeLessThan(50);
});
