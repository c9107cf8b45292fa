// Tracks how long each producer budget has been delaying its clients. Times come from a monotonic clock.
import type { QuotaKey, ThrottledWriter } from '../../../protocols/port/index.ts';
import type { Budget } from './budgets.ts';

const REPORTED_AFTER_MS = 60_000;
/** A shorter pause between two delays, such as for a reconnection, does not end the period. */
const PAUSE_MS_MAX = 5000;
/** Further budgets are not tracked until a period ends. */
const BUDGETS_MAX = 10_000;

interface Period {
  readonly user: string;
  readonly clientId: string;
  readonly key: QuotaKey;
  readonly startMs: number;
  endMs: number;
}

export class ThrottledWriters {
  readonly #periods = new Map<Budget, Period>();

  add(budget: Budget, user: string, clientId: string, key: QuotaKey, nowMs: number): void {
    const period = this.#periods.get(budget);
    const endMs = nowMs + budget.waitMs(nowMs);
    if (period !== undefined && nowMs <= period.endMs + PAUSE_MS_MAX) period.endMs = endMs;
    else if (period !== undefined || this.#periods.size < BUDGETS_MAX)
      this.#periods.set(budget, { user, clientId, key, startMs: nowMs, endMs });
  }

  /** Longest first. Also forgets the periods that have ended. */
  list(nowMs: number): ThrottledWriter[] {
    const writers: ThrottledWriter[] = [];
    for (const [budget, { user, clientId, key, startMs, endMs }] of this.#periods) {
      const durationMs = Math.min(nowMs, endMs) - startMs;
      if (budget.isEvicted || nowMs > endMs + PAUSE_MS_MAX) this.#periods.delete(budget);
      else if (durationMs >= REPORTED_AFTER_MS)
        writers.push({ user, clientId, key, rate: budget.perSecond, durationMs });
    }
    return writers.sort((left, right) => right.durationMs - left.durationMs);
  }
}
