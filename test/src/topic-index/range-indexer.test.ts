import { fc, test } from '@fast-check/vitest';
import { expect, vi } from 'vitest';
import { Mappings } from '../../../protocols/mapping/mappings.ts';
import { commonLevel, firstLevelOf } from '../../../src/topic-index/filter.ts';
import { OpenSpan } from '../../../src/topic-index/open-span.ts';
import { RangeIndexer } from '../../../src/topic-index/range-indexer.ts';
import { SpanWriter } from '../../../src/topic-index/span-writer.ts';
import { BATCH_FRAME_BYTES, BatchCursor, DetachedBatch } from '../../../storage/index.ts';

const RULE = { qos: 1, retain: 'store', direction: 'both', isolation: 'read_committed', replay: true };
const KEYS = [null, '', 'a', 'b', 'site/a', 'site/ü', 'site/+', 'x'.repeat(200), `site/${'y'.repeat(300)}`];
/** With the longer keys, the second rule gives topics that are abridged. */
const MATCHES = ['rooms/{id}', `${'r'.repeat(900)}/{id}`];

const rarely = fc.nat(30).map((draw) => draw === 0);
const loads = fc.record({
  records: fc.array(fc.record({ key: fc.constantFrom(...KEYS), hasHeader: rarely, isLate: rarely }), {
    minLength: 1,
    maxLength: 700,
    size: 'max',
  }),
  match: fc.constantFrom(undefined, ...MATCHES),
  earlierEnd: fc.constantFrom(0, 40),
  hasLegacyName: fc.constantFrom(false, false, true),
  from: fc.nat(20),
  limit: fc.integer({ min: 21, max: 900 }),
});

function rangeOf(records) {
  const batch = new DetachedBatch();
  const header = Buffer.from('mqtt.topicother/topic');
  batch.add((writer) => {
    for (const { key, hasHeader, isLate } of records) {
      const bytes = Buffer.from(key ?? '');
      writer.startRecord(isLate ? 1e6 : 1, bytes, 0, key === null ? -1 : bytes.length, hasHeader ? 1 : 0);
      if (hasHeader) writer.header(header, 0, 10, 10, header.length);
      writer.endRecord(header, 0, 4, null);
    }
  });
  const { bytes } = batch.finish();
  return { bytes, start: 0, end: bytes.length, nextOffset: records.length };
}

function mappingsOf(match: string | undefined): Mappings {
  const mappings = new Mappings();
  if (match !== undefined) mappings.configure({ rules: [{ ...RULE, match, topic: 'site', key: '{id}' }] });
  return mappings;
}

function index({ records, match, earlierEnd, hasLegacyName, from, limit }) {
  const mappings = mappingsOf(match);
  const current = mappings.createTopicName('site');
  const earlier = mappingsOf('halls/{id}').createTopicName('site').reverseMapping;
  const name = {
    text: current.text,
    bytes: current.bytes,
    isTopicKey: current.isTopicKey.bind(current),
    reverseMapping: current.reverseMapping,
    earlierMappings: [{ ...earlier, seed: -1, endOffset: earlierEnd, lastEpoch: Number.POSITIVE_INFINITY }],
    legacy: hasLegacyName ? mappings.createTopicName('old') : undefined,
  };
  const observed: string[] = [];
  const scopes = { observe: (_kafkaTopic, topic) => observed.push(topic) };
  const span = new OpenSpan(from);
  const work = new RangeIndexer(span, { mappings, scopes }, name).add(
    rangeOf(records),
    () => limit,
    () => false,
  );
  // A lookup during a pause relies on the span's end.
  for (const _ of work)
    if (!hasLegacyName && match !== MATCHES[1]) expect(span.queuedCount).toBe(span.to - from);
  const writer = new SpanWriter();
  Array.from(span.writeTo(writer));
  const rows = writer.rows('').map(([, row]) => row.toString('latin1'));
  return { rows, observed, to: span.to, queuedCount: span.queuedCount, usesRouting: span.usesRouting };
}

test.prop([loads], { numRuns: 50 })('indexes plain records in bulk as it does one by one', (load) => {
  const inBulk = index(load);
  const spy = vi.spyOn(BatchCursor.prototype, 'nextPlainRecords').mockReturnValue(0);
  try {
    expect(inBulk).toEqual(index(load));
  } finally {
    spy.mockRestore();
  }
});

test.prop([fc.array(fc.string({ unit: fc.constantFrom('a', 'b', '/'), maxLength: 3 }), { maxLength: 4 })])(
  "finds the first level that all of a span's topics share",
  (topics) => {
    const span = new OpenSpan(0);
    for (const topic of topics) span.idOf(topic);
    expect(span.firstLevel).toBe(topics.map(firstLevelOf).reduce(commonLevel, undefined));
  },
);

test('stops within a batch at its limit, even if the limit rises during a pause', () => {
  const mappings = mappingsOf(undefined);
  const first = rangeOf(Array(700).fill({ key: 'site/a', isLate: false, hasHeader: false }));
  const second = Buffer.from(rangeOf([{ key: 'site/b' }]).bytes);
  second.writeBigInt64BE(700n, 0);
  second.writeBigInt64BE(700n, BATCH_FRAME_BYTES);
  const bytes = Buffer.concat([first.bytes, second]);
  const span = new OpenSpan(0);
  const indexer = new RangeIndexer(
    span,
    { mappings, scopes: { observe() {} } },
    mappings.createTopicName('site'),
  );
  let limit = 600;
  const range = { bytes, start: 0, end: bytes.length, nextOffset: 701 };
  for (const _ of indexer.add(
    range,
    () => limit,
    () => false,
  ))
    limit = 1000;
  expect([span.to, span.queuedCount]).toEqual([600, 600]);
});
