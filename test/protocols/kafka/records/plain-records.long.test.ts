// The bulk path for plain records must produce the same bytes as the general one.
import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { BatchEncoder } from '../../../../protocols/kafka/records/batch-encoder.ts';
import { encodeBatches } from '../../../../protocols/kafka/records/record-mapping.ts';
import type { RecordRange } from '../../../../storage/base/log-types.ts';
import { PLAIN_LIMIT, PLAIN_RECORDS_MAX, PlainRecords } from '../../../../storage/base/plain-records.ts';
import { Chunk } from '../../../../storage/cache/tail-cache.ts';
import { BatchCursor } from '../../../../storage/format/batch-cursor.ts';
import { BatchWriter } from '../../../../storage/write/batch-writer.ts';
import { type TestRecord, write } from '../../../helpers/store-fixture.ts';

const SEED = 1;
const NOW_MS = 1_800_000_000_000;

class GeneralCursor extends BatchCursor {
  override nextPlainRecords(): number {
    return 0;
  }
}

const bytesOf = (length: number) => Buffer.from(Uint8Array.from({ length }, (_, index) => index + length));
const mostly = <T>(usual: fc.Arbitrary<T>, ...rare: T[]) =>
  fc.oneof({ arbitrary: usual, weight: 6 }, fc.constantFrom(...rare));
const lengths = (...rare: (number | null)[]) =>
  mostly<number | null>(fc.nat(70), ...rare).map((length) => (length === null ? null : bytesOf(length)));

const record = fc.record({
  timestampMs: mostly(fc.nat(100), -1, -NOW_MS - 1, PLAIN_LIMIT - 1, PLAIN_LIMIT, 2 ** 32).map(
    (delta) => NOW_MS + delta,
  ),
  key: lengths(null, null, 255, 256),
  value: lengths(null, PLAIN_LIMIT - 45, PLAIN_LIMIT - 38, PLAIN_LIMIT - 8, PLAIN_LIMIT),
  headers: mostly<TestRecord['headers']>(fc.constant([]), [['name', null]]),
});
const batches = fc.array(
  fc.record({
    gap: mostly(fc.constant(0), PLAIN_LIMIT - 10, 2 ** 32),
    records: fc.array(record, { minLength: 1 }),
  }),
  { minLength: 1, maxLength: 4 },
);

function store(input: readonly { gap: number; records: readonly TestRecord[] }[]): RecordRange {
  const chunk = new Chunk(Buffer.allocUnsafe(512 * 1024), { evict: () => {} });
  const writer = new BatchWriter(chunk, () => expect.unreachable());
  let nextOffset = 0;
  for (const { gap, records } of input) {
    writer.begin(chunk, nextOffset + gap, 1, {});
    for (const entry of records) write(writer, entry);
    writer.finish();
    chunk.filledBytes += writer.byteLength;
    ({ nextOffset } = writer);
  }
  return { bytes: chunk.bytes.subarray(0, chunk.filledBytes), start: 0, end: chunk.filledBytes, nextOffset };
}

function encode(
  cursor: BatchCursor,
  range: RecordRange,
  fromOffset = 0,
  bytesMax = Number.POSITIVE_INFINITY,
) {
  try {
    const encoder = new BatchEncoder(Buffer.allocUnsafeSlow(64));
    const encoded = encodeBatches(encoder, cursor, range, { fromOffset, bytesMax, atLeastOne: true });
    return { ...encoded, bytes: encoded.bytes.toString('base64') };
  } catch (error) {
    return error;
  }
}

const plain = (count: number) =>
  Array.from({ length: count }, () => ({ timestampMs: NOW_MS, key: null, value: bytesOf(3) }));

it('encodes any mixture of records like the general path', async () =>
  await fc.assert(
    fc.property(batches, fc.nat(5), fc.constantFrom(500, 20_000, 1e9), (input, fromOffset, bytesMax) => {
      const range = store(input);
      const expected = encode(new GeneralCursor(), range, fromOffset, bytesMax);
      expect(expected).toHaveProperty('bytes');
      expect(encode(new BatchCursor(), range, fromOffset, bytesMax)).toEqual(expected);
    }),
    { seed: SEED, numRuns: 300 },
  ));

it('encodes a batch that exceeds the table and the limit on offset deltas', () => {
  const range = store([{ gap: 0, records: plain(PLAIN_LIMIT + 2) }]);
  const encoded = encode(new BatchCursor(), range);
  expect(encoded).toMatchObject({ records: PLAIN_LIMIT + 2, nextOffset: PLAIN_LIMIT + 2 });
  expect(encoded).toEqual(encode(new GeneralCursor(), range));
});

it('takes a full table of plain records at once', () => {
  const cursor = new BatchCursor();
  cursor.reset(store([{ gap: 0, records: plain(PLAIN_RECORDS_MAX + 2) }]));
  cursor.nextBatch();
  cursor.nextRecord();
  const table = Object.assign(new PlainRecords(), { baseTimestampMs: NOW_MS });
  expect([1, 2, 3].map(() => cursor.nextPlainRecords(table))).toEqual([PLAIN_RECORDS_MAX, 1, 0]);
  expect(cursor.nextRecord()).toBe(false);
});

it('treats every damaged byte of a record like the general path', () => {
  const records = [...plain(1), { timestampMs: NOW_MS, key: bytesOf(2), value: bytesOf(3) }, ...plain(1)];
  const { bytes, ...bounds } = store([{ gap: 0, records }]);
  for (let at = bytes.length - 85; at < bytes.length; at++) {
    for (const mask of [0x01, 0x04, 0x80, 0xff]) {
      const damaged = Buffer.from(bytes);
      damaged[at] ^= mask;
      const range = { ...bounds, bytes: damaged };
      expect(encode(new BatchCursor(), range), `byte ${at}`).toEqual(encode(new GeneralCursor(), range));
    }
  }
});

it('keeps the attributes of a record between plain ones', () => {
  const chunk = new Chunk(Buffer.alloc(1024), { evict: () => {} });
  const writer = new BatchWriter(chunk, () => expect.unreachable());
  writer.begin(chunk, 0, 1, {});
  for (const attributes of [null, null, Buffer.from('\x92\xa4name\xc4\x01v', 'latin1'), null, null]) {
    writer.startRecord(NOW_MS, chunk.bytes, -1, -1, 0);
    writer.endRecord(bytesOf(3), 0, 3, attributes);
  }
  writer.finish();
  const range = { bytes: chunk.bytes, start: 0, end: writer.byteLength, nextOffset: 5 };
  const encoded = encode(new BatchCursor(), range);
  expect(Buffer.from(encoded.bytes, 'base64').includes('name')).toBe(true);
  expect(encoded).toEqual(encode(new GeneralCursor(), range));
});

it.each([2 ** 31, 2 ** 32, 420 * 2 ** 32])('encodes offsets and timestamps that cross %d', (boundary) => {
  const deltas = [-2, -1, 0, 1, 1 - 2 ** 32, 2 ** 32 - 1, -1];
  const records = deltas.map((delta) => ({
    timestampMs: Math.max(0, boundary + delta),
    key: null,
    value: bytesOf(0),
  }));
  for (const range of [store([{ gap: 0, records }]), store([{ gap: boundary - 2, records: plain(5) }])]) {
    const encoded = encode(new BatchCursor(), range);
    expect(encoded).toHaveProperty('bytes');
    expect(encoded).toEqual(encode(new GeneralCursor(), range));
  }
});
