import { SYSTEM_CLOCK } from '../../src/hub/clock.ts';
import type { Clock, Timer } from '../../storage/index.ts';

const TICK_MS = 25;
/** The most that one stall counts. It is far below a cluster's `suspect_after`. */
const STEP_MAX_MS = 100;

/**
 * Real time without the stalls of this process, so that a busy machine cannot expire a lease or make a heartbeat late.
 * The wall time stays that of the system, which the test's clients use too.
 */
export class StallFreeClock implements Clock {
  readonly #isStalled: () => boolean;
  #stepMaxMs = STEP_MAX_MS;
  #tickedAtMs = SYSTEM_CLOCK.monotonic();
  #stalledMs = 0;
  #skippedMs = 0;
  #ticker: Timer | undefined;

  /** @param isStalled sampled at every tick; while it holds, the monotonic time and the timers stand still */
  constructor(isStalled = () => false) {
    this.#isStalled = isStalled;
    this.#tick();
  }

  now(): number {
    return SYSTEM_CLOCK.now() + this.#skippedMs;
  }

  monotonic(): number {
    const limitMs = this.#ticker ? this.#tickedAtMs + this.#stepMaxMs : Number.POSITIVE_INFINITY;
    return Math.min(SYSTEM_CLOCK.monotonic(), limitMs) - this.#stalledMs + this.#skippedMs;
  }

  setTimer(delayMs: number, callback: () => void): Timer {
    const dueMs = this.monotonic() + delayMs;
    const fireIfDue = (): void => {
      const remainingMs = dueMs - this.monotonic();
      if (remainingMs > 0) timer = SYSTEM_CLOCK.setTimer(remainingMs, fireIfDue);
      else callback();
    };
    let timer = SYSTEM_CLOCK.setTimer(delayMs, fireIfDue);
    return { cancel: () => timer.cancel() };
  }

  /** Moves both times, as a downtime does. It fires no timer early. */
  skip(durationMs: number): void {
    this.#skippedMs += durationMs;
  }

  /** Stops detecting stalls. */
  stop(): void {
    this.#ticker?.cancel();
    this.#ticker = undefined;
  }

  #tick(): void {
    const nowMs = SYSTEM_CLOCK.monotonic();
    this.#stalledMs += Math.max(0, nowMs - this.#tickedAtMs - this.#stepMaxMs);
    this.#stepMaxMs = this.#isStalled() ? 0 : STEP_MAX_MS;
    this.#tickedAtMs = nowMs;
    this.#ticker = SYSTEM_CLOCK.setTimer(TICK_MS, () => this.#tick());
  }
}
