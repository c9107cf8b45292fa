import * as fc from 'fast-check';
import { pack, unpack } from 'msgpackr';
import { expect, it } from 'vitest';
import { BatchCompactor } from '../../../storage/compaction/batch-compactor.ts';
import { BatchCursor } from '../../../storage/format/batch-cursor.ts';
import { verifyBatch, viewOf } from '../../../storage/format/frame.ts';
import { DetachedBatch } from '../../../storage/write/detached-batch.ts';

const KEY = Buffer.from('key');
const SEVEN = Buffer.from('0000000000000007', 'hex');
/** None, one, and counts on both sides of the longer array prefix. */
const ATTRIBUTES = [0, 1, 7, 8].map((count) => (count ? pack(Array(count).fill(['a', KEY]).flat()) : null));

function encode(records: readonly { stamp: number; attributes: Buffer | null; value?: string | null }[]) {
  const batch = new DetachedBatch();
  for (const { stamp, attributes, value } of records)
    batch.add((writer) => {
      const bytes = Buffer.from(value ?? '');
      writer.stamp = stamp;
      if (value !== null && writer.repeatRecord(0, KEY, bytes, 0, bytes.length, attributes)) return;
      writer.startRecord(0, KEY, 0, KEY.length, 0);
      writer.endRecord(bytes, 0, value === null ? -1 : bytes.length, attributes);
    });
  return batch.finish().bytes;
}

function open(bytes: Buffer): BatchCursor {
  expect(verifyBatch(bytes, viewOf(bytes), 0, bytes.length)).toBe('good');
  const cursor = new BatchCursor();
  cursor.reset({ bytes, start: 0, end: bytes.length, nextOffset: 0 });
  cursor.nextBatch();
  return cursor;
}

function decode(bytes: Buffer, fromOffset = 0) {
  const records = [];
  for (const cursor = open(bytes); cursor.nextRecord();) {
    if (cursor.offset < fromOffset) continue;
    const pairs = cursor.attributeCount
      ? unpack(bytes.subarray(cursor.attributesStart, cursor.attributesEnd))
      : [];
    if (pairs.at(-2) === '_at')
      expect(Number(pairs.splice(-2)[1].readBigUInt64BE())).toBe(cursor.arrivalStamp);
    records.push({
      stamp: cursor.arrivalStamp,
      attributes: pairs.length > 0 ? pack(pairs) : null,
      value: cursor.valueStart < 0 ? null : bytes.toString('utf8', cursor.valueStart, cursor.valueEnd),
    });
  }
  return records;
}

it("keeps each record's stamp when a read starts inside the batch, and after any compaction", async () => {
  const step = fc.record({
    increase: fc.constantFrom(0, 0, 0, 1),
    attributes: fc.constantFrom(...ATTRIBUTES),
    value: fc.option(fc.string()),
    isKept: fc.boolean(),
  });
  await fc.assert(
    fc.property(fc.array(step, { minLength: 1, maxLength: 20, size: 'max' }), (steps) => {
      let stamp = 2 ** 52;
      const records = steps.map(({ increase, attributes, value }) => {
        stamp += increase;
        return { stamp, attributes, value };
      });
      const bytes = encode(records);
      expect(decode(bytes, steps.length >> 1)).toEqual(records.slice(steps.length >> 1));
      const compactor = new BatchCompactor(Buffer.alloc(bytes.length));
      const cursor = open(bytes);
      compactor.begin(cursor);
      while (cursor.nextRecord()) if (steps[cursor.offset]!.isKept) compactor.keep(cursor);
      const compacted = compactor.bytes.subarray(0, compactor.end(cursor, true));
      expect(decode(compacted)).toEqual(records.filter((_, index) => steps[index]!.isKept));
    }),
    { numRuns: 50 },
  );
});

it('adds 15 bytes to a batch with one stamp', () => {
  const sizeWith = (stamp: number) => encode(Array(100).fill({ stamp, attributes: null })).length;
  expect(sizeWith(1) - sizeWith(0)).toBe(15);
});

it('applies the stamp of release 0.5.0 to its own record only', () => {
  const records = [pack(['a', KEY, '_order', SEVEN]), null].map((attributes) => ({ stamp: 0, attributes }));
  expect(decode(encode(records)).map(({ stamp }) => stamp)).toEqual([7, 0]);
});

it.each(['_at', '_order'])('does not take the end of a value for the attribute %s', (name) => {
  const records = [null, pack(['a', pack([name, SEVEN])])].map((attributes) => ({ stamp: 1, attributes }));
  expect(decode(encode(records)).map(({ stamp }) => stamp)).toEqual([1, 1]);
});
