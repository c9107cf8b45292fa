// Writes consumer group records, with one write in flight per group. Records produced meanwhile join the next write, so
// that many joins share few flushes. Memory is ahead of the log: a failed write rolls back all unwritten changes in
// reverse order.

import type { StateRecord } from '../../port/index.ts';
import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import type { GroupEntry, GroupStore } from './group-store.ts';

class Batch {
  readonly records: StateRecord[] = [];
  readonly undo: (() => void)[] = [];
  readonly done: Promise<ErrorCode>;
  #settle: (code: ErrorCode) => void = () => undefined;

  constructor() {
    this.done = new Promise((resolve) => {
      this.#settle = resolve;
    });
  }

  settle(code: ErrorCode): void {
    this.#settle(code);
  }

  rollBack(): void {
    for (const undo of this.undo.reverse()) undo();
  }
}

interface Queue {
  writing: Batch;
  next: Batch | undefined;
}

export class RecordQueue {
  readonly #store: GroupStore;
  readonly #queues = new Map<GroupEntry, Queue>();
  readonly #onRollback: (entry: GroupEntry) => void;

  /** @param onRollback called once memory matches the log again */
  constructor(store: GroupStore, onRollback: (entry: GroupEntry) => void) {
    this.#store = store;
    this.#onRollback = onRollback;
  }

  /** Resolves to NONE once these and all earlier records are durable, or to an error after a rollback. */
  write(
    entry: GroupEntry,
    records: readonly StateRecord[],
    undo: readonly (() => void)[],
  ): Promise<ErrorCode> {
    const queue = this.#queues.get(entry);
    if (records.length === 0 && undo.length === 0)
      return (queue?.next ?? queue?.writing)?.done ?? Promise.resolve(ERROR_CODES.NONE);
    const batch = queue === undefined ? new Batch() : (queue.next ?? new Batch());
    for (const record of records) batch.records.push(record);
    for (const step of undo) batch.undo.push(step);
    if (queue === undefined) {
      const newQueue: Queue = { writing: batch, next: undefined };
      this.#queues.set(entry, newQueue);
      void this.#drain(entry, newQueue);
    } else {
      queue.next = batch;
    }
    return batch.done;
  }

  async #drain(entry: GroupEntry, queue: Queue): Promise<void> {
    entry.recordsInFlight++;
    for (;;) {
      const { writing } = queue;
      const code = await this.#store.write(entry, writing.records);
      const { next } = queue;
      queue.next = undefined;
      if (code !== ERROR_CODES.NONE) {
        next?.rollBack();
        writing.rollBack();
        this.#queues.delete(entry);
        entry.recordsInFlight--;
        this.#onRollback(entry);
        writing.settle(code);
        next?.settle(code);
        return;
      }
      if (next !== undefined) queue.writing = next;
      else {
        this.#queues.delete(entry);
        entry.recordsInFlight--;
      }
      writing.settle(code);
      if (next === undefined) return;
    }
  }
}
