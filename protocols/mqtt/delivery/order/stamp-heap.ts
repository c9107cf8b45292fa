// A min-heap by order stamp.
import { Heap } from '../../../../storage/base/heap.ts';

export class StampedItem {
  /** A lower bound on the stamps of the item's remaining records. Call {@link StampHeap.set} after changing it. */
  stamp = 0;
  /** −1 while the item is not in a heap. */
  heapIndex = -1;
  heapSequence = 0;
}

export class StampHeap<Item extends StampedItem> extends Heap<Item> {
  #sequence = 0;

  constructor() {
    super(precedes);
  }

  /** The lowest stamp of all other items; Infinity if there are none. */
  lowestStampExcept(item: Item): number {
    const { items } = this;
    const none = Number.POSITIVE_INFINITY;
    if (item.heapIndex !== 0) return items[0]?.stamp ?? none;
    return Math.min(items[1]?.stamp ?? none, items[2]?.stamp ?? none);
  }

  /** Gives an item a stamp, or removes it if there is none. */
  place(item: Item, stamp: number | undefined): void {
    if (stamp === undefined) this.delete(item);
    else if (item.heapIndex < 0 || stamp !== item.stamp) {
      item.stamp = stamp;
      this.set(item);
    }
  }

  /** Adds or repositions an item, behind the others with the same stamp. */
  override set(item: Item): void {
    item.heapSequence = this.#sequence++;
    super.set(item);
  }
}

function precedes(left: StampedItem, right: StampedItem): boolean {
  return left.stamp === right.stamp ? left.heapSequence < right.heapSequence : left.stamp < right.stamp;
}
