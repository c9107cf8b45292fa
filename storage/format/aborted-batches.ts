// Whether batches are void, for whoever steps through them in offset order: it costs the same however many transactions
// were aborted.

import type { AbortedTransaction } from '../base/log-types.ts';

export class AbortedBatches {
  readonly #transactions: readonly AbortedTransaction[];
  #next = 0;
  /** Last offsets by producer id, of the transactions that began at or below where this stands. */
  readonly #lastOffsets = new Map<number, number>();

  /** @param transactions by first offset */
  constructor(transactions: readonly AbortedTransaction[]) {
    this.#transactions = transactions;
  }

  /** Of a transactional batch. Base offsets must not fall from call to call. */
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
