// Limits a sink's concurrent attempts, and spaces them after failures. Topics whose last attempt failed queue separately
// and leave one permit free, so that they do not delay the others.

import type { Hub, SinkOptions } from '../../../protocols/port/index.ts';
import { backOffMs } from '../../../storage/base/retry-timer.ts';
import { Semaphore } from '../../../storage/base/semaphore.ts';
import type { Cancellation } from './cancellation.ts';
import { PAUSE_MAX_MS, TargetOutage } from './writer.ts';

const RETRY_MIN_MS = 250;
/** While every attempt fails, retries pause this long, so their cost does not grow with the partitions. */
const OUTAGE_PAUSE_MS = 1000;

export class Attempts {
  readonly #hub: Pick<Hub, 'clock' | 'random'>;
  readonly #options: SinkOptions;
  readonly #stopping: Cancellation;
  /** Records are in memory only under a permit. */
  readonly #permits: Semaphore;
  readonly #retriesMax: number;
  readonly #retryPermits: Semaphore;
  /** Limits each failing topic's places in the queue of retries, so that topics take turns there. */
  readonly #failingTopics = new Map<string, Semaphore>();
  #consecutiveFailures = 0;
  #pausedUntilMs = 0;
  #retriesPausedUntilMs = 0;

  constructor(hub: Pick<Hub, 'clock' | 'random'>, options: SinkOptions, stopping: Cancellation) {
    this.#hub = hub;
    this.#options = options;
    this.#stopping = stopping;
    this.#permits = new Semaphore(options.concurrency);
    this.#retriesMax = Math.max(1, options.concurrency - 1);
    this.#retryPermits = new Semaphore(this.#retriesMax);
  }

  /** Runs the attempt in its turn, unless the sink stops first. */
  async run(attempt: () => Promise<void>, topic = ''): Promise<void> {
    // The topic can start or stop failing while the attempt is queued, which moves it to the other queue.
    for (let hasRun = false; !hasRun;) {
      const places = this.#failingTopics.get(topic);
      const runIf = async (isFailing: boolean, work: () => Promise<void>): Promise<boolean> => {
        if (this.#failingTopics.has(topic) !== isFailing) return false;
        await work();
        return true;
      };
      hasRun = await (places === undefined
        ? this.#permits.run(() => runIf(false, () => this.#attempt(attempt, topic)))
        : places.run(() => runIf(true, () => this.#retry(attempt, topic))));
    }
  }

  /** Forgets the failures of a deleted topic. */
  forget(topic: string): void {
    this.#failingTopics.delete(topic);
  }

  /** Starts no attempt for this long, because the target has asked for it. */
  pause(delayMs: number): void {
    const untilMs = this.#hub.clock.monotonic() + Math.min(delayMs, PAUSE_MAX_MS);
    this.#pausedUntilMs = Math.max(this.#pausedUntilMs, untilMs);
  }

  get isPaused(): boolean {
    return this.#pausedUntilMs > this.#hub.clock.monotonic();
  }

  /**
   * Exponential backoff, with jitter so that partitions and hubs do not retry together.
   * @param subscribe can end the wait early; see {@link Cancellation.wait}
   */
  backOff(failures: number, subscribe?: (wake: () => void) => () => void): Promise<void> {
    const delayMs = backOffMs({ minMs: RETRY_MIN_MS, maxMs: this.#options.retryDelayMaxMs }, failures - 1);
    return this.#stopping.wait(delayMs - this.#hub.random.below(Math.ceil(delayMs / 4)), subscribe);
  }

  #retry(attempt: () => Promise<void>, topic: string): Promise<void> {
    return this.#retryPermits.run(async () => {
      const pauseMs = this.#retriesPausedUntilMs - this.#hub.clock.monotonic();
      if (pauseMs > 0) await this.#stopping.wait(pauseMs);
      await this.#permits.run(() => this.#attempt(attempt, topic));
    });
  }

  async #attempt(attempt: () => Promise<void>, topic: string): Promise<void> {
    const { clock } = this.#hub;
    while (this.isPaused && !this.#stopping.isCancelled)
      await this.#stopping.wait(this.#pausedUntilMs - clock.monotonic());
    if (this.#stopping.isCancelled) return;
    try {
      await attempt();
      this.#consecutiveFailures = 0;
      this.#failingTopics.delete(topic);
    } catch (error) {
      const { concurrency, retryDelayMaxMs } = this.#options;
      if (!this.#failingTopics.has(topic)) this.#failingTopics.set(topic, new Semaphore(this.#retriesMax));
      if (++this.#consecutiveFailures > concurrency)
        this.#retriesPausedUntilMs = clock.monotonic() + Math.min(OUTAGE_PAUSE_MS, retryDelayMaxMs);
      if (error instanceof TargetOutage && error.retryAfterMs !== undefined) this.pause(error.retryAfterMs);
      throw error;
    }
  }
}
