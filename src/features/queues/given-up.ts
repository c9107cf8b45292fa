// The records of one partition that a queue or sink gave up without a dead-letter topic. The log still has them, so their
// offsets are enough to list and redrive them. They are stored in pages, so that a change rewrites only its own page.
import { type DeadLetterCause, type StoredRun, toRuns } from './lane.ts';
import { GIVEN_UP_PER_PARTITION_MAX } from './limits.ts';

const PAGE_OFFSETS = 256;

export interface GivenUpRecord<Cause = DeadLetterCause> {
  readonly offset: number;
  readonly deliveryCount: number;
  readonly cause: Cause;
}

const pageOf = (offset: number): number => Math.floor(offset / PAGE_OFFSETS);

export class GivenUp<Cause = DeadLetterCause> {
  /** By offset, oldest first. */
  readonly #records = new Map<number, GivenUpRecord<Cause>>();
  /** Redriven records whose progress may not be durable yet, by page and offset. */
  readonly #redriven = new Map<number, Map<number, GivenUpRecord<Cause>>>();
  /** The pages that have gained or lost a record since {@link takeChanges}. */
  readonly #grown = new Set<number>();
  readonly #shrunk = new Set<number>();
  readonly #onForgotten: (offset: number) => void;

  /** @param onForgotten called for each record that is lost to a limit or to retention */
  constructor(runs: readonly StoredRun<Cause>[] = [], onForgotten: (offset: number) => void = () => {}) {
    this.#onForgotten = onForgotten;
    for (const [firstOffset, lastOffset, deliveryCount, cause] of runs)
      for (let offset = firstOffset; offset <= lastOffset; offset++)
        this.#records.set(offset, { offset, deliveryCount, cause: cause! });
  }

  get size(): number {
    return this.#records.size;
  }

  has(offset: number): boolean {
    return this.#records.has(offset);
  }

  /** In ascending order. */
  list(): GivenUpRecord<Cause>[] {
    return [...this.#records.values()].sort((left, right) => left.offset - right.offset);
  }

  add(record: GivenUpRecord<Cause>): void {
    this.#records.set(record.offset, record);
    this.#grown.add(pageOf(record.offset));
    if (this.size > GIVEN_UP_PER_PARTITION_MAX) this.forgetOldest();
  }

  delete(offset: number): boolean {
    if (!this.#records.delete(offset)) return false;
    this.#shrunk.add(pageOf(offset));
    return true;
  }

  /** Deletes a record that is pending again. Until {@link confirmRedrives}, a page written before the progress keeps it. */
  redrive(offset: number): void {
    const record = this.#records.get(offset);
    if (record === undefined) return;
    const page = pageOf(offset);
    this.#redriven.set(page, (this.#redriven.get(page) ?? new Map()).set(offset, record));
    this.delete(offset);
  }

  /** Call once the progress of all redriven records is durable. */
  confirmRedrives(): void {
    this.#redriven.clear();
  }

  clear(): void {
    for (const offset of this.#records.keys()) this.delete(offset);
  }

  forgetOldest(): void {
    const offset = this.#records.keys().next().value ?? -1;
    if (this.delete(offset)) this.#onForgotten(offset);
  }

  /** Forgets the records that the log no longer has. Returns whether there were any. */
  forgetOutside(startOffset: number, endOffset: number): boolean {
    const { size } = this;
    for (const offset of this.#records.keys())
      if ((offset < startOffset || offset >= endOffset) && this.delete(offset)) this.#onForgotten(offset);
    return this.size < size;
  }

  /** A page in both lists is written before and after the progress. */
  takeChanges(): { readonly grown: number[]; readonly shrunk: number[] } {
    for (const page of this.#grown) if (this.#redriven.has(page)) this.#shrunk.add(page);
    const changes = { grown: [...this.#grown], shrunk: [...this.#shrunk] };
    this.#grown.clear();
    this.#shrunk.clear();
    return changes;
  }

  toStored(page: number, keepsRedriven = false): StoredRun<Cause>[] {
    const redriven = keepsRedriven ? this.#redriven.get(page) : undefined;
    const offsets = Array.from({ length: PAGE_OFFSETS }, (_, at) => page * PAGE_OFFSETS + at);
    return toRuns(offsets.flatMap((offset) => this.#records.get(offset) ?? redriven?.get(offset) ?? []));
  }
}
