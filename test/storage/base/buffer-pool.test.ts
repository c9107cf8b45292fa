// Buffer reuse and eviction.
import { expect, it } from 'vitest';
import { BufferPool } from '../../../storage/base/buffer-pool.ts';

const KIB = 1024;

/** `sweeps` has the callbacks of the pending timers. */
function sweptPool() {
  const sweeps: (() => void)[] = [];
  const setTimer = (_delayMs: number, sweep: () => void) => {
    sweeps.push(sweep);
    return { cancel: () => void sweeps.pop() };
  };
  return { pool: new BufferPool(1024 * KIB, { clock: { setTimer } }), sweeps };
}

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

it('overwrites a released buffer in tests, and refuses a second release', () => {
  const pool = new BufferPool(256 * KIB);
  const buffer = pool.take(4 * KIB).fill('secret');
  pool.release(buffer);
  expect(new Set(buffer).size).toBe(1);
  expect(() => pool.release(Buffer.from(buffer.buffer))).toThrow('released only once');
});

it('frees what a sweep interval has not needed, and keeps no timer once it is empty', () => {
  const { pool, sweeps } = sweptPool();
  const buffers = Array.from({ length: 3 }, () => pool.take(64 * KIB));
  for (const buffer of buffers) pool.release(buffer);
  sweeps.pop()!();
  expect(pool.bytes).toBe(192 * KIB);

  pool.release(pool.take(64 * KIB));
  sweeps.pop()!();
  expect(buffers.map(({ length }) => length)).toEqual([0, 0, 64 * KIB]);
  expect(pool.bytes).toBe(64 * KIB);

  sweeps.pop()!();
  expect([pool.bytes, sweeps.length]).toEqual([0, 0]);
});

it('clearing leaves the buffers that are in use', () => {
  const pool = new BufferPool(1024 * KIB, { sizes: [16 * KIB, 80 * KIB] });
  const [free, used] = [pool.take(20 * KIB), pool.take(20 * KIB)];
  pool.release(free);
  pool.clear();
  expect([pool.bytes, free.length, used.length]).toEqual([0, 0, 80 * KIB]);
});

it('a closed pool keeps no buffer and no timer', () => {
  const { pool, sweeps } = sweptPool();
  const [early, late] = [pool.take(KIB), pool.take(KIB)];
  pool.release(early);
  pool.close();
  pool.release(late);
  expect([pool.bytes, sweeps.length]).toEqual([0, 0]);
});
