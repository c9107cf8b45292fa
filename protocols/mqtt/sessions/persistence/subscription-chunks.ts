// Groups a session's subscriptions into small records, so that one change rewrites a few kilobytes at most.

import { LazyMap } from '../../../../storage/base/lazy-map.ts';
import { OWED_CHUNK, type StoredSubscription } from '../state-records/subscription-record.ts';

/** A chunk is full when it reaches either limit. */
const FILTERS_MAX = 64;
const FILTER_CHARACTERS_MAX = 8192;

export class SubscriptionChunks {
  /** The filters by chunk number. The numbers of deleted chunks are holes. */
  readonly #chunks: (readonly string[] | undefined)[] = [undefined];
  /** Omits the filters of chunk 0, which is the only chunk of most sessions. */
  readonly #chunkByFilter = new LazyMap<string, number>();
  #changedChunks: Set<number> | undefined;
  /** The chunks below this number are full. */
  #fullCount = 0;

  /** @param stored chunk number by filter */
  constructor(stored: ReadonlyMap<string, number>) {
    for (const [filter, chunkNumber] of stored) this.#put(filter, chunkNumber);
  }

  /** Divides all of a session's subscriptions into chunks. Those in `stored` keep their chunk. */
  static of(
    subscriptions: readonly StoredSubscription[],
    stored: ReadonlyMap<string, number> = new Map(),
  ): Map<number, StoredSubscription[]> {
    const chunks = new SubscriptionChunks(stored);
    for (const { filter } of subscriptions) chunks.set(filter);
    return Map.groupBy(subscriptions, ({ filter }) => chunks.#chunkOf(filter)!);
  }

  /** Marks a subscription as added or replaced. */
  set(filter: string): void {
    let chunkNumber = this.#chunkOf(filter);
    if (chunkNumber === undefined) {
      chunkNumber = this.#firstChunkWithSpace();
      this.#put(filter, chunkNumber);
    }
    this.#markChanged(chunkNumber);
  }

  delete(filter: string): void {
    const chunkNumber = this.#chunkOf(filter);
    if (chunkNumber === undefined) return;
    this.#chunkByFilter.delete(filter);
    this.#chunks[chunkNumber] = this.#chunks[chunkNumber]?.filter((other) => other !== filter);
    this.#fullCount = Math.min(this.#fullCount, chunkNumber);
    this.#markChanged(chunkNumber);
  }

  get hasChanged(): boolean {
    return this.#changedChunks !== undefined;
  }

  /** Returns the filters of each chunk changed since the last call. An empty list means the chunk is deleted. */
  takeChanged(): Map<number, readonly string[]> {
    const filtersByChunk = new Map<number, readonly string[]>();
    for (const chunkNumber of this.#changedChunks ?? [])
      filtersByChunk.set(chunkNumber, this.#chunks[chunkNumber] ?? []);
    this.#changedChunks = undefined;
    return filtersByChunk;
  }

  #chunkOf(filter: string): number | undefined {
    return this.#chunks[0]?.includes(filter) ? 0 : this.#chunkByFilter.get(filter);
  }

  #markChanged(chunkNumber: number): void {
    this.#changedChunks ??= new Set();
    this.#changedChunks.add(chunkNumber);
  }

  #put(filter: string, chunkNumber: number): void {
    // Unlike `push`, this leaves no spare capacity.
    this.#chunks[chunkNumber] = this.#chunks[chunkNumber]?.concat([filter]) ?? [filter];
    if (chunkNumber > 0) this.#chunkByFilter.set(filter, chunkNumber);
  }

  #firstChunkWithSpace(): number {
    while (isFull(this.#chunks[this.#fullCount] ?? [])) this.#fullCount++;
    // Chunk numbers must fit in two bytes, so the last chunk takes any overflow.
    return Math.min(this.#fullCount, OWED_CHUNK - 1);
  }
}

function isFull(filters: readonly string[]): boolean {
  return (
    filters.length >= FILTERS_MAX ||
    filters.reduce((sum, { length }) => sum + length, 0) >= FILTER_CHARACTERS_MAX
  );
}
