// The system clock and random source. Other modules take them as arguments, so tests can replace them.
import { randomInt, randomUUID } from 'node:crypto';
import { uptime } from 'node:os';
import { performance } from 'node:perf_hooks';
import type { Clock, Random, Timer } from '../../protocols/port/index.ts';
import { timers } from '../../storage/base/timers.ts';

/** Node fires longer timers immediately, so longer delays are split. */
const TIMER_DELAY_MAX_MS = 2 ** 31 - 1;

export const SYSTEM_CLOCK: Clock = {
  now: () => Date.now(),
  monotonic: () => performance.now(),
  uptimeMs: () => uptime() * 1000,
  setTimer: (delayMs, callback) => new SystemTimer(delayMs, callback),
};

export const SYSTEM_RANDOM: Random = {
  uuid: () => randomUUID(),
  below: (bound) => randomInt(bound),
};

/** A timer that does not keep the process alive. */
class SystemTimer implements Timer {
  #handle: NodeJS.Timeout | undefined;
  #remainingMs: number;
  readonly #callback: () => void;

  constructor(delayMs: number, callback: () => void) {
    this.#remainingMs = Math.max(0, delayMs);
    this.#callback = callback;
    this.#arm();
  }

  cancel(): void {
    timers.clearTimeout(this.#handle);
    this.#handle = undefined;
  }

  #arm(): void {
    const stepMs = Math.min(this.#remainingMs, TIMER_DELAY_MAX_MS);
    this.#remainingMs -= stepMs;
    this.#handle = timers
      .setTimeout(() => {
        if (this.#remainingMs > 0) this.#arm();
        else this.#callback();
      }, stepMs)
      .unref();
  }
}
