import { expect, test } from 'vitest';
import { ConnectionMemory } from '../../../../protocols/kafka/network/connection-memory.ts';

const MEBIBYTE = 1 << 20;

function memoryOf(bytesMax: number, names: string) {
  const memory = new ConnectionMemory(() => bytesMax);
  const closed: string[] = [];
  const holders = new Map(
    [...names].map((name) => [name, { closeForMemoryPressure: () => closed.push(name) }]),
  );
  const set = (name: string, bytes: number): void => memory.set(holders.get(name)!, bytes);
  return { memory, relieved: closed, set };
}

test('closes the longest holders first, until usage is within the limit', () => {
  const { memory, relieved: closed, set } = memoryOf(4 * MEBIBYTE, 'abcd');
  for (const name of 'abcd') set(name, MEBIBYTE);
  expect(closed).toEqual([]);
  set('d', 3 * MEBIBYTE);
  expect(closed).toEqual(['a', 'b']);
  expect(memory.byteLength).toBe(4 * MEBIBYTE);
});

test('releasing memory moves a connection to the back of the eviction order', () => {
  const { relieved: closed, set } = memoryOf(4 * MEBIBYTE, 'abc');
  set('a', 2 * MEBIBYTE);
  set('b', MEBIBYTE);
  set('a', MEBIBYTE);
  set('c', 3 * MEBIBYTE);
  expect(closed).toEqual(['b']);
});

test('does not count small or closed connections', () => {
  const { memory, relieved: closed, set } = memoryOf(MEBIBYTE, 'abcdefgh');
  for (const name of 'abcdefgh') set(name, MEBIBYTE / 4);
  set('a', MEBIBYTE);
  set('a', 0);
  expect([memory.byteLength, closed]).toEqual([0, []]);
});

test('closes a single connection that exceeds the limit', () => {
  const { memory, relieved: closed, set } = memoryOf(MEBIBYTE, 'a');
  set('a', 2 * MEBIBYTE);
  expect([memory.byteLength, closed]).toEqual([0, ['a']]);
});
