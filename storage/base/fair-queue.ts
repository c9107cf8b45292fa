// A queue that serves its owners round-robin, and each owner's items in order.

export class FairQueue<Item> {
  /** In serving order. No set is empty. */
  readonly #byOwner = new Map<string | undefined, Set<Item>>();

  get isEmpty(): boolean {
    return this.#byOwner.size === 0;
  }

  /** An item that is already queued keeps its place. */
  add(owner: string | undefined, item: Item): void {
    this.#byOwner.set(owner, (this.#byOwner.get(owner) ?? new Set<Item>()).add(item));
  }

  delete(owner: string | undefined, item: Item): void {
    const items = this.#byOwner.get(owner);
    if (items?.delete(item) && items.size === 0) this.#byOwner.delete(owner);
  }

  shift(): Item | undefined {
    for (const [owner, items] of this.#byOwner) {
      const item = items.values().next().value as Item;
      items.delete(item);
      this.#byOwner.delete(owner);
      if (items.size > 0) this.#byOwner.set(owner, items);
      return item;
    }
    return undefined;
  }
}
