// Samples event loop delay with a repeating timer, from startup so that the first scrape has data.
// perf_hooks.monitorEventLoopDelay is unsuitable: its samples include the timer interval, and each scrape resets them.
import type { Clock, Histogram, Timer } from '../../protocols/port/index.ts';

/**
 * Frequent enough for a 99th percentile at a 15 s scrape interval. Waking an idle virtual machine costs about 0.15 ms,
 * so a 20 ms interval accounted for most of an idle hub's CPU time.
 */
export const SAMPLE_MS = 100;

export class EventLoopDelay {
  /** The resolution is one millisecond. */
  readonly seconds: Histogram;
  readonly #clock: Clock;
  #timer: Timer | undefined;

  constructor(clock: Clock, seconds: Histogram) {
    this.#clock = clock;
    this.seconds = seconds;
    this.#scheduleSample();
  }

  close(): void {
    this.#timer?.cancel();
  }

  #scheduleSample(): void {
    const dueAtMs = this.#clock.monotonic() + SAMPLE_MS;
    this.#timer = this.#clock.setTimer(SAMPLE_MS, () => {
      this.seconds.observe(Math.max(0, this.#clock.monotonic() - dueAtMs) / 1000);
      this.#scheduleSample();
    });
  }
}
