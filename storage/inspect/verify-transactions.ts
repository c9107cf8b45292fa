// Checks the first offset and last stable offset in each transaction marker against the preceding batches. The aborted
// transactions returned to consumers are derived from these fields alone.
import type { Findings } from './findings.ts';
import type { CheckedBatch } from './verify-segment.ts';

const MISMATCHES_MAX = 1000;

interface Mismatch {
  readonly path: string;
  readonly position: number;
  readonly offset: number;
  readonly message: string;
}

export class TransactionCheck {
  readonly #findings: Findings;
  /** First offsets of open transactions by producer, in offset order. */
  readonly #openTransactions = new Map<number, number>();
  readonly #mismatches: Mismatch[] = [];
  /** A transaction may have begun before the log start offset, where it cannot be checked. */
  #startOffset = 0;

  constructor(findings: Findings) {
    this.#findings = findings;
  }

  /** Call before the first batch. */
  startAt(offset: number): void {
    this.#startOffset = offset;
  }

  /** The first offset of the oldest transaction that has no marker yet. */
  get openOffset(): number | undefined {
    return this.#openTransactions.values().next().value;
  }

  onBatch(path: string, batch: CheckedBatch): void {
    const { producerId, baseOffset, isControl, isTransactional } = batch;
    if (isControl) {
      this.#checkMarker(path, batch);
      this.#openTransactions.delete(producerId);
    } else if (isTransactional && !this.#openTransactions.has(producerId))
      this.#openTransactions.set(producerId, baseOffset);
  }

  #checkMarker(path: string, { producerId, baseOffset, position, control }: CheckedBatch): void {
    if (control === undefined) return;
    const expectedFirstOffset = this.#openTransactions.get(producerId) ?? -1;
    const { firstOffset, stableOffset } = control;
    if (firstOffset !== expectedFirstOffset && !this.#isBelowStart(firstOffset)) {
      const actual = firstOffset < 0 ? 'none' : `${firstOffset}`;
      const expected = expectedFirstOffset < 0 ? 'none' : `${expectedFirstOffset}`;
      const message = `the marker of producer ${producerId} has first offset ${actual}, expected ${expected}`;
      this.#addMismatch({ path, position, offset: baseOffset, message });
    }
    const expectedStableOffset = this.#firstOpenOffsetExcept(producerId) ?? baseOffset + 1;
    if (stableOffset !== expectedStableOffset && !this.#isBelowStart(stableOffset)) {
      const message = `the marker has last stable offset ${stableOffset}, expected ${expectedStableOffset}`;
      this.#addMismatch({ path, position, offset: baseOffset, message });
    }
  }

  #isBelowStart(offset: number): boolean {
    return offset >= 0 && offset < this.#startOffset;
  }

  #firstOpenOffsetExcept(producerId: number): number | undefined {
    for (const [otherId, firstOffset] of this.#openTransactions)
      if (otherId !== producerId) return firstOffset;
    return undefined;
  }

  #addMismatch(mismatch: Mismatch): void {
    if (this.#mismatches.length < MISMATCHES_MAX) this.#mismatches.push(mismatch);
  }

  /** Reports the mismatches, unless compaction or corruption may have removed the batches that explain them. */
  finish(hasAllBatches: boolean): void {
    if (!hasAllBatches) return;
    for (const { message, ...location } of this.#mismatches) this.#findings.error('batch', location, message);
  }
}
