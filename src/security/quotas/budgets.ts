// The usage of one quota key: a token bucket for each group of clients that share a rate.
import { TokenBucket } from '../../../protocols/net/token-bucket.ts';

const BUDGETS_MAX = 50_000;
const SWEEP_INTERVAL_MS = 1000;
/** The time in which an empty token bucket fills. */
const REFILL_MS = 1000;

export class Budget {
  readonly rate: number;
  /** Set when the budget leaves its table. Holders must then look it up again. */
  isEvicted = false;
  readonly #bucket: TokenBucket;
  #fullAtMs: number;

  constructor(rate: number, nowMs: number) {
    this.rate = rate;
    this.#bucket = new TokenBucket(rate, nowMs);
    this.#fullAtMs = nowMs;
  }

  delayMs(nowMs: number): number {
    return this.#bucket.waitMs(nowMs);
  }

  charge(amount: number, nowMs: number): void {
    // Refill first, or the preceding idle time would pay for more than one burst.
    this.#bucket.waitMs(nowMs);
    this.#bucket.spend(amount);
    this.#fullAtMs = nowMs + this.#bucket.waitMs(nowMs) + REFILL_MS;
  }

  /** A full budget is equal to a new one, so it can be evicted. */
  isFull(nowMs: number): boolean {
    return nowMs >= this.#fullAtMs;
  }
}

/** Holds BUDGETS_MAX budgets. Further clients share one budget per quota, so a flood of client ids clears no debt. */
export class Budgets {
  overflows = 0;
  readonly #budgets = new Map<string, Budget>();
  readonly #sizeMax: number;
  #sweptAtMs = Number.NEGATIVE_INFINITY;

  constructor(sizeMax = BUDGETS_MAX) {
    this.#sizeMax = sizeMax;
  }

  get size(): number {
    return this.#budgets.size;
  }

  /** Finds or creates the budget of the clients `groupId` under the quota `quotaId`. A new rate starts a new budget. */
  get(groupId: string, quotaId: string, rate: number, nowMs: number): Budget {
    const fits = this.#budgets.has(groupId) || this.#hasCapacity(nowMs);
    if (!fits) this.overflows++;
    const id = fits ? groupId : `overflow ${quotaId}`;
    const known = this.#budgets.get(id);
    if (known?.rate === rate) return known;
    if (known !== undefined) known.isEvicted = true;
    const budget = new Budget(rate, nowMs);
    this.#budgets.set(id, budget);
    return budget;
  }

  #hasCapacity(nowMs: number): boolean {
    if (this.size >= this.#sizeMax && nowMs - this.#sweptAtMs >= SWEEP_INTERVAL_MS) this.#sweep(nowMs);
    return this.size < this.#sizeMax;
  }

  #sweep(nowMs: number): void {
    this.#sweptAtMs = nowMs;
    for (const [id, budget] of this.#budgets) {
      budget.isEvicted = budget.isFull(nowMs);
      if (budget.isEvicted) this.#budgets.delete(id);
    }
  }
}
