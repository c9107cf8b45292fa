// Identifies aborted batches during a scan in offset order, in amortised constant time.

import type { AbortedTransaction } from '../base/log-types.ts';

export class AbortedBatches {
  readonly #transactions: readonly AbortedTransaction[];
  #next = 0;
  /** Abort marker offset by producer id, for the transactions reached so far. */
  readonly #lastOffsets = new Map<number, number>();

  /** @param transactions sorted by first offset */
  constructor(transactions: readonly AbortedTransaction[]) {
    this.#transactions = transactions;
  }

  /** Whether a transactional batch was aborted. `baseOffset` must not decrease between calls. */
  has(producerId: number, baseOffset: number): boolean {
    for (;;) {
      const next = this.#transactions[this.#next];
      if (next === undefined || next.firstOffset > baseOffset) break;
      this.#lastOffsets.set(next.producerId, next.lastOffset);
      this.#next++;
    }
    return (this.#lastOffsets.get(producerId) ?? -1) > baseOffset;
  }
}
