// A virtual clock that jumps to its next timer whenever all promises have settled. For code that does no real I/O.
import { delay } from '../../storage/base/timeout.ts';
import type { Clock, Timer } from '../../storage/index.ts';

export class FastForwardClock implements Clock {
  readonly #timers = new Set<{ readonly dueMs: number; callback(): void }>();
  #nowMs = 0;
  #isScheduled = false;

  now(): number {
    return this.#nowMs;
  }

  monotonic(): number {
    return this.#nowMs;
  }

  setTimer(delayMs: number, callback: () => void): Timer {
    const timer = { dueMs: this.#nowMs + delayMs, callback };
    this.#timers.add(timer);
    if (!this.#isScheduled) setImmediate(() => this.#fireNext());
    this.#isScheduled = true;
    return { cancel: () => this.#timers.delete(timer) };
  }

  elapse(delayMs: number): Promise<void> {
    return delay(this, delayMs);
  }

  #fireNext(): void {
    this.#isScheduled = this.#timers.size > 0;
    if (!this.#isScheduled) return;
    setImmediate(() => this.#fireNext());
    const next = [...this.#timers].reduce((first, timer) => (timer.dueMs < first.dueMs ? timer : first));
    this.#timers.delete(next);
    this.#nowMs = next.dueMs;
    next.callback();
  }
}
