// The LRU list and the caches built on it.
import { expect, test } from 'vitest';
import { LruList, type LruNode } from '../../../storage/base/lru-list.ts';
import { Semaphore } from '../../../storage/base/semaphore.ts';
import { AbortedRunCache } from '../../../storage/indexes/aborted-run-cache.ts';
import { IndexCache } from '../../../storage/indexes/row-cache.ts';
import { Segment } from '../../../storage/segments/segment.ts';
import { IndexRun } from '../../../storage/segments/segment-index.ts';
import { AbortedRun } from '../../../storage/segments/segment-transactions.ts';

interface Named extends LruNode<Named> {
  readonly name: string;
}

function listOf(names: string): { list: LruList<Named>; items: Map<string, Named> } {
  const list = new LruList<Named>();
  const items = new Map<string, Named>();
  for (const name of names) {
    const item = { name, older: undefined, newer: undefined };
    items.set(name, item);
    list.add(item);
  }
  return { list, items };
}

const namesOf = (list: LruList<Named>): string => Array.from(list, ({ name }) => name).join('');

test.each([
  ['the oldest item', 'a', 'bcda', 'bcd'],
  ['a middle item', 'b', 'acdb', 'acd'],
  ['the newest item', 'd', 'abcd', 'abc'],
])('touches and removes %s', (_, name, used, removed) => {
  const { list, items } = listOf('abcd');
  list.touch(items.get(name)!);
  expect(namesOf(list)).toBe(used);
  list.remove(items.get(name)!);
  expect(namesOf(list)).toBe(removed);
  expect([list.oldest?.name, list.newest?.name]).toEqual([removed[0], removed.at(-1)]);
});

test('allows removal during iteration and reinsertion', () => {
  const { list, items } = listOf('abc');
  for (const item of list) list.remove(item);
  expect([list.oldest, list.newest]).toEqual([undefined, undefined]);
  list.add(items.get('b')!);
  expect(namesOf(list)).toBe('b');
  list.clear();
  expect(namesOf(list)).toBe('');
});

const ROW_BYTES = 16;
/** Row size plus cache overhead. */
const ENTRY_BYTES = ROW_BYTES + 256;
const segment = new Segment('/nowhere', 1, 0);

function indexCacheOf(rows: number): IndexCache {
  const cache = new IndexCache(rows * ENTRY_BYTES);
  for (let row = 0; row < 3 * rows; row++) putRow(cache, row);
  return cache;
}

function putRow(cache: IndexCache, row: number): void {
  cache.put(segment, new IndexRun(10 * row, Buffer.alloc(ROW_BYTES), 1), 10 * row, cache.version);
}

function rowsIn(cache: IndexCache, count: number): number[] {
  const rows = Array.from({ length: count }, (_, row) => row);
  return rows.filter((row) => cache.floor(segment, 10 * row) !== undefined);
}

test('the index row cache evicts the least recently used rows at its limit', () => {
  const cache = indexCacheOf(3);
  expect(rowsIn(cache, 9)).toEqual([6, 7, 8]);
  cache.floor(segment, 60);
  putRow(cache, 9);
  expect(rowsIn(cache, 10)).toEqual([6, 8, 9]);
  cache.drop(segment);
  expect(rowsIn(cache, 10)).toEqual([]);
  putRow(cache, 1);
  expect(rowsIn(cache, 10)).toEqual([1]);
});

test('the aborted transaction cache evicts the least recently used rows at its limit', () => {
  const cache = new AbortedRunCache(2 * ENTRY_BYTES);
  const put = (row: number): void => cache.put(segment, row, new AbortedRun(Buffer.alloc(ROW_BYTES), 0));
  const rows = (): number[] => [0, 1, 2, 3].filter((row) => cache.get(segment, row) !== undefined);
  put(0);
  put(1);
  cache.get(segment, 0);
  put(2);
  expect(rows()).toEqual([0, 2]);
  put(3);
  expect(rows()).toEqual([2, 3]);
});

test('a semaphore stays FIFO with many waiters', async () => {
  const semaphore = new Semaphore(2);
  const passed: number[] = [];
  let inside = 0;
  const run = (number: number): Promise<void> =>
    semaphore.run(async () => {
      inside++;
      expect(inside).toBeLessThanOrEqual(2);
      passed.push(number);
      await Promise.resolve();
      inside--;
    });
  const numbers = Array.from({ length: 1000 }, (_, index) => index);
  await Promise.all(numbers.map(run));
  await run(1000);
  expect(passed).toEqual([...numbers, 1000]);
});
