// Notices that the target of an idle hub has gone. Such a hub uploads nothing, so no attempt would fail.
import { withDeadline } from '../../storage/base/timeout.ts';
import type { Clock, Timer } from '../../storage/index.ts';

/** With two reads, and the minute after which a node on standby asks, these add up to less than five minutes. */
const IDLE_MS = 120_000;
const DEADLINE_MS = 30_000;
const RETRY_MS = 30_000;

export class TargetWatch {
  /** Set after two failed reads in a row, until the next {@link watch} or {@link stop}. */
  error: string | undefined;
  readonly #clock: Clock;
  readonly #onError: () => void;
  #timer: Timer | undefined;

  constructor(clock: Clock, onError: () => void) {
    this.#clock = clock;
    this.#onError = onError;
  }

  /** Call whenever the target is known to have the newest point. @param read fails unless it still does */
  watch(read: () => Promise<unknown>): void {
    this.stop();
    this.#schedule(read, false);
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = this.error = undefined;
  }

  #schedule(read: () => Promise<unknown>, isRetry: boolean): void {
    const timer: Timer = this.#clock.setTimer(isRetry ? RETRY_MS : IDLE_MS, async () => {
      const error = await withDeadline(this.#clock, DEADLINE_MS, read()).then(
        (outcome) => (outcome === 'deadline' ? 'the target does not answer' : undefined),
        ({ message }: Error) => message,
      );
      if (this.#timer !== timer) return;
      if (error === undefined || !isRetry) return this.#schedule(read, error !== undefined);
      this.error = error;
      this.#onError();
    });
    this.#timer = timer;
  }
}
