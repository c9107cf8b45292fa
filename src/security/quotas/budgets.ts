// Tracks usage against one kind of rate limit, such as `producer_byte_rate`. A budget is the token bucket of a group of
// clients that share the limit.
import { TokenBucket } from '../../../protocols/net/token-bucket.ts';

const BUDGETS_MAX = 50_000;
const SWEEP_INTERVAL_MS = 1000;
/** Applies below the size limit, so that the budgets of departed clients do not add up to it. */
const SLOW_SWEEP_INTERVAL_MS = 3_600_000;
/** The time in which an empty token bucket fills. */
export const BURST_MS = 1000;
/** A device uploads its backlog at once, and may then leave. The amount that it can write in a day hardly changes. */
export const DEVICE_BURST_MS = 10 * 60_000;

export class Budget extends TokenBucket {
  /** Set when {@link Budgets} drops or replaces this budget. Callers that cached it must look it up again. */
  isEvicted = false;

  charge(amount: number, nowMs: number): void {
    // waitMs() refills the bucket. Refilling after spending would credit the preceding idle time beyond the burst
    // limit.
    this.waitMs(nowMs);
    this.spend(amount);
  }
}

/**
 * Holds up to BUDGETS_MAX budgets. Further clients share one budget per quota, so that a flood of new client IDs cannot
 * evict the budget of a throttled client.
 */
export class Budgets {
  /** Number of lookups that received a shared budget because the size limit was reached. */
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
  get(groupId: string, quotaId: string, rate: number, nowMs: number, burstMs = BURST_MS): Budget {
    const fits = this.#budgets.has(groupId) || this.#hasCapacity(nowMs);
    if (!fits) this.overflows++;
    const id = fits ? groupId : `overflow ${burstMs} ${quotaId}`;
    const known = this.#budgets.get(id);
    if (known?.perSecond === rate && known.burstMs === burstMs) return known;
    if (known !== undefined) known.isEvicted = true;
    const budget = new Budget(rate, nowMs, burstMs);
    this.#budgets.set(id, budget);
    return budget;
  }

  #hasCapacity(nowMs: number): boolean {
    const intervalMs = this.size >= this.#sizeMax ? SWEEP_INTERVAL_MS : SLOW_SWEEP_INTERVAL_MS;
    if (this.size > 0 && nowMs - this.#sweptAtMs >= intervalMs) this.#sweep(nowMs);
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
