// Decides whether the records that a target rejects are at fault. A record is at fault only if it fails, the target then
// accepts another record, and it fails again alone. A wrong setting or a broken target therefore skips nothing.
import type { Destination } from './destination.ts';

/** The most records at the end of a log that are given up on the evidence of their own batch. */
const TAIL_RECORDS_MAX = 10;
/**
 * The records that are given up on the evidence of one acceptance, so that a brief recovery cannot discard a backlog.
 * The number doubles with each further acceptance.
 */
const FIRST_ALLOWANCE = 10;

/** The records of one partition, from its cursor on, that have each failed alone. */
export class Suspects {
  /** The first offset that has not been tried alone. */
  endOffset = 0;
  count = 0;
  /** A later record that was delivered ahead of the cursor, to test the target. */
  deliveredOffset = -1;
  readonly #destination: Destination;
  /** Up to `#allowance` records before this offset are at fault if they fail again. */
  #provenOffset = 0;
  #allowance = 0;
  #nextAllowance = FIRST_ALLOWANCE;
  /** An operator has given up the records before this offset. */
  #releasedOffset = 0;
  /** Only a write that started after this event is new evidence. */
  #evidenceAfter = 0;
  /** The earliest failed batch that the cursor has not passed. */
  #failedBatch: { readonly nextOffset: number; readonly sequence: number } | undefined;

  constructor(destination: Destination) {
    this.#destination = destination;
  }

  /** Whether the next attempt would find the record at this offset at fault. */
  hasEvidence(offset: number): boolean {
    return offset < this.#releasedOffset || this.#destination.hasAcceptedSince(this.#evidenceAfter);
  }

  /** Call this before the record is sent again: an acceptance during that write proves nothing. */
  isProven(offset: number): boolean {
    if (offset < this.endOffset && this.#destination.hasAcceptedSince(this.#evidenceAfter)) this.#prove();
    return offset < this.#releasedOffset || (offset < this.#provenOffset && this.#allowance > 0);
  }

  /** Accepts the records tried so far below the offset as being at fault, without evidence. */
  release(endOffset = this.endOffset): void {
    this.#releasedOffset = Math.max(this.#releasedOffset, Math.min(endOffset, this.endOffset));
  }

  /** Call this after an outage, because the target may have come back in another state. */
  forgetEvidence(): void {
    this.#allowance = 0;
    this.#nextAllowance = FIRST_ALLOWANCE;
    this.#evidenceAfter = this.#destination.nextSequence();
  }

  /** Notes that a record failed alone. */
  add(offset: number): void {
    if (offset < this.endOffset) return;
    this.endOffset = offset + 1;
    this.count++;
    this.#evidenceAfter = this.#destination.nextSequence();
  }

  /** Notes that the first record was given up. */
  remove(): void {
    this.count = Math.max(0, this.count - 1);
    this.#allowance--;
    if (this.count === 0) this.#nextAllowance = FIRST_ALLOWANCE;
    // The acceptance that is used up must not count again as evidence for the batch.
    else if (this.#allowance === 0) this.forgetBatch();
  }

  addBatch(firstOffset: number, nextOffset: number): void {
    if (firstOffset >= (this.#failedBatch?.nextOffset ?? 0))
      this.#failedBatch = { nextOffset, sequence: this.#destination.nextSequence() };
  }

  /**
   * With no later record to try, the failure of the records' batch counts as their first one, if the target has accepted
   * something since. Returns whether that proves them to be at fault.
   */
  proveByBatch(): boolean {
    const batch = this.#failedBatch;
    if (batch === undefined || this.endOffset > batch.nextOffset || this.count > TAIL_RECORDS_MAX)
      return false;
    if (!this.#destination.hasAcceptedSince(batch.sequence)) return false;
    this.#prove();
    return true;
  }

  /** Call this when the target itself has failed, which explains the failure of the batch. */
  forgetBatch(): void {
    this.#failedBatch = undefined;
  }

  clear(): void {
    this.endOffset = 0;
    this.count = 0;
    this.deliveredOffset = -1;
    this.#provenOffset = 0;
    this.#releasedOffset = 0;
    this.#nextAllowance = FIRST_ALLOWANCE;
  }

  #prove(): void {
    this.#provenOffset = this.endOffset;
    this.#allowance = this.#nextAllowance;
    this.#nextAllowance *= 2;
    this.#evidenceAfter = this.#destination.nextSequence();
  }
}
