// Groups a session's subscriptions into small records, so that one change rewrites a few kilobytes at most.
import { SUBSCRIPTION_RECORDS_MAX } from '../state-records/subscription-record.ts';

/** A chunk is full when it reaches either limit. */
const FILTERS_MAX = 64;
const FILTER_CHARACTERS_MAX = 8192;

interface Chunk {
  readonly filters: Set<string>;
  characters: number;
}

export class SubscriptionChunks {
  readonly #chunks = new Map<number, Chunk>();
  readonly #chunkByFilter = new Map<string, number>();
  /** Chunks with spare capacity. */
  readonly #chunksWithSpace = new Set<number>();
  readonly #changedChunks = new Set<number>();
  #nextChunkNumber = 0;

  /** @param stored chunk number by filter */
  constructor(stored: ReadonlyMap<string, number>) {
    for (const [filter, chunkNumber] of stored) this.#put(filter, chunkNumber);
  }

  /** Marks a subscription as added or replaced. */
  set(filter: string): void {
    let chunkNumber = this.#chunkByFilter.get(filter);
    if (chunkNumber === undefined) {
      chunkNumber = this.#firstChunkWithSpace();
      this.#put(filter, chunkNumber);
    }
    this.#changedChunks.add(chunkNumber);
  }

  delete(filter: string): void {
    const chunkNumber = this.#chunkByFilter.get(filter);
    if (chunkNumber === undefined) return;
    this.#chunkByFilter.delete(filter);
    this.#changedChunks.add(chunkNumber);
    const chunk = this.#chunks.get(chunkNumber) as Chunk;
    chunk.filters.delete(filter);
    chunk.characters -= filter.length;
    this.#chunksWithSpace.add(chunkNumber);
  }

  get hasChanged(): boolean {
    return this.#changedChunks.size > 0;
  }

  /** Returns the filters of each chunk changed since the last call. An empty list means the chunk is deleted. */
  takeChanged(): Map<number, readonly string[]> {
    const filtersByChunk = new Map<number, readonly string[]>();
    for (const chunkNumber of this.#changedChunks)
      filtersByChunk.set(chunkNumber, [...(this.#chunks.get(chunkNumber)?.filters ?? [])]);
    this.#changedChunks.clear();
    return filtersByChunk;
  }

  #put(filter: string, chunkNumber: number): void {
    let chunk = this.#chunks.get(chunkNumber);
    if (chunk === undefined) {
      chunk = { filters: new Set(), characters: 0 };
      this.#chunks.set(chunkNumber, chunk);
      this.#nextChunkNumber = Math.max(this.#nextChunkNumber, chunkNumber + 1);
    }
    chunk.filters.add(filter);
    chunk.characters += filter.length;
    this.#chunkByFilter.set(filter, chunkNumber);
    const isFull = chunk.filters.size >= FILTERS_MAX || chunk.characters >= FILTER_CHARACTERS_MAX;
    if (isFull) this.#chunksWithSpace.delete(chunkNumber);
    else this.#chunksWithSpace.add(chunkNumber);
  }

  #firstChunkWithSpace(): number {
    for (const chunkNumber of this.#chunksWithSpace) return chunkNumber;
    // Chunk numbers must fit in two bytes, so the last chunk takes any overflow.
    return Math.min(this.#nextChunkNumber, SUBSCRIPTION_RECORDS_MAX - 1);
  }
}
