// A timer per client ID for its expiry or will. Failed work is retried after a delay, since the log may stay unwritable.
import { nextTurn } from '../../../../storage/base/event-loop.ts';
import { withDeadline } from '../../../../storage/base/timeout.ts';
import type { Clock } from '../../../port/index.ts';
import { TimerHeap } from './timer-heap.ts';

/** Wills and expiries start in rounds of this size, whose writes share flushes. The others wait in the heap. */
export const DUE_SESSIONS_MAX = 256;
/** The next round starts after this time at the latest, so that wills for an unavailable partition block no others. */
const ROUND_MS = 1000;

interface TimerOptions {
  readonly retryDelayMs: number;
  /** Default: {@link DUE_SESSIONS_MAX}. */
  readonly roundSize?: number;
  /** Infinity if there is no work. */
  dueAtMs(clientId: string): number;
  /** Called once per `schedule`. It must call `recordAttempt` when it has finished, and never reject. */
  onDue(clientId: string): Promise<void>;
}

export class SessionTimers {
  readonly #clock: Clock;
  readonly #options: TimerOptions;
  readonly #deadlines: TimerHeap<string>;
  readonly #retryAtMs = new Map<string, number>();
  readonly #running = new Set<Promise<void>>();
  readonly #stopListening: (() => void) | undefined;

  constructor(clock: Clock, options: TimerOptions) {
    this.#clock = clock;
    this.#options = options;
    this.#deadlines = new TimerHeap(clock, (clientId) => this.#run(clientId));
    this.#stopListening = clock.guard?.onChange(() => {
      this.#retryAtMs.clear();
      this.#deadlines.reset(options.dueAtMs);
    });
  }

  schedule(clientId: string): void {
    const dueAtMs = this.#options.dueAtMs(clientId);
    if (dueAtMs > this.#clock.now()) this.#retryAtMs.delete(clientId);
    this.#deadlines.set(clientId, Math.max(dueAtMs, this.#retryAtMs.get(clientId) ?? 0));
  }

  /** Delays the next attempt, if the work is still due when it is next scheduled. */
  recordAttempt(clientId: string): void {
    this.#retryAtMs.set(clientId, this.#clock.now() + this.#options.retryDelayMs);
  }

  close(): void {
    this.#stopListening?.();
    this.#deadlines.close();
  }

  #run(clientId: string): void {
    const work = this.#options.onDue(clientId).finally(() => this.#running.delete(work));
    if (this.#running.add(work).size >= (this.#options.roundSize ?? DUE_SESSIONS_MAX))
      void this.#finishRound();
  }

  async #finishRound(): Promise<void> {
    this.#deadlines.pause();
    await withDeadline(this.#clock, ROUND_MS, Promise.all(this.#running));
    await nextTurn();
    this.#running.clear();
    this.#deadlines.resume();
  }
}
