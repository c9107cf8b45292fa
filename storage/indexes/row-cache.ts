// A store-wide LRU cache of offset index rows.

import { partitionPoint } from '../base/binary-search.ts';
import { LruList, type LruNode } from '../base/lru-list.ts';
import { ABORTED_CACHE_BYTES_MAX } from '../limits.ts';
import type { Segment } from '../segments/segment.ts';
import type { IndexRun } from '../segments/segment-index.ts';
import { AbortedRunCache } from './aborted-run-cache.ts';

const ENTRY_OVERHEAD_BYTES = 256;

interface CachedRun extends LruNode<CachedRun> {
  readonly segment: Segment;
  readonly run: IndexRun;
  /** No other row of the segment starts in (run.firstOffset, validToOffset]. */
  validToOffset: number;
}

export class IndexCache {
  readonly abortedRuns: AbortedRunCache;
  readonly #bytesMax: number;
  readonly #lru = new LruList<CachedRun>();
  /** Sorted by offset. */
  readonly #bySegment = new Map<Segment, CachedRun[]>();
  /** Incremented on database changes, so that a lookup that raced with a change is not cached. */
  version = 0;
  #bytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
    this.abortedRuns = new AbortedRunCache(Math.min(bytesMax, ABORTED_CACHE_BYTES_MAX));
  }

  /** Returns the cached run known to contain the last entry at or below `offset`. */
  floor(segment: Segment, offset: number): IndexRun | undefined {
    const runs = this.#bySegment.get(segment);
    const cached = runs?.[countAtOrBelow(runs, offset) - 1];
    if (cached === undefined || offset > cached.validToOffset) return undefined;
    this.#lru.touch(cached);
    return cached.run;
  }

  /** Caches the result of a floor lookup for `offset`. @param version the cache version when the lookup began */
  put(segment: Segment, run: IndexRun, offset: number, version: number): void {
    if (version !== this.version || this.#bytesMax === 0) return;
    const runs = this.#bySegment.get(segment) ?? [];
    const index = countAtOrBelow(runs, run.firstOffset);
    const previous = runs[index - 1];
    if (previous?.run.firstOffset === run.firstOffset && previous.run.length === run.length) {
      previous.validToOffset = Math.max(previous.validToOffset, offset);
      return;
    }
    if (previous?.run.firstOffset === run.firstOffset) this.#remove(previous);
    const lastOffset = run.offsetAt(run.length - 1);
    const validToOffset = Math.max(lastOffset, offset);
    const cached: CachedRun = { segment, run, validToOffset, older: undefined, newer: undefined };
    runs.splice(countAtOrBelow(runs, run.firstOffset), 0, cached);
    this.#bySegment.set(segment, runs);
    this.#lru.add(cached);
    this.#bytes += entryBytes(cached);
    while (this.#bytes > this.#bytesMax && this.#lru.oldest !== undefined) this.#remove(this.#lru.oldest);
  }

  rowsAdded(segment: Segment): void {
    this.version++;
    for (const cached of this.#bySegment.get(segment) ?? []) {
      cached.validToOffset = cached.run.offsetAt(cached.run.length - 1);
    }
  }

  drop(segment: Segment): void {
    this.version++;
    for (const cached of [...(this.#bySegment.get(segment) ?? [])]) this.#remove(cached);
  }

  #remove(cached: CachedRun): void {
    this.#lru.remove(cached);
    this.#bytes -= entryBytes(cached);
    const runs = this.#bySegment.get(cached.segment) ?? [];
    runs.splice(runs.indexOf(cached), 1);
    if (runs.length === 0) this.#bySegment.delete(cached.segment);
  }
}

function entryBytes({ run }: CachedRun): number {
  return run.bytes.length + ENTRY_OVERHEAD_BYTES;
}

/** Counts the runs that start at or below `offset`. */
function countAtOrBelow(runs: readonly CachedRun[], offset: number): number {
  return partitionPoint(runs.length, (index) => runs[index]!.run.firstOffset <= offset);
}
