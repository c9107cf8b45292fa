// Limits a sink's concurrent attempts, and spaces them after failures.
import { Semaphore } from '../../storage/base/semaphore.ts';
import type { Hub, SinkOptions } from '../port/index.ts';
import type { Cancellation } from './cancellation.ts';
import { TargetOutage } from './writer.ts';

const RETRY_DELAY_MIN_MS = 250;
const RETRY_AFTER_MAX_MS = 3_600_000;
/** While every attempt fails, the whole sink pauses this long, so its cost does not grow with its partitions. */
const OUTAGE_PAUSE_MS = 1000;

export class Attempts {
  readonly #hub: Pick<Hub, 'clock' | 'random'>;
  readonly #options: SinkOptions;
  readonly #stopping: Cancellation;
  /** Records are in memory only under a permit. */
  readonly #permits: Semaphore;
  #consecutiveFailures = 0;
  #pausedUntilMs = 0;

  constructor(hub: Pick<Hub, 'clock' | 'random'>, options: SinkOptions, stopping: Cancellation) {
    this.#hub = hub;
    this.#options = options;
    this.#stopping = stopping;
    this.#permits = new Semaphore(options.concurrency);
  }

  /** Runs the attempt in its turn, unless the sink stops first. */
  run(attempt: () => Promise<void>): Promise<void> {
    return this.#permits.run(async () => {
      while (this.isPaused && !this.#stopping.isCancelled)
        await this.#stopping.wait(this.#pausedUntilMs - this.#hub.clock.monotonic());
      if (this.#stopping.isCancelled) return;
      try {
        await attempt();
        this.#consecutiveFailures = 0;
      } catch (error) {
        this.#pauseAfter(error);
        throw error;
      }
    });
  }

  get isPaused(): boolean {
    return this.#pausedUntilMs > this.#hub.clock.monotonic();
  }

  /** Exponential backoff, with jitter so that partitions and hubs do not retry together. */
  backOff(failures: number): Promise<void> {
    const delayMs = Math.min(RETRY_DELAY_MIN_MS * 2 ** (failures - 1), this.#options.retryDelayMaxMs);
    return this.#stopping.wait(delayMs - this.#hub.random.below(Math.ceil(delayMs / 4)));
  }

  #pauseAfter(error: unknown): void {
    const { concurrency, retryDelayMaxMs } = this.#options;
    const requestedMs = error instanceof TargetOutage ? (error.retryAfterMs ?? 0) : 0;
    const outageMs =
      ++this.#consecutiveFailures > concurrency ? Math.min(OUTAGE_PAUSE_MS, retryDelayMaxMs) : 0;
    const pauseMs = Math.max(outageMs, Math.min(requestedMs, RETRY_AFTER_MAX_MS));
    this.#pausedUntilMs = Math.max(this.#pausedUntilMs, this.#hub.clock.monotonic() + pauseMs);
  }
}
