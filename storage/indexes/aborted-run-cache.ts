// A store-wide LRU cache of aborted-transaction rows. It needs no invalidation: a closed segment's rows are immutable,
// and its replacement is a different Segment object.

import { LruList, type LruNode } from '../base/lru-list.ts';
import type { Segment } from '../segments/segment.ts';
import type { AbortedRun } from '../segments/segment-transactions.ts';

const ENTRY_OVERHEAD_BYTES = 256;

interface CachedRun extends LruNode<CachedRun> {
  readonly segment: Segment;
  readonly runIndex: number;
  readonly run: AbortedRun;
}

export class AbortedRunCache {
  readonly #bytesMax: number;
  readonly #lru = new LruList<CachedRun>();
  readonly #bySegment = new WeakMap<Segment, Map<number, CachedRun>>();
  #bytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  get(segment: Segment, runIndex: number): AbortedRun | undefined {
    const cached = this.#bySegment.get(segment)?.get(runIndex);
    if (cached === undefined) return undefined;
    this.#lru.touch(cached);
    return cached.run;
  }

  put(segment: Segment, runIndex: number, run: AbortedRun): void {
    const runs = this.#bySegment.get(segment) ?? new Map<number, CachedRun>();
    if (runs.has(runIndex)) return;
    const entry: CachedRun = { segment, runIndex, run, older: undefined, newer: undefined };
    runs.set(runIndex, entry);
    this.#bySegment.set(segment, runs);
    this.#lru.add(entry);
    this.#bytes += entryBytes(entry);
    for (let { oldest } = this.#lru; oldest !== undefined; { oldest } = this.#lru) {
      if (this.#bytes <= this.#bytesMax && !oldest.segment.isRemoved) return;
      this.#lru.remove(oldest);
      this.#bytes -= entryBytes(oldest);
      this.#bySegment.get(oldest.segment)?.delete(oldest.runIndex);
    }
  }
}

function entryBytes({ run }: CachedRun): number {
  return run.bytes.length + ENTRY_OVERHEAD_BYTES;
}
