// Groups a session's subscriptions into small records, so that one change rewrites a few kilobytes at most.

import { NO_ITEMS } from '../../../../storage/base/empty.ts';
import { OWED_CHUNK, type StoredSubscription } from '../state-records/subscription-record.ts';

/** A chunk is full when it reaches either limit. */
const FILTERS_MAX = 64;
const FILTER_CHARACTERS_MAX = 8192;

export class SubscriptionChunks {
  /** The filters of chunk 0, which is the only chunk of most sessions. */
  #first: readonly string[] = NO_ITEMS;
  #others: { filtersByChunk: Map<number, readonly string[]>; chunkByFilter: Map<string, number> } | undefined;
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
    this.#others?.chunkByFilter.delete(filter);
    const filters = this.#filtersOf(chunkNumber);
    this.#setFilters(chunkNumber, filters.toSpliced(filters.indexOf(filter), 1));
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
      filtersByChunk.set(chunkNumber, this.#filtersOf(chunkNumber));
    this.#changedChunks = undefined;
    return filtersByChunk;
  }

  #chunkOf(filter: string): number | undefined {
    return this.#first.includes(filter) ? 0 : this.#others?.chunkByFilter.get(filter);
  }

  #filtersOf(chunkNumber: number): readonly string[] {
    return chunkNumber === 0 ? this.#first : (this.#others?.filtersByChunk.get(chunkNumber) ?? NO_ITEMS);
  }

  #setFilters(chunkNumber: number, filters: readonly string[]): void {
    if (chunkNumber === 0) this.#first = filters;
    else {
      this.#others ??= { filtersByChunk: new Map(), chunkByFilter: new Map() };
      this.#others.filtersByChunk.set(chunkNumber, filters);
    }
  }

  #markChanged(chunkNumber: number): void {
    this.#changedChunks ??= new Set();
    this.#changedChunks.add(chunkNumber);
  }

  #put(filter: string, chunkNumber: number): void {
    // Unlike `push`, this leaves no spare capacity.
    this.#setFilters(chunkNumber, this.#filtersOf(chunkNumber).concat([filter]));
    if (chunkNumber > 0) this.#others!.chunkByFilter.set(filter, chunkNumber);
  }

  #firstChunkWithSpace(): number {
    while (isFull(this.#filtersOf(this.#fullCount))) this.#fullCount++;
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
