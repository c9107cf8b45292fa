// A store-wide LRU cache of aborted-transaction rows. It needs no invalidation: a closed segment's rows are immutable,
// and its replacement is a different Segment object.

import { SizedCache } from '../base/sized-cache.ts';
import type { Segment } from '../segments/segment.ts';
import type { AbortedRun } from '../segments/segment-transactions.ts';

const ENTRY_OVERHEAD_BYTES = 256;

export class AbortedRunCache {
  readonly #runs: SizedCache<{ readonly segment: Segment; readonly run: AbortedRun }>;

  constructor(bytesMax: number) {
    this.#runs = new SizedCache(bytesMax);
  }

  get(segment: Segment, runIndex: number): AbortedRun | undefined {
    const cached = this.#runs.get(`${segment.path}:${runIndex}`);
    return cached?.segment === segment ? cached.run : undefined;
  }

  put(segment: Segment, runIndex: number, run: AbortedRun): void {
    this.#runs.set(`${segment.path}:${runIndex}`, { segment, run }, run.bytes.length + ENTRY_OVERHEAD_BYTES);
    this.#runs.trim((cached) => cached.segment.isRemoved);
  }
}
