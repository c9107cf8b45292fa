// Due messages that wait for their turn. Owners are served round-robin, and each owner's messages in order, so that one
// owner's burst does not delay the others.
import { compareIds, DueIndex, type Entry } from './due-index.ts';

export class FairIndex {
  /** By `Entry.ownerHash`, in serving order. No index is empty. */
  readonly #byOwner = new Map<number, DueIndex>();
  /** By offset, the entries that are sorted under another due time than that of their ID. */
  readonly #moved = new Map<number, { readonly entry: Entry; readonly dueMs: number }>();
  #size = 0;

  get size(): number {
    return this.#size;
  }

  hasOwner(accepts: (ownerHash: number) => boolean): boolean {
    for (const owner of this.#byOwner.keys()) if (accepts(owner)) return true;
    return false;
  }

  /** An entry that is already present moves to `dueMs`. */
  add(entry: Entry, dueMs = entry.dueMs): void {
    let index = this.#byOwner.get(entry.ownerHash);
    if (index === undefined) {
      index = new DueIndex();
      this.#byOwner.set(entry.ownerHash, index);
    }
    const previousMs = this.#moved.get(entry.offset)?.dueMs ?? entry.dueMs;
    if (previousMs !== dueMs) {
      if (index.delete({ ...entry, dueMs: previousMs })) this.#size--;
      this.#moved.set(entry.offset, { entry, dueMs });
    }
    if (index.add(dueMs === entry.dueMs ? entry : { ...entry, dueMs })) this.#size++;
  }

  /** Removes entries up to the limits, in equal shares, and returns them in order. The first may exceed `bytesMax`. */
  take(countMax: number, bytesMax: number, accepts?: (ownerHash: number) => boolean): Entry[] {
    const entries: Entry[] = [];
    let bytes = 0;
    // An owner that has more goes to the end, where this loop reaches it again.
    for (const [owner, index] of this.#byOwner) {
      if (accepts?.(owner) === false) continue;
      const bytesLeft = bytesMax - bytes;
      if (entries.length === countMax || (entries.length > 0 && index.first!.bytes > bytesLeft)) break;
      const ownerCount = this.#byOwner.size;
      for (const entry of index.take(
        Math.ceil((countMax - entries.length) / ownerCount),
        bytesLeft / ownerCount,
      )) {
        entries.push(entry);
        bytes += entry.bytes;
      }
      this.#byOwner.delete(owner);
      if (index.size > 0) this.#byOwner.set(owner, index);
    }
    this.#size -= entries.length;
    return entries.sort(compareIds).map((sorted) => {
      const moved = this.#moved.get(sorted.offset);
      this.#moved.delete(sorted.offset);
      return moved?.entry ?? sorted;
    });
  }
}
