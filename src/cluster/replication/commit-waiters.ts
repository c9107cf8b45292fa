// Appends that wait for the high watermark: one entry per local write, each until its timeout at most.
import type { AppendRejected, Clock, Published } from '../../../protocols/port/index.ts';

type Result = Published | AppendRejected;

interface Waiter {
  readonly write: object;
  readonly timeoutMs: number;
  readonly deadlineMs: number;
  readonly promise: Promise<Result>;
  endOffset: number;
  resolve(result: Result): void;
}

export const COMMITTED: Published = {};

export class CommitWaiters {
  readonly #clock: Clock;
  #waiters: Waiter[] = [];

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get isEmpty(): boolean {
    return this.#waiters.length === 0;
  }

  add(write: object, endOffset: number, timeoutMs: number): Promise<Result> {
    const last = this.#waiters.at(-1);
    if (last?.write !== write || last.timeoutMs !== timeoutMs)
      return this.#create(write, endOffset, timeoutMs);
    last.endOffset = Math.max(last.endOffset, endOffset);
    return last.promise;
  }

  commit(highWatermark: number): void {
    this.#finish(({ endOffset }) => endOffset <= highWatermark, COMMITTED);
  }

  expire(partition: string): void {
    const nowMs = this.#clock.monotonic();
    const message = `the in-sync replicas of ${partition} did not acknowledge in time`;
    this.#finish(({ deadlineMs }) => deadlineMs <= nowMs, { refused: 'timeout', message });
  }

  fail(rejection: AppendRejected): void {
    this.#finish(() => true, rejection);
  }

  #create(write: object, endOffset: number, timeoutMs: number): Promise<Result> {
    const { promise, resolve } = Promise.withResolvers<Result>();
    const deadlineMs = this.#clock.monotonic() + timeoutMs;
    this.#waiters.push({ write, timeoutMs, deadlineMs, promise, endOffset, resolve });
    return promise;
  }

  #finish(isFinished: (waiter: Waiter) => boolean, result: Result): void {
    const remaining: Waiter[] = [];
    for (const waiter of this.#waiters) {
      if (isFinished(waiter)) waiter.resolve(result);
      else remaining.push(waiter);
    }
    this.#waiters = remaining;
  }
}
