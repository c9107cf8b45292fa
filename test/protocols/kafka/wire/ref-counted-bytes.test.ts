import { expect, it } from 'vitest';
import { RefCountedPool } from '../../../../protocols/kafka/wire/ref-counted-bytes.ts';

const BYTES = 100_000;
const some = (byte: number, byteLength = BYTES): Buffer => Buffer.alloc(byteLength, byte);

it('bytes stay valid until the last reference is released', () => {
  const pool = new RefCountedPool(10 * BYTES);
  const first = pool.copy(some(1)).retain();
  first.release();
  const second = pool.copy(some(2));
  expect(first.bytes.equals(some(1))).toBe(true);
  first.release();
  const third = pool.copy(some(3));
  expect(third.bytes.buffer).toBe(first.bytes.buffer);
  expect([second.bytes.equals(some(2)), third.bytes.equals(some(3))]).toEqual([true, true]);
});

it('throws on use after the last release', () => {
  const bytes = new RefCountedPool(10 * BYTES).copy(some(1));
  bytes.release();
  expect(() => bytes.release()).toThrow('released too often');
  expect(() => bytes.retain()).toThrow('after its last release');
});

it('the pool is bounded and reuses buffers of up to twice the needed size', () => {
  const pool = new RefCountedPool(3 * BYTES);
  const held = [1, 2, 3, 4].map((byte) => pool.copy(some(byte)));
  for (const item of held) item.release();
  const known = new Set(held.map(({ bytes }) => bytes.buffer));
  expect(known.has(pool.copy(some(5, BYTES / 4)).bytes.buffer)).toBe(false);
  const again = [6, 7, 8].map((byte) => pool.copy(some(byte, BYTES - 10)));
  expect(again.filter(({ bytes }) => known.has(bytes.buffer)).length).toBe(2);
});
