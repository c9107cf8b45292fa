// A queue that serves its owners round-robin, and each owner's items in order.

interface Line<Item> {
  readonly items: Set<Item>;
  /** Kept between shifts, because a new iterator would first skip the slots of all deleted items. */
  head: Iterator<Item> | undefined;
}

export class FairQueue<Item> {
  /** In serving order. No set is empty. */
  readonly #byOwner = new Map<string | undefined, Line<Item>>();

  get isEmpty(): boolean {
    return this.#byOwner.size === 0;
  }

  /** An item that is already queued keeps its place. */
  add(owner: string | undefined, item: Item): void {
    const line = this.#byOwner.get(owner) ?? { items: new Set<Item>(), head: undefined };
    line.items.add(item);
    this.#byOwner.set(owner, line);
  }

  delete(owner: string | undefined, item: Item): void {
    const line = this.#byOwner.get(owner);
    if (!line?.items.delete(item)) return;
    // An iterator that does not advance would keep every outdated table of the set alive.
    line.head = undefined;
    if (line.items.size === 0) this.#byOwner.delete(owner);
  }

  shift(): Item | undefined {
    for (const [owner, line] of this.#byOwner) {
      line.head ??= line.items.values();
      const item = line.head.next().value as Item;
      line.items.delete(item);
      this.#byOwner.delete(owner);
      if (line.items.size > 0) this.#byOwner.set(owner, line);
      return item;
    }
    return undefined;
  }
}
