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
  readonly #chunkOf = new Map<string, number>();
  /** Chunks with spare capacity. */
  readonly #open = new Set<number>();
  readonly #changed = new Set<number>();
  #next = 0;

  /** @param stored chunk number by filter */
  constructor(stored: ReadonlyMap<string, number>) {
    for (const [filter, chunkNumber] of stored) this.#put(filter, chunkNumber);
  }

  /** Marks a subscription as added or replaced. */
  set(filter: string): void {
    let chunkNumber = this.#chunkOf.get(filter);
    if (chunkNumber === undefined) {
      chunkNumber = this.#firstOpen();
      this.#put(filter, chunkNumber);
    }
    this.#changed.add(chunkNumber);
  }

  delete(filter: string): void {
    const chunkNumber = this.#chunkOf.get(filter);
    if (chunkNumber === undefined) return;
    this.#chunkOf.delete(filter);
    this.#changed.add(chunkNumber);
    const chunk = this.#chunks.get(chunkNumber) as Chunk;
    chunk.filters.delete(filter);
    chunk.characters -= filter.length;
    this.#open.add(chunkNumber);
  }

  get hasChanged(): boolean {
    return this.#changed.size > 0;
  }

  /** Returns the filters of each chunk changed since the last call. An empty list means the chunk is deleted. */
  takeChanged(): Map<number, readonly string[]> {
    const changed = new Map<number, readonly string[]>();
    for (const chunkNumber of this.#changed)
      changed.set(chunkNumber, [...(this.#chunks.get(chunkNumber)?.filters ?? [])]);
    this.#changed.clear();
    return changed;
  }

  #put(filter: string, chunkNumber: number): void {
    let chunk = this.#chunks.get(chunkNumber);
    if (chunk === undefined) {
      chunk = { filters: new Set(), characters: 0 };
      this.#chunks.set(chunkNumber, chunk);
      this.#next = Math.max(this.#next, chunkNumber + 1);
    }
    chunk.filters.add(filter);
    chunk.characters += filter.length;
    this.#chunkOf.set(filter, chunkNumber);
    const isFull = chunk.filters.size >= FILTERS_MAX || chunk.characters >= FILTER_CHARACTERS_MAX;
    if (isFull) this.#open.delete(chunkNumber);
    else this.#open.add(chunkNumber);
  }

  #firstOpen(): number {
    for (const chunkNumber of this.#open) return chunkNumber;
    // Chunk numbers must fit in two bytes, so the last chunk takes any overflow.
    return Math.min(this.#next, SUBSCRIPTION_RECORDS_MAX - 1);
  }
}
