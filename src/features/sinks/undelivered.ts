// The records of one partition that a sink has not delivered: those that it gave up without a dead-letter topic, which
// the log still has, and counts of the others. A given-up record is always below the sink's cursor.
import { GivenUp, type GivenUpRecord } from '../queues/given-up.ts';
import type { StoredRun } from '../queues/lane.ts';

/** The cause is the summary of the rejection, which never quotes the record. */
export type GivenUpRuns = readonly StoredRun<string>[];

/** The stored delivery counts of a record that waits to be sent again, and of one that does not. */
const [DUE, GIVEN_UP] = [0, 1];
const REASON_LENGTH_MAX = 200;

export class Undelivered {
  /** See `Cursor.lost`. */
  lostCount: number;
  deadLetterCount: number;
  readonly #records: GivenUp<string>;
  /** In the order in which they are sent. */
  #due: Set<number>;
  /** No record is at or above this offset. */
  #endOffset: number;
  #startOffset = 0;
  readonly #changedPages = new Set<number>();

  constructor(runs: GivenUpRuns, lostCount: number, deadLetterCount = 0) {
    this.lostCount = lostCount;
    this.deadLetterCount = deadLetterCount;
    this.#records = new GivenUp(runs, () => this.lostCount++);
    this.#due = this.#findDue();
    this.#endOffset = (this.#records.list().at(-1)?.offset ?? -1) + 1;
  }

  /** Includes the records that are due. */
  get size(): number {
    return this.#records.size;
  }

  get dueCount(): number {
    return this.#due.size;
  }

  get nextDue(): number | undefined {
    return this.#due.values().next().value;
  }

  /** The records that are not due, in ascending order. */
  list(): GivenUpRecord<string>[] {
    return this.#records.list().filter(({ deliveryCount }) => deliveryCount !== DUE);
  }

  /** @param displacesOldest whether the sink has reached its limit */
  add(offset: number, reason: string, displacesOldest = false): void {
    const { lostCount } = this;
    this.#due.delete(offset);
    this.#records.add({ offset, deliveryCount: GIVEN_UP, cause: reason.slice(0, REASON_LENGTH_MAX) });
    this.#endOffset = Math.max(this.#endOffset, offset + 1);
    if (displacesOldest) this.#records.forgetOldest();
    if (this.lostCount > lostCount) this.#pruneDue();
  }

  /** Makes the oldest records due, and returns their number. */
  redrive(countMax: number): number {
    const records = this.list().slice(0, countMax);
    for (const record of records) this.#records.add({ ...record, deliveryCount: DUE });
    this.#due = this.#findDue();
    return records.length;
  }

  /** Ends a due record, because the target has accepted it or the log lacks it. */
  finish(offset: number, as: 'delivered' | 'lost'): void {
    this.#due.delete(offset);
    if (this.#records.delete(offset) && as === 'lost') this.lostCount++;
  }

  /** Forgets those of the records that are not due, and returns their number. */
  dismiss(records: readonly { readonly offset: number }[] = this.list()): number {
    let count = 0;
    for (const { offset } of records) if (!this.#due.has(offset) && this.#records.delete(offset)) count++;
    return count;
  }

  /** Counts the records that the log no longer has as lost. Returns whether there were any. */
  dropBelow(logStartOffset: number): boolean {
    if (logStartOffset <= this.#startOffset) return false;
    this.#startOffset = logStartOffset;
    const hasLost = this.#records.forgetOutside(logStartOffset, Number.POSITIVE_INFINITY);
    if (hasLost) this.#pruneDue();
    return hasLost;
  }

  /** Forgets the records that a cursor at this offset will reach again. Returns whether there were any. */
  dropFrom(cursorOffset: number): boolean {
    if (cursorOffset >= this.#endOffset) return false;
    this.#endOffset = cursorOffset;
    const records = this.#records.list().filter(({ offset }) => offset >= cursorOffset);
    for (const { offset } of records) this.finish(offset, 'delivered');
    return records.length > 0;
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

  #findDue(): Set<number> {
    const due = this.#records.list().filter(({ deliveryCount }) => deliveryCount === DUE);
    return new Set(due.map(({ offset }) => offset));
  }

  #pruneDue(): void {
    for (const offset of this.#due) if (!this.#records.has(offset)) this.#due.delete(offset);
  }
}
