// Expiry and will timers of offline sessions. Failed actions are retried after a delay, since the log may stay
// unwritable.
import type { Clock } from '../../port/index.ts';
import type { SessionIndex } from '../persistence/session-index.ts';
import { TimerHeap } from '../persistence/timer-heap.ts';

const RETRY_DELAY_MS = 10_000;

export class SessionTimers {
  readonly #clock: Clock;
  readonly #index: SessionIndex;
  readonly #deadlines: TimerHeap<string>;
  /** Earliest retry time by client ID. */
  readonly #retryAtMs = new Map<string, number>();

  /** @param onDue called once per {@link set}. It must call {@link recordAttempt} when it has finished. */
  constructor(clock: Clock, index: SessionIndex, onDue: (clientId: string) => void) {
    this.#clock = clock;
    this.#index = index;
    this.#deadlines = new TimerHeap(clock, onDue);
  }

  /** Schedules the session's next deadline from its index entry. */
  set(clientId: string): void {
    this.#deadlines.set(
      clientId,
      Math.max(this.#nextDeadlineMs(clientId), this.#retryAtMs.get(clientId) ?? 0),
    );
  }

  delete(clientId: string): void {
    this.#deadlines.delete(clientId);
  }

  /** Delays the next attempt if the action is still due. */
  recordAttempt(clientId: string): void {
    const nowMs = this.#clock.now();
    if (this.#nextDeadlineMs(clientId) <= nowMs) this.#retryAtMs.set(clientId, nowMs + RETRY_DELAY_MS);
    else this.#retryAtMs.delete(clientId);
  }

  clearRetry(clientId: string): void {
    this.#retryAtMs.delete(clientId);
  }

  close(): void {
    this.#deadlines.close();
  }

  #nextDeadlineMs(clientId: string): number {
    return Math.min(this.#index.deadlineMs(clientId), this.#index.willDeadlineMs(clientId));
  }
}
