// A binary min-heap by order stamp.

export class StampedItem {
  /** A lower bound on the stamps of the item's remaining records. Call {@link StampHeap.set} after changing it. */
  stamp = 0;
  /** −1 while the item is not in a heap. */
  heapIndex = -1;
  heapSequence = 0;
}

export class StampHeap<Item extends StampedItem> {
  readonly #items: Item[] = [];
  readonly #isFair: boolean;
  #sequence = 0;

  /** @param isFair serves equal stamps round-robin. Otherwise their order is arbitrary, and they cost no sifting. */
  constructor(isFair = true) {
    this.#isFair = isFair;
  }

  get size(): number {
    return this.#items.length;
  }

  get items(): readonly Item[] {
    return this.#items;
  }

  get first(): Item | undefined {
    return this.#items[0];
  }

  /** The lowest stamp of all other items; Infinity if there are none. */
  lowestStampExcept(item: Item): number {
    const items = this.#items;
    const none = Number.POSITIVE_INFINITY;
    if (item.heapIndex !== 0) return items[0]?.stamp ?? none;
    return Math.min(items[1]?.stamp ?? none, items[2]?.stamp ?? none);
  }

  /** Adds or repositions an item. A fair heap puts it behind the others with the same stamp. */
  set(item: Item): void {
    item.heapSequence = this.#isFair ? this.#sequence++ : 0;
    this.#sift(item, item.heapIndex < 0 ? this.#items.push(item) - 1 : item.heapIndex);
  }

  delete(item: Item): void {
    if (item.heapIndex < 0) return;
    const last = this.#items.pop()!;
    if (last !== item) this.#sift(last, item.heapIndex);
    item.heapIndex = -1;
  }

  #sift(item: Item, fromIndex: number): void {
    const items = this.#items;
    let index = fromIndex;
    while (index > 0 && precedes(item, items[(index - 1) >> 1]!)) {
      this.#place(items[(index - 1) >> 1]!, index);
      index = (index - 1) >> 1;
    }
    for (let child = index * 2 + 1; child < items.length; child = index * 2 + 1) {
      if (child + 1 < items.length && precedes(items[child + 1]!, items[child]!)) child++;
      if (!precedes(items[child]!, item)) break;
      this.#place(items[child]!, index);
      index = child;
    }
    this.#place(item, index);
  }

  #place(item: Item, index: number): void {
    this.#items[index] = item;
    item.heapIndex = index;
  }
}

function precedes(left: StampedItem, right: StampedItem): boolean {
  return left.stamp === right.stamp ? left.heapSequence < right.heapSequence : left.stamp < right.stamp;
}
