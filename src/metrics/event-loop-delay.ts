// Samples event loop delay with a repeating timer, from startup so that the first scrape has data.
// perf_hooks.monitorEventLoopDelay is unsuitable: its samples include the timer interval, and each scrape resets them.
import type { Clock, Histogram, Timer } from '../../protocols/port/index.ts';

/**
 * The sampling interval. It gives enough samples for a 99th percentile at a 15 s scrape interval. Each wakeup costs
 * about 0.15 ms on a virtual machine, so sampling every 20 ms would dominate an idle hub's CPU time.
 */
export const SAMPLE_MS = 100;
/** The interval until the first scrape, because many small hubs are never scraped. */
export const UNSCRAPED_SAMPLE_MS = 1000;

export class EventLoopDelay {
  /** The observed delays in seconds, with a resolution of one millisecond. */
  readonly seconds: Histogram;
  readonly #clock: Clock;
  #timer: Timer | undefined;
  #intervalMs = UNSCRAPED_SAMPLE_MS;

  constructor(clock: Clock, seconds: Histogram) {
    this.#clock = clock;
    this.seconds = seconds;
    this.#scheduleSample();
  }

  /** Selects the short interval, from the next sample on. */
  onScrape(): void {
    this.#intervalMs = SAMPLE_MS;
  }

  close(): void {
    this.#timer?.cancel();
  }

  #scheduleSample(): void {
    const dueAtMs = this.#clock.monotonic() + this.#intervalMs;
    this.#timer = this.#clock.setTimer(this.#intervalMs, () => {
      this.seconds.observe(Math.max(0, this.#clock.monotonic() - dueAtMs) / 1000);
      this.#scheduleSample();
    });
  }
}
