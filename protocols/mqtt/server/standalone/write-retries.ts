// Repeats failed state writes until they succeed, and once more at shutdown.

import { mapConcurrently } from '../../../../storage/base/concurrently.ts';
import type { AppendRejected, Clock, Timer } from '../../../port/index.ts';
import { DUE_SESSIONS_MAX } from '../../sessions/persistence/session-timers.ts';

const RETRY_INTERVAL_MS = 2000;

/** Must not reject. */
type Write = () => Promise<AppendRejected | undefined>;

export class WriteRetries {
  readonly #clock: Clock;
  readonly #writes = new Map<string, Write>();
  #timer: Timer | undefined;
  #round: Promise<void> | undefined;
  #closed = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Replaces any waiting write with the same key. */
  add(key: string, write: Write): void {
    this.#writes.set(key, write);
    this.#schedule();
  }

  async close(): Promise<void> {
    this.#closed = true;
    this.#timer?.cancel();
    await this.#round;
    await this.#retryAll();
  }

  async #retryAll(): Promise<void> {
    await mapConcurrently([...this.#writes], DUE_SESSIONS_MAX, async ([key, write]) => {
      if ((await write()) === undefined && this.#writes.get(key) === write) this.#writes.delete(key);
    });
  }

  #schedule(): void {
    if (this.#closed || this.#timer !== undefined || this.#writes.size === 0) return;
    this.#timer = this.#clock.setTimer(RETRY_INTERVAL_MS, () => {
      this.#round = this.#retryAll().then(() => {
        this.#timer = undefined;
        this.#schedule();
      });
    });
  }
}
