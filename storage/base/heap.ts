// An indexed binary min-heap. Items know their position, so moving or deleting one leaves no stale entry.

export interface HeapItem {
  /** −1 while the item is not in a heap. */
  heapIndex: number;
}

export class Heap<Item extends HeapItem> {
  readonly #items: Item[] = [];
  readonly #precedes: (left: Item, right: Item) => boolean;

  constructor(precedes: (left: Item, right: Item) => boolean) {
    this.#precedes = precedes;
  }

  get size(): number {
    return this.#items.length;
  }

  /** In heap order: the children of index i are at 2i + 1 and 2i + 2. */
  get items(): readonly Item[] {
    return this.#items;
  }

  get first(): Item | undefined {
    return this.#items[0];
  }

  /** Adds an item, or repositions it after its priority has changed. */
  set(item: Item): void {
    this.#sift(item, item.heapIndex < 0 ? this.#items.push(item) - 1 : item.heapIndex);
  }

  clear(): void {
    for (const item of this.#items) item.heapIndex = -1;
    this.#items.length = 0;
  }

  delete(item: Item): void {
    if (item.heapIndex < 0) return;
    const last = this.#items.pop()!;
    if (last !== item) this.#sift(last, item.heapIndex);
    item.heapIndex = -1;
  }

  #sift(item: Item, fromIndex: number): void {
    const items = this.#items;
    const precedes = this.#precedes;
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
