// An intrusive LRU list. Reinsertion into a Set is slower: V8 skips every deleted slot to find the first entry, which
// takes 6 to 10 µs with 10,000 entries.

export interface LruNode<T> {
  older: T | undefined;
  newer: T | undefined;
}

export class LruList<T extends LruNode<T>> {
  #oldest: T | undefined;
  #newest: T | undefined;

  get oldest(): T | undefined {
    return this.#oldest;
  }

  get newest(): T | undefined {
    return this.#newest;
  }

  /** @param item must not be in any list */
  add(item: T): void {
    item.older = this.#newest;
    item.newer = undefined;
    if (this.#newest === undefined) this.#oldest = item;
    else this.#newest.newer = item;
    this.#newest = item;
  }

  /** Marks an item of this list as most recently used. */
  touch(item: T): void {
    if (item === this.#newest) return;
    this.remove(item);
    this.add(item);
  }

  /** @param item must be in this list */
  remove(item: T): void {
    const { older, newer } = item;
    if (older === undefined) this.#oldest = newer;
    else older.newer = newer;
    if (newer === undefined) this.#newest = older;
    else newer.older = older;
    item.older = undefined;
    item.newer = undefined;
  }

  /** Iterates oldest first. The current item may be removed during iteration. */
  *[Symbol.iterator](): Generator<T, void> {
    for (let item = this.#oldest; item !== undefined;) {
      const { newer } = item;
      yield item;
      item = newer;
    }
  }

  clear(): void {
    for (const item of this) this.remove(item);
  }
}
