import { TokenBucket } from '../../../protocols/net/token-bucket.ts';
import type { Clock } from '../../../protocols/port/index.ts';

export interface TailRates {
  readonly recordsPerSecond: number;
  readonly bytesPerSecond: number;
}

/** Limits the records and bytes per second that one tail stream sends. */
export class TailRateLimiter {
  readonly #clock: Clock;
  readonly #recordBucket: TokenBucket;
  readonly #byteBucket: TokenBucket;

  constructor(rates: TailRates, clock: Clock) {
    this.#clock = clock;
    this.#recordBucket = new TokenBucket(rates.recordsPerSecond, clock.monotonic());
    this.#byteBucket = new TokenBucket(rates.bytesPerSecond, clock.monotonic());
  }

  /** Whether a record may be sent now. A record larger than the byte budget is sent and delays later records. */
  get canSend(): boolean {
    const nowMs = this.#clock.monotonic();
    return this.#recordBucket.waitMs(nowMs) + this.#byteBucket.waitMs(nowMs) === 0;
  }

  spend(bytes: number): void {
    this.#recordBucket.spend(1);
    this.#byteBucket.spend(bytes);
  }

  /** Milliseconds until the next record may be sent; at least 1. */
  get waitMs(): number {
    const nowMs = this.#clock.monotonic();
    return Math.max(this.#recordBucket.waitMs(nowMs), this.#byteBucket.waitMs(nowMs), 1);
  }
}
