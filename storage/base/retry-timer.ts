// A timer with exponential back-off.
import type { Clock, Timer } from './environment.ts';

export interface BackOff {
  readonly minMs: number;
  readonly maxMs: number;
  /** Shortens each delay by up to half, so that many timers do not fire together. */
  readonly random?: { below(bound: number): number };
}

export class RetryTimer {
  readonly #clock: Pick<Clock, 'setTimer'>;
  readonly #backOff: BackOff;
  #delayMs: number;
  #timer: Timer | undefined;

  constructor(clock: Pick<Clock, 'setTimer'>, backOff: BackOff) {
    this.#clock = clock;
    this.#backOff = backOff;
    this.#delayMs = backOff.minMs;
  }

  get isPending(): boolean {
    return this.#timer !== undefined;
  }

  /** Replaces any pending retry, and doubles the next delay. */
  schedule(retry: () => void): void {
    const { maxMs, random } = this.#backOff;
    this.cancel();
    this.#timer = this.#clock.setTimer(this.#delayMs - (random?.below(this.#delayMs / 2) ?? 0), () => {
      this.#timer = undefined;
      retry();
    });
    this.#delayMs = Math.min(2 * this.#delayMs, maxMs);
  }

  /** Makes the next delay the shortest. A pending retry keeps its time. */
  reset(): void {
    this.#delayMs = this.#backOff.minMs;
  }

  cancel(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }
}
