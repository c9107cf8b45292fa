// A k-way merge of partitions by arrival stamp if the sources have one, then timestamp, then partition number. It keeps
// offset order within each partition. To bound memory, buffers needed last are evicted and re-read on demand.
import { mapConcurrently } from '../../../storage/base/concurrently.ts';
import { Heap } from '../../../storage/base/heap.ts';
import type { ReadBudget, RecordSource } from './source.ts';

const LOAD_CONCURRENCY = 16;

export class RecordMerge {
  /** A min-heap of the sources that have a current record. */
  readonly #heap = new Heap(isBefore);
  readonly #sources: readonly RecordSource[];
  readonly #budget: ReadBudget;
  readonly #bufferedBytesMax: number;
  /** A source that stopped before its end. It might hold the next record, so the merge cannot continue. */
  #stoppedSource: RecordSource | undefined;
  #isClosed = false;

  constructor(sources: readonly RecordSource[], budget: ReadBudget, bufferedBytesMax: number) {
    this.#sources = sources;
    this.#budget = budget;
    this.#bufferedBytesMax = bufferedBytesMax;
  }

  /** Moves to the first record. @throws AdminError if a log cannot be read */
  async open(): Promise<void> {
    const unloadedSources = this.#sources.filter(({ state }) => state === 'searching');
    await mapConcurrently(unloadedSources, LOAD_CONCURRENCY, (source) => this.#load(source));
    for (const source of unloadedSources) this.#reposition(source);
    await this.#reloadFirst();
  }

  /** The loaded source of the current record; undefined at the end or when the scan budget is exhausted. */
  get current(): RecordSource | undefined {
    return this.#stoppedSource === undefined ? this.#heap.first : undefined;
  }

  /** The unread offsets of each unfinished partition. */
  get remainingSpans(): { readonly partition: number; readonly from: number; readonly to: number }[] {
    return this.#sources
      .filter(({ hasEnded }) => !hasEnded)
      .map(({ partition, offset, end }) => ({ partition: partition.partition, from: offset, to: end }));
  }

  /** Advances by one record. Returns a promise only if that needs a read. @throws AdminError */
  next(): Promise<void> | undefined {
    const source = this.#heap.first;
    if (source === undefined) return undefined;
    if (!source.next()) return this.#loadNext(source);
    this.#heap.set(source);
    return this.#heap.first?.isLoaded === false ? this.#reloadFirst() : undefined;
  }

  /** Consumes the current record without searching for the next. */
  stop(): void {
    const source = this.#heap.first;
    source?.consume();
    this.#stoppedSource ??= source;
  }

  /** Releases all buffers, including those of reads still in progress. */
  close(): void {
    this.#isClosed = true;
    for (const source of this.#sources) source.release();
    this.#heap.clear();
  }

  async #loadNext(source: RecordSource): Promise<void> {
    await this.#load(source);
    this.#reposition(source);
    await this.#reloadFirst();
  }

  /** Re-reads the current record if its buffer was evicted. */
  async #reloadFirst(): Promise<void> {
    for (let first = this.#heap.first; first !== undefined && !first.isLoaded; first = this.#heap.first) {
      await this.#load(first);
      // Retention may have deleted the record since, which changes the heap order.
      this.#reposition(first);
    }
  }

  async #load(source: RecordSource): Promise<void> {
    await source.load();
    if (this.#isClosed) return source.release();
    if (source.state === 'searching') this.#stoppedSource ??= source;
    this.#evict(source);
  }

  /** Evicts buffers from the end of the heap, where later records are. During `open`, the order is arbitrary. */
  #evict(pinnedSource: RecordSource): void {
    const sources = this.#heap.size > 0 ? this.#heap.items : this.#sources;
    for (let index = sources.length - 1; index >= 0; index--) {
      if (this.#budget.heldBytes <= this.#bufferedBytesMax) return;
      const source = sources[index]!;
      if (source !== pinnedSource) source.release();
    }
  }

  #reposition(source: RecordSource): void {
    if (source.state === 'record' && !this.#isClosed) this.#heap.set(source);
    else this.#heap.delete(source);
  }
}

function isBefore(a: RecordSource, b: RecordSource): boolean {
  if (a.arrivalStamp !== b.arrivalStamp) return a.arrivalStamp < b.arrivalStamp;
  if (a.timestampMs !== b.timestampMs) return a.timestampMs < b.timestampMs;
  return a.partition.partition < b.partition.partition;
}
