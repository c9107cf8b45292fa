// The partitions or topics with undispatched records, by stamp. New records arrive in the order of their stamps, so most
// items join a sorted list, in which every step takes constant time. Only the others need a heap.
import { Heap, type HeapItem } from '../../../../storage/base/heap.ts';
import { LruList, type LruNode } from '../../../../storage/base/lru-list.ts';

/** Only its {@link PendingQueue} changes these fields. */
export class PendingItem<Item> implements HeapItem, LruNode<Item> {
  /** A lower bound on the stamps of the item's remaining records. */
  stamp = 0;
  isPending = false;
  heapIndex = -1;
  older: Item | undefined = undefined;
  newer: Item | undefined = undefined;
}

/** The order of equal stamps is arbitrary. */
export class PendingQueue<Item extends PendingItem<Item>> {
  readonly #sorted = new LruList<Item>();
  #others: Heap<Item> | undefined;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** The item with the lowest stamp. */
  get first(): Item | undefined {
    const sorted = this.#sorted.oldest;
    const other = this.#others?.first;
    return other === undefined || (sorted !== undefined && sorted.stamp <= other.stamp) ? sorted : other;
  }

  /** In no particular order. */
  get items(): Item[] {
    return [...this.#sorted, ...(this.#others?.items ?? [])];
  }

  /** Returns any matching item with a lower stamp. */
  findBelow(stamp: number, matches: (item: Item) => boolean): Item | undefined {
    for (let item = this.#sorted.oldest; item !== undefined && item.stamp < stamp; item = item.newer)
      if (matches(item)) return item;
    return this.#others?.items.find((item) => item.stamp < stamp && matches(item));
  }

  /** Gives an item a stamp, or removes it if there is none. */
  place(item: Item, stamp: number | undefined): void {
    if (item.isPending) {
      if (stamp === item.stamp) return;
      if (item.heapIndex < 0) this.#sorted.remove(item);
      else this.#others!.delete(item);
      this.#size--;
    }
    item.isPending = stamp !== undefined;
    if (stamp === undefined) return;
    item.stamp = stamp;
    this.#size++;
    const last = this.#sorted.newest;
    if (last === undefined || last.stamp <= stamp) this.#sorted.add(item);
    else {
      this.#others ??= new Heap<Item>(hasLowerStamp);
      this.#others.set(item);
    }
  }
}

function hasLowerStamp(left: { readonly stamp: number }, right: { readonly stamp: number }): boolean {
  return left.stamp < right.stamp;
}
