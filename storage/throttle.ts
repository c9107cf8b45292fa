// Throttles background work with a byte rate limit and time slices.
import type { Clock } from './base/environment.ts';
import { THROTTLE_BURST_SECONDS, THROTTLE_PAUSE_MAX_MS, THROTTLE_SLICE_MS } from './limits.ts';

export class Throttle {
  readonly #clock: Clock;
  readonly #bytesPerSecond: number;
  #sliceStartMs: number;
  /** Token bucket balance in bytes. Negative when overdrawn. */
  #credit: number;
  #creditedAtMs: number;

  /** @param bytesPerSecond `Infinity` disables the rate limit */
  constructor(clock: Clock, bytesPerSecond: number) {
    this.#clock = clock;
    this.#bytesPerSecond = bytesPerSecond;
    this.#sliceStartMs = clock.monotonic();
    this.#creditedAtMs = this.#sliceStartMs;
    this.#credit = bytesPerSecond * THROTTLE_BURST_SECONDS;
  }

  spend(bytes: number): void {
    this.#credit -= bytes;
  }

  shouldPause(): boolean {
    return this.#credit < 0 || this.#clock.monotonic() - this.#sliceStartMs >= THROTTLE_SLICE_MS;
  }

  /** Yields to the event loop, or waits for credit for at most THROTTLE_PAUSE_MAX_MS. */
  async pause(): Promise<void> {
    this.#refill();
    if (this.#credit >= 0) {
      await new Promise<void>((resolve) => setImmediate(resolve));
    } else {
      const missingMs = Math.ceil((-this.#credit / this.#bytesPerSecond) * 1000);
      await new Promise<void>((resolve) => {
        this.#clock.setTimer(Math.min(missingMs, THROTTLE_PAUSE_MAX_MS), resolve);
      });
      this.#refill();
    }
    this.#sliceStartMs = this.#clock.monotonic();
  }

  #refill(): void {
    const nowMs = this.#clock.monotonic();
    const earned = ((nowMs - this.#creditedAtMs) / 1000) * this.#bytesPerSecond;
    this.#creditedAtMs = nowMs;
    if (this.#bytesPerSecond === Number.POSITIVE_INFINITY) this.#credit = Number.POSITIVE_INFINITY;
    else this.#credit = Math.min(this.#credit + earned, this.#bytesPerSecond * THROTTLE_BURST_SECONDS);
  }
}
