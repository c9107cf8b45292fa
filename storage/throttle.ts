// Throttles background work with a byte rate limit and time slices.

import type { Clock } from './base/environment.ts';
import { mayRun, nextSlice } from './base/scheduler.ts';
import { THROTTLE_BURST_SECONDS, THROTTLE_CHECK_MS, THROTTLE_PAUSE_MAX_MS } from './limits.ts';

export class Throttle {
  readonly #clock: Clock;
  readonly #bytesPerSecond: number;
  #sliceStartMs: number;
  /** Token bucket balance in bytes. Negative when overdrawn. */
  #creditBytes: number;
  #refilledAtMs: number;
  #extraBytes = (): number => 0;
  #usedExtraBytes = 0;

  /** @param bytesPerSecond `Infinity` disables the rate limit */
  constructor(clock: Clock, bytesPerSecond: number) {
    this.#clock = clock;
    this.#bytesPerSecond = bytesPerSecond;
    this.#sliceStartMs = clock.monotonic();
    this.#refilledAtMs = this.#sliceStartMs;
    this.#creditBytes = bytesPerSecond * THROTTLE_BURST_SECONDS;
  }

  /** Allows as many bytes on top of the rate as `total` rises from now on. */
  allowExtra(total: () => number): void {
    this.#extraBytes = total;
    this.#usedExtraBytes = total();
  }

  spend(bytes: number): void {
    const extraBytes = Math.min(bytes, this.#extraBytes() - this.#usedExtraBytes);
    this.#usedExtraBytes += extraBytes;
    this.#creditBytes -= bytes - extraBytes;
  }

  /** Whether more bytes have been spent than the rate allows so far. */
  get isOverdrawn(): boolean {
    return this.#creditBytes < 0;
  }

  shouldPause(): boolean {
    return (
      this.#creditBytes < 0 ||
      this.#clock.monotonic() - this.#sliceStartMs >= THROTTLE_CHECK_MS ||
      !mayRun('maintenance')
    );
  }

  /** Waits for the next slice, or for credit for at most THROTTLE_PAUSE_MAX_MS. */
  async pause(): Promise<void> {
    this.#refill();
    if (this.#creditBytes >= 0) {
      await nextSlice('maintenance');
    } else {
      const waitMs = Math.ceil((-this.#creditBytes / this.#bytesPerSecond) * 1000);
      await new Promise<void>((resolve) => {
        this.#clock.setTimer(Math.min(waitMs, THROTTLE_PAUSE_MAX_MS), resolve);
      });
      this.#refill();
    }
    this.#sliceStartMs = this.#clock.monotonic();
  }

  #refill(): void {
    const nowMs = this.#clock.monotonic();
    const refillBytes = ((nowMs - this.#refilledAtMs) / 1000) * this.#bytesPerSecond;
    this.#refilledAtMs = nowMs;
    if (this.#bytesPerSecond === Number.POSITIVE_INFINITY) this.#creditBytes = Number.POSITIVE_INFINITY;
    else
      this.#creditBytes = Math.min(
        this.#creditBytes + refillBytes,
        this.#bytesPerSecond * THROTTLE_BURST_SECONDS,
      );
  }
}
