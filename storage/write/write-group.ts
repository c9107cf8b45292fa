// Append results. Batches that share a write or flush share its promise.

import { retainHiddenClass } from '../base/hidden-class.ts';
import type { LruNode } from '../base/lru-list.ts';
import type { DirtyRange } from '../cache/tail-cache.ts';
import type { StorageError } from '../errors.ts';
import type { StoredBatch } from '../producers/producer-state.ts';

/** The stages of an append. Each promise resolves with undefined on success or with the error, and never rejects. */
export interface WriteProgress {
  readonly written: Promise<StorageError | undefined>;
  readonly flushed: Promise<StorageError | undefined>;
  /** Resolves when the batch may be acknowledged and read: `flushed` if `flushMessages` is 1, otherwise `written`. */
  readonly committed: Promise<StorageError | undefined>;
}

export interface Append extends WriteProgress {
  readonly baseOffset: number;
  /** The original batch, if this append was a duplicate and wrote nothing. */
  readonly repeats?: StoredBatch;
}

/** The batches of one write. Unless the group is `durable`, it may share its flush with others. */
export class WriteGroup implements WriteProgress {
  batchCount = 0;
  recordCount = 0;
  /** Size of the group's finished batches. Excludes a batch that is still collecting single-record appends. */
  byteLength = 0;
  endOffset = 0;
  /** Whether acknowledgement waits for the flush. */
  durable: boolean;
  /** Whether the group became durable after its first batch, whose `committed` may be the promise `written`. */
  isPromoted = false;
  readonly #written = new LazyOutcome();
  readonly #flushed: LazyOutcome;

  constructor(durable: boolean, flushed: LazyOutcome) {
    this.durable = durable;
    this.#flushed = flushed;
  }

  get written(): Promise<StorageError | undefined> {
    return this.#written.promise;
  }

  get flushed(): Promise<StorageError | undefined> {
    return this.#flushed.promise;
  }

  get committed(): Promise<StorageError | undefined> {
    return this.durable ? this.flushed : this.written;
  }

  requireFlush(): void {
    this.isPromoted ||= !this.durable;
    this.durable = true;
  }

  settleWritten(error: StorageError | undefined): void {
    this.#written.settle(error);
  }
}

/** A write that the disk has not completed. */
export interface PendingWrite extends LruNode<PendingWrite> {}

export interface InFlightWrite extends PendingWrite {
  readonly group: WriteGroup | undefined;
  readonly ranges: readonly DirtyRange[];
  readonly byteLength: number;
  /** Undefined if no flush follows the write. */
  readonly flush: LazyOutcome | undefined;
  startedAtMs: number;
  /** Whether the write is in a journal block, as opposed to the segment. */
  isJournaled: boolean;
  /** Overlapping writes use different descriptors. */
  usesSecondDescriptor: boolean;
  /** Resolves when the previous write has ended or failed. */
  previous: Promise<void> | undefined;
}

export function newWrite(
  group: WriteGroup | undefined,
  ranges: readonly DirtyRange[],
  flush: LazyOutcome | undefined,
  startedAtMs: number,
): InFlightWrite {
  return {
    group,
    ranges,
    byteLength: ranges.reduce(addRangeBytes, 0),
    flush,
    startedAtMs,
    isJournaled: false,
    usesSecondDescriptor: false,
    previous: undefined,
    older: undefined,
    newer: undefined,
  };
}

function addRangeBytes(bytes: number, { start, end }: DirtyRange): number {
  return bytes + end - start;
}

export class GroupedAppend implements Append {
  readonly baseOffset: number;
  readonly #group: WriteGroup;

  constructor(baseOffset: number, group: WriteGroup) {
    this.baseOffset = baseOffset;
    this.#group = group;
  }

  get written(): Promise<StorageError | undefined> {
    return this.#group.written;
  }

  get flushed(): Promise<StorageError | undefined> {
    return this.#group.flushed;
  }

  get committed(): Promise<StorageError | undefined> {
    return this.#group.committed;
  }
}

const RESOLVED: Promise<undefined> = Promise.resolve(undefined);

/** The result for a duplicate batch, which follows the durability of the original. */
export class DuplicateAppend implements Append {
  readonly repeats: StoredBatch;
  readonly #group: WriteGroup | undefined;
  readonly #flush: () => Promise<StorageError | undefined>;

  /** @param group undefined if the original is already acknowledged */
  constructor(
    batch: StoredBatch,
    group: WriteGroup | undefined,
    flush: () => Promise<StorageError | undefined>,
  ) {
    this.repeats = batch;
    this.#group = group;
    this.#flush = flush;
  }

  get baseOffset(): number {
    return this.repeats.baseOffset;
  }

  get written(): Promise<StorageError | undefined> {
    return this.#group?.written ?? RESOLVED;
  }

  get flushed(): Promise<StorageError | undefined> {
    return this.#group?.flushed ?? this.#flush();
  }

  get committed(): Promise<StorageError | undefined> {
    return this.#group?.committed ?? RESOLVED;
  }
}

/** A lazily created promise. Most groups have waiters for only one of their two outcomes. */
export class LazyOutcome {
  #promise: Promise<StorageError | undefined> | undefined;
  #resolve: ((error: StorageError | undefined) => void) | undefined;
  #settled = false;
  #error: StorageError | undefined;

  get promise(): Promise<StorageError | undefined> {
    return this.#promise ?? this.#create();
  }

  /** Separate from the getter, which would otherwise allocate a closure context on every call. */
  #create(): Promise<StorageError | undefined> {
    this.#promise = this.#settled
      ? Promise.resolve(this.#error)
      : new Promise((resolve) => {
          this.#resolve = resolve;
        });
    return this.#promise;
  }

  settle(error: StorageError | undefined): void {
    if (this.#settled) return;
    this.#settled = true;
    this.#error = error;
    this.#resolve?.(error);
  }
}

retainHiddenClass(new WriteGroup(true, new LazyOutcome()));
