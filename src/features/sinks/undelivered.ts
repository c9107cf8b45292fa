// The records of one partition that a sink has not delivered: those that it gave up or dead-lettered, which the log still
// has, and counts of the others. A remembered record is always below the sink's cursor.
import type { LossCounts } from '../../../protocols/port/index.ts';
import { GivenUp, type GivenUpRecord } from '../queues/given-up.ts';
import type { StoredRun } from '../queues/lane.ts';

/** The cause is the summary of the rejection, which never quotes the record. */
export type GivenUpRuns = readonly StoredRun<string>[];

/** The bits of a record's stored delivery count. A record without `GIVEN_UP` is due to be sent again. */
const [GIVEN_UP, DEAD_LETTERED] = [1, 2];
const REASON_LENGTH_MAX = 200;

export class Undelivered {
  /** See `Cursor.lost`. */
  lostCount: number;
  /** See `Cursor.deadLetters`. */
  forgottenLetterCount: number;
  readonly #records: GivenUp<string>;
  /** In the order in which they are sent. */
  #due: Set<number>;
  /** The records that have a dead letter. */
  readonly #letters: Set<number>;
  /** No record is at or above this offset. */
  #endOffset: number;
  #startOffset = 0;
  readonly #changedPages = new Set<number>();

  constructor(runs: GivenUpRuns, lostCount: number, forgottenLetterCount = 0) {
    this.lostCount = lostCount;
    this.forgottenLetterCount = forgottenLetterCount;
    this.#records = new GivenUp(runs, (offset) => this.#onLost(offset));
    this.#due = this.#find(GIVEN_UP, false);
    this.#letters = this.#find(DEAD_LETTERED, true);
    this.#endOffset = (this.#records.list().at(-1)?.offset ?? -1) + 1;
  }

  /** Includes the records that are due. */
  get size(): number {
    return this.#records.size;
  }

  get dueCount(): number {
    return this.#due.size;
  }

  /** The records that are neither due nor dead-lettered. */
  get givenUpCount(): number {
    return this.size - this.#due.size - this.#waitingLetterCount;
  }

  /** The dead letters whose records are not due. */
  get deadLetterCount(): number {
    return this.forgottenLetterCount + this.#waitingLetterCount;
  }

  get #waitingLetterCount(): number {
    return this.#letters.size - [...this.#due].filter((offset) => this.#letters.has(offset)).length;
  }

  firstDue(countMax: number): number[] {
    return this.#due.values().take(countMax).toArray();
  }

  has(offset: number): boolean {
    return this.#records.has(offset);
  }

  isDue(offset: number): boolean {
    return this.#due.has(offset);
  }

  hasDeadLetter(offset: number): boolean {
    return this.#letters.has(offset);
  }

  /** The records that are not due, in ascending order. */
  list(): GivenUpRecord<string>[] {
    return this.#records.list().filter(({ deliveryCount }) => deliveryCount & GIVEN_UP);
  }

  /** @param displacesOldest whether the sink has reached its limit */
  add(
    offset: number,
    reason: string,
    displacesOldest = false,
    hasDeadLetter = this.hasDeadLetter(offset),
  ): void {
    this.#due.delete(offset);
    if (hasDeadLetter) this.#letters.add(offset);
    const deliveryCount = hasDeadLetter ? GIVEN_UP | DEAD_LETTERED : GIVEN_UP;
    this.#records.add({ offset, deliveryCount, cause: reason.slice(0, REASON_LENGTH_MAX) });
    this.#endOffset = Math.max(this.#endOffset, offset + 1);
    if (displacesOldest) this.#records.forgetOldest();
  }

  /** Makes the oldest records due, and returns their offsets. */
  redrive(countMax: number, only?: ReadonlySet<number>): number[] {
    const records = this.list()
      .filter(({ offset }) => only?.has(offset) ?? true)
      .slice(0, countMax);
    for (const record of records)
      this.#records.add({ ...record, deliveryCount: record.deliveryCount & DEAD_LETTERED });
    this.#due = this.#find(GIVEN_UP, false);
    return records.map(({ offset }) => offset);
  }

  /** Ends a record, because the target has accepted it or does not need it, or because the log lacks it. */
  finish(offset: number, as: 'delivered' | 'lost'): void {
    if (this.#records.delete(offset) && as === 'lost') this.#onLost(offset);
    this.#due.delete(offset);
    this.#letters.delete(offset);
  }

  /** Forgets those of the records that are not due, and returns their number. */
  dismiss(records: readonly { readonly offset: number }[] = this.list()): number {
    const { size } = this;
    for (const { offset } of records) if (!this.#due.has(offset)) this.finish(offset, 'delivered');
    return size - this.size;
  }

  /** Forgets the oldest dead letters, and returns their number. */
  dismissDeadLetters(countMax: number): number {
    const forgotten = Math.min(countMax, this.forgottenLetterCount);
    this.forgottenLetterCount -= forgotten;
    const remembered = this.list().filter(({ offset }) => this.hasDeadLetter(offset));
    return forgotten + this.dismiss(remembered.slice(0, countMax - forgotten));
  }

  /** Counts the records that the log no longer has. Returns whether there were any. */
  dropBelow(logStartOffset: number): boolean {
    if (logStartOffset <= this.#startOffset) return false;
    this.#startOffset = logStartOffset;
    return this.#records.forgetOutside(logStartOffset, Number.POSITIVE_INFINITY);
  }

  /** Forgets the records that a cursor at this offset will reach again. Returns whether there were any. */
  dropFrom(cursorOffset: number): boolean {
    if (cursorOffset >= this.#endOffset) return false;
    this.#endOffset = cursorOffset;
    const records = this.#records.list().filter(({ offset }) => offset >= cursorOffset);
    for (const { offset } of records) this.finish(offset, 'delivered');
    return records.length > 0;
  }

  /** The counts to keep if the topic is deleted. @param unsentCount the offsets beyond the cursor */
  afterDeletion(unsentCount: number): LossCounts {
    const letterCount = this.#letters.size;
    return {
      topicDeleted: Math.max(0, this.lostCount + unsentCount) + this.size - letterCount,
      deadLetters: this.forgottenLetterCount + letterCount,
    };
  }

  /** The pages to store. If that fails, pass them to {@link restoreChanges}. */
  takeChanges(): Map<number, GivenUpRuns> {
    const { grown, shrunk } = this.#records.takeChanges();
    const pages = new Set([...this.#changedPages, ...grown, ...shrunk]);
    this.#changedPages.clear();
    return new Map(Array.from(pages, (page) => [page, this.#records.toStored(page)]));
  }

  restoreChanges(pages: ReadonlyMap<number, GivenUpRuns>): void {
    for (const page of pages.keys()) this.#changedPages.add(page);
  }

  /** The offsets, in ascending order, whose delivery count has or lacks the bit. */
  #find(bit: number, isSet: boolean): Set<number> {
    const records = this.#records
      .list()
      .filter(({ deliveryCount }) => Boolean(deliveryCount & bit) === isSet);
    return new Set(records.map(({ offset }) => offset));
  }

  /** A dead letter outlasts its record. */
  #onLost(offset: number): void {
    this.#due.delete(offset);
    if (this.#letters.delete(offset)) this.forgottenLetterCount++;
    else this.lostCount++;
  }
}
