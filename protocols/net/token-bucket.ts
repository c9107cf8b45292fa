/** Tolerance for accumulated floating-point error. */
const EPSILON_MS = 1e-5;

/**
 * A token bucket that starts full. Its only state is the time at which it will be full again, because every device has
 * buckets and V8 boxes each fraction. Times come from a monotonic clock.
 */
export class TokenBucket {
  readonly perSecond: number;
  /** The time in which the empty bucket fills. It holds at least one token. */
  readonly burstMs: number;
  // A field that starts as a number is updated in place. Otherwise each new value would be an object on the heap.
  #fullAtMs = 0;

  constructor(perSecond: number, nowMs: number, burstMs = 1000) {
    this.perSecond = perSecond;
    this.burstMs = burstMs;
    this.#fullAtMs = nowMs;
  }

  /** Refills the bucket, and returns the milliseconds until a token is available; 0 if one is available now. */
  waitMs(nowMs: number): number {
    this.#fullAtMs = Math.max(this.#fullAtMs, nowMs);
    const waitMs = this.#fullAtMs - nowMs - Math.max(0, this.burstMs - 1000 / this.perSecond);
    return waitMs > EPSILON_MS ? Math.ceil(waitMs - EPSILON_MS) : 0;
  }

  /** A full bucket behaves like a new one. */
  isFull(nowMs: number): boolean {
    return nowMs >= this.#fullAtMs;
  }

  /** Removes tokens as of the last refill. The balance may become negative. */
  spend(cost: number): void {
    this.#fullAtMs += (1000 * cost) / this.perSecond;
  }

  /** Takes one token and returns 0, or returns the milliseconds until one is available. */
  take(nowMs: number): number {
    const waitMs = this.waitMs(nowMs);
    if (waitMs === 0) this.spend(1);
    return waitMs;
  }
}
