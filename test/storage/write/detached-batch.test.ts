import { randomBytes } from 'node:crypto';
import { expect, test } from 'vitest';
import { BatchCursor } from '../../../storage/format/batch-cursor.ts';
import { DetachedBatch } from '../../../storage/write/detached-batch.ts';

test('frees the buffers that it outgrows, and keeps their records', () => {
  const values = Array.from({ length: 8 }, () => randomBytes(40_000));
  const batch = new DetachedBatch();
  const buffers = new Set<Buffer>();
  for (const value of values)
    batch.add((writer) => {
      writer.startRecord(1000, value, -1, -1, 0);
      writer.endRecord(value, 0, value.length, null);
      buffers.add(writer.chunk.bytes);
    });

  expect(buffers.size).toBeGreaterThan(1);
  expect([...buffers].filter(({ length }) => length > 0)).toHaveLength(1);
  const { bytes, recordCount } = batch.finish();
  const cursor = new BatchCursor();
  cursor.reset({ bytes, start: 0, end: bytes.length, nextOffset: recordCount });
  cursor.nextBatch();
  for (const value of values) {
    cursor.nextRecord();
    expect(bytes.subarray(cursor.valueStart, cursor.valueEnd).equals(value)).toBe(true);
  }
});
