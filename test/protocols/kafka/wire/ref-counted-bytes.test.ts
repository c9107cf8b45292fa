import { expect, it } from 'vitest';
import { RefCountedBytes } from '../../../../protocols/kafka/wire/ref-counted-bytes.ts';
import { BufferPool } from '../../../../storage/base/buffer-pool.ts';

const BYTES = 100_000;
const some = (byte: number): Buffer => Buffer.alloc(BYTES, byte);

it('bytes stay valid until the last reference is released', () => {
  const pool = new BufferPool(10 * BYTES);
  const first = RefCountedBytes.copy(pool, some(1)).retain();
  first.release();
  const second = RefCountedBytes.copy(pool, some(2));
  expect(first.bytes.equals(some(1))).toBe(true);
  first.release();
  const third = RefCountedBytes.copy(pool, some(3));
  expect(third.bytes.buffer).toBe(first.bytes.buffer);
  expect([second.bytes.equals(some(2)), third.bytes.equals(some(3))]).toEqual([true, true]);
});

it('throws on use after the last release', () => {
  const bytes = RefCountedBytes.copy(new BufferPool(10 * BYTES), some(1));
  bytes.release();
  expect(() => bytes.release()).toThrow('released too often');
  expect(() => bytes.retain()).toThrow('after its last release');
});
