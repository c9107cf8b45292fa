// Exponential back-off: the formula, and a timer that counts the retries.
import type { Clock, Timer } from './environment.ts';

export interface BackOff {
  readonly minMs: number;
  readonly maxMs: number;
  /** Shortens each delay by up to half, so that many timers do not fire together. */
  readonly random?: { below(bound: number): number };
}

/** The delay after `retries` earlier retries. It doubles from `minMs`, and never exceeds `maxMs`. */
export function backOffMs({ minMs, maxMs, random }: BackOff, retries: number): number {
  const delayMs = Math.min(minMs * 2 ** retries, maxMs);
  return delayMs - (random?.below(Math.ceil(delayMs / 2)) ?? 0);
}

export class RetryTimer {
  readonly #clock: Pick<Clock, 'setTimer'>;
  readonly #backOff: BackOff;
  #retries = 0;
  #timer: Timer | undefined;

  constructor(clock: Pick<Clock, 'setTimer'>, backOff: BackOff) {
    this.#clock = clock;
    this.#backOff = backOff;
  }

  get isPending(): boolean {
    return this.#timer !== undefined;
  }

  /** Replaces any pending retry, and doubles the next delay. */
  schedule(retry: () => void): void {
    this.cancel();
    this.#timer = this.#clock.setTimer(backOffMs(this.#backOff, this.#retries++), () => {
      this.#timer = undefined;
      retry();
    });
  }

  /** Makes the next delay the shortest. A pending retry keeps its time. */
  reset(): void {
    this.#retries = 0;
  }

  cancel(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }
}
