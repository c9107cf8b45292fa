// Tells a backlog that the hub has caused from one that the client causes. A reader fills even a prompt client's window
// at once, so the time spent waiting for the client decides.
import type { Clock } from '../../../port/index.ts';
import type { HandOverCause } from '../../sessions/subscriptions/log-source.ts';

/** A client is slow once it has kept its backlog waiting this much longer than the hub has. */
export const SLOW_CLIENT_MS = 10_000;

export class ClientPace {
  /** Set from a hand-over until the client proves slow. */
  handOver: HandOverCause | undefined;
  /** After a hand-over, the time from which the client's lag counts, in epoch milliseconds. */
  slowSinceMs = 0;
  readonly #clock: Clock;
  /** Rises while the client is blocked, and otherwise falls to 0. */
  #delayMs = 0;
  #isBlocked = false;
  #measuredAtMs = 0;
  #isSlow = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  setBlocked(isBlocked: boolean): void {
    if (isBlocked === this.#isBlocked) return;
    this.#measure();
    this.#isBlocked = isBlocked;
  }

  noteHandOver(cause: HandOverCause): void {
    if (!this.#isSlow && this.handOver !== 'burst') this.handOver = cause;
  }

  /** Makes the limits apply for the rest of the backlog. */
  markSlow(): void {
    this.#isSlow = true;
    this.handOver = undefined;
  }

  /** Ends a hand-over if the client is slow, or has itself used up one of the limits. 0 is no limit. */
  check(ageMaxMs: number, lagMaxMs: number): void {
    this.#measure();
    if (this.#delayMs <= Math.min(SLOW_CLIENT_MS, ageMaxMs || SLOW_CLIENT_MS, lagMaxMs || SLOW_CLIENT_MS))
      return;
    this.slowSinceMs = this.#clock.now() - this.#delayMs;
    this.markSlow();
  }

  #measure(): void {
    const nowMs = this.#clock.monotonic();
    const elapsedMs = nowMs - this.#measuredAtMs;
    this.#delayMs = Math.max(0, this.#delayMs + (this.#isBlocked ? elapsedMs : -elapsedMs));
    this.#measuredAtMs = nowMs;
  }
}
