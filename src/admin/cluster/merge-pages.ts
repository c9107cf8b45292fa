// Merges the pages that the nodes return for the same cursor. Cursors are sort keys, so they are valid on every node.
import { decodeCursor, encodeCursor, type Page } from '../http/paging.ts';

export interface PageOrder<Item> {
  keyOf(item: Item): string;
  /** If several nodes list an item, the one with the highest priority is kept. */
  priorityOf?(item: Item): number;
  /** Replaces the value of the field that `sort` names. */
  rankOf?(item: Item): number;
  /** Needed if a cursor does not simply encode a key. */
  readonly cursor?: { toKey(cursor: string): string; fromKey(key: string): string };
}

export function mergePages<Item>(
  pages: readonly Page<Item>[],
  limit: number,
  order: PageOrder<Item>,
): Page<Item> {
  const { keyOf, priorityOf = () => 0, cursor = { toKey: decodeCursor, fromKey: encodeCursor } } = order;
  // A page can end early, and its node may have items between that point and those of the other pages.
  const [completeThrough] = pages.flatMap(({ next }) => (next === null ? [] : cursor.toKey(next))).sort();
  const itemsByKey = new Map<string, Item>();
  for (const item of pages.flatMap(({ items }) => items)) {
    const key = keyOf(item);
    if (completeThrough !== undefined && key > completeThrough) continue;
    const other = itemsByKey.get(key);
    if (other === undefined || priorityOf(item) > priorityOf(other)) itemsByKey.set(key, item);
  }
  const keys = [...itemsByKey.keys()].sort();
  const lastKey = keys.length > limit ? keys[limit - 1] : completeThrough;
  return {
    items: keys.slice(0, limit).map((key) => itemsByKey.get(key)!),
    next: lastKey === undefined ? null : cursor.fromKey(lastKey),
  };
}
