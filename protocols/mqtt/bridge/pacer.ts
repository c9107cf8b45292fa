// Spaces a bridge's outbound messages: at `rate_max`, and more slowly after the remote broker has pushed back.
// Times are monotonic milliseconds, and rates are messages per second.

/** Late timers are made up for within this period. */
const CATCH_UP_MS = 10;
/** Keeps every one-second window within the rate, despite catching up. */
const PACED_SECOND_MS = 1030;
/** A slowdown starts from at least this rate, because a quiet bridge says nothing about the broker's limit. */
const ASSUMED_RATE = 100;
const RATE_MIN = 1;
const GROWTH_PER_SECOND = 1.25;
/** Without `rate_max`, pacing ends at this multiple of the rate that was last refused. */
const RECOVERED_FACTOR = 4;

export class Pacer {
  readonly #rateMax: number;
  #rate: number;
  #recoveredRate = 0;
  #growsAtMs = 0;
  #sentAtMs = Number.NEGATIVE_INFINITY;
  /** Accepted messages in the last second in which there were any. */
  #recent = { startMs: Number.NEGATIVE_INFINITY, count: 0 };

  /** @param rateMax 0 for no limit. */
  constructor(rateMax: number) {
    this.#rateMax = rateMax || Number.POSITIVE_INFINITY;
    this.#rate = this.#rateMax;
  }

  /** The current rate, if the broker has forced it below the configured one. */
  get throttledRate(): number | undefined {
    return this.#rate < this.#rateMax ? Math.round(this.#rate) : undefined;
  }

  /** The earliest time for the next message. */
  dueAtMs(ignoresThrottling = false): number {
    return this.#sentAtMs + PACED_SECOND_MS / (ignoresThrottling ? this.#rateMax : this.#rate);
  }

  onSent(nowMs: number): void {
    this.#sentAtMs = Math.min(nowMs, Math.max(this.dueAtMs(), nowMs - CATCH_UP_MS));
  }

  onAccepted(nowMs: number): void {
    if (nowMs >= this.#recent.startMs + 1000) this.#recent = { startMs: nowMs, count: 0 };
    this.#recent.count++;
    if (this.#rate === this.#rateMax || nowMs < this.#growsAtMs) return;
    this.#growsAtMs = nowMs + 1000;
    this.#rate *= GROWTH_PER_SECOND;
    if (this.#rate >= Math.min(this.#rateMax, this.#recoveredRate)) this.#rate = this.#rateMax;
  }

  /** Halves the rate, and keeps it for `holdMs` before it grows again. */
  slowDown(nowMs: number, holdMs: number): void {
    const refusedRate = Math.min(this.#rate, Math.max(ASSUMED_RATE, this.#recent.count));
    this.#recoveredRate = RECOVERED_FACTOR * Math.max(ASSUMED_RATE, refusedRate);
    this.#rate = Math.max(RATE_MIN, refusedRate / 2);
    this.#growsAtMs = nowMs + holdMs;
  }
}
