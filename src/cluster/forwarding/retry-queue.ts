// Paces the retries of one kind of request to one partition's leader. While the leader refuses everything, as it does until
// it has loaded the partition, the requests take turns to probe it. If each had its own backoff, a fleet's retries would
// take the CPU time that the takeover needs.
import type { Clock, Timer } from '../../../protocols/port/index.ts';
import { retryDelayMs } from './limits.ts';

interface Waiter {
  readonly deadlineMs: number;
  resolve(): void;
}

export class RetryQueue {
  readonly #clock: Clock;
  /** One per request in progress, oldest refusal first. */
  #waiters: Waiter[] = [];
  #timer: Timer | undefined;
  /** The leader has served a request during this backoff, so its refusals concern single requests. */
  #isServing = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Resolves when the request may be repeated, or at most one backoff after its deadline. */
  wait(failures: number, deadlineMs: number): Promise<void> {
    if (this.#timer === undefined) this.#startBackoff(failures);
    return new Promise((resolve) => this.#waiters.push({ deadlineMs, resolve }));
  }

  /** @param wasRefused whether the request had been refused before, so that the others are likely to succeed now */
  onServed(wasRefused: boolean): void {
    if (wasRefused) this.releaseAll();
    else this.#isServing = true;
  }

  releaseAll(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    for (const { resolve } of this.#waiters.splice(0)) resolve();
  }

  #startBackoff(failures: number): void {
    this.#isServing = false;
    this.#timer = this.#clock.setTimer(retryDelayMs(failures), () => {
      this.#timer = undefined;
      this.#releaseDue();
      if (this.#waiters.length > 0) this.#startBackoff(failures + 1);
    });
  }

  #releaseDue(): void {
    const nowMs = this.#clock.monotonic();
    const waiters = this.#waiters;
    const probe = waiters.find(({ deadlineMs }) => deadlineMs > nowMs);
    this.#waiters = [];
    for (const waiter of waiters) {
      if (this.#isServing || waiter === probe || waiter.deadlineMs <= nowMs) waiter.resolve();
      else this.#waiters.push(waiter);
    }
  }
}
