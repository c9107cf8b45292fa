// Buffer reuse and eviction.
import { expect, it } from 'vitest';
import { BufferPool } from '../../../storage/base/buffer-pool.ts';

const KIB = 1024;

it('reuses a released buffer within its size class', () => {
  const pool = new BufferPool(256 * KIB);
  const buffer = pool.take(100 * KIB);
  expect(buffer.length).toBe(128 * KIB);
  pool.release(buffer);
  expect(pool.bytes).toBe(128 * KIB);
  expect(pool.take(70 * KIB)).toBe(buffer);
  expect(pool.bytes).toBe(0);
  expect(pool.take(70 * KIB)).not.toBe(buffer);
});

it('does not keep foreign or oversized buffers', () => {
  const pool = new BufferPool(64 * 1024 * KIB);
  pool.release(Buffer.alloc(100));
  pool.release(pool.take(5000 * KIB));
  expect(pool.bytes).toBe(0);
});

it('evicts the least recently used size class when full', () => {
  const pool = new BufferPool(128 * KIB);
  const small = Array.from({ length: 8 }, () => pool.take(16 * KIB));
  const large = pool.take(64 * KIB);
  for (const buffer of small) pool.release(buffer);
  expect(pool.bytes).toBe(128 * KIB);
  pool.release(large);
  expect(pool.bytes).toBe(128 * KIB);
  expect(pool.take(64 * KIB)).toBe(large);
});

it('drops a released buffer when full of more recently used sizes', () => {
  const pool = new BufferPool(128 * KIB);
  const large = pool.take(64 * KIB);
  const small = Array.from({ length: 8 }, () => pool.take(16 * KIB));
  for (const buffer of small) pool.release(buffer);
  pool.release(large);
  expect(pool.bytes).toBe(128 * KIB);
  expect(pool.take(64 * KIB)).not.toBe(large);
});
