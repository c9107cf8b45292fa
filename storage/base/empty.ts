// Empty collections that all connections share. They throw when they are modified, because all would see the change.

export const NO_ITEMS: readonly never[] = Object.freeze([]);

class EmptyMap extends Map<never, never> {
  override set(): never {
    throw new TypeError('The shared empty map cannot be modified');
  }

  override getOrInsert = this.set;
  override getOrInsertComputed = this.set;
}

export const NO_ENTRIES: ReadonlyMap<never, never> = Object.freeze(new EmptyMap());

/** Returns the list itself, or {@link NO_ITEMS} in place of an empty one. */
export function sharedIfEmpty<Item>(items: readonly Item[]): readonly Item[] {
  return items.length === 0 ? NO_ITEMS : items;
}
