import { expect, it } from 'vitest';
import { NO_ENTRIES, NO_ITEMS, sharedIfEmpty } from '../../../storage/base/empty.ts';
import { LazyMap } from '../../../storage/base/lazy-map.ts';

it.each([
  ['push', () => NO_ITEMS.push(1)],
  ['an assignment', () => Object.assign(sharedIfEmpty([]), { 0: 1 })],
  ['set', () => NO_ENTRIES.set(1, 1)],
  ['getOrInsert', () => NO_ENTRIES.getOrInsert(1, 1)],
  ['getOrInsertComputed', () => NO_ENTRIES.getOrInsertComputed(1, () => 1)],
  ['the view of an empty LazyMap', () => new LazyMap().view.set(1, 1)],
])('refuses to modify a shared empty collection through %s', (_, modify) => {
  expect(modify).toThrow(TypeError);
  expect([NO_ITEMS.length, NO_ENTRIES.size]).toEqual([0, 0]);
});
