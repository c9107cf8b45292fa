// Delays flushes briefly while many devices each send a message now and then. A fast disk would flush nearly every message
// alone, which costs CPU time and wears flash memory. A client that sends in quick succession may be waiting for each
// acknowledgement, so it is never delayed.
import type { Clock } from '../base/environment.ts';
import { timers } from '../base/timers.ts';

/** A client counts as sporadic after a pause of this many lingers, so that lingering costs it at most 4% of its rate. */
export const PAUSE_LINGERS_MIN = 25;
/** The rate is measured over this many sporadic records. */
export const SAMPLE_RECORDS = 64;
/** Records that arrive closer together share their flushes anyway. */
const INTERVAL_MS_MIN = 0.1;

interface Lingering {
  endLinger(): void;
}

export class FlushLinger {
  readonly #clock: Pick<Clock, 'monotonic'>;
  readonly #lingerMs: number;
  #sampleStartMs = Number.NEGATIVE_INFINITY;
  #sampleRecords = 0;
  /** Whether the last sample had at least one record per linger. */
  #isWorthwhile = false;
  #waiting: Lingering[] = [];

  /** @param lingerMs 0 disables lingering */
  constructor(clock: Pick<Clock, 'monotonic'>, lingerMs: number) {
    this.#clock = clock;
    this.#lingerMs = lingerMs;
  }

  /** Counts a record, and returns whether its flush may wait. @param pauseMs the time since its client's previous input */
  admits(pauseMs: number): boolean {
    if (pauseMs < PAUSE_LINGERS_MIN * this.#lingerMs || this.#lingerMs === 0) return false;
    if (++this.#sampleRecords === SAMPLE_RECORDS) {
      const nowMs = this.#clock.monotonic();
      const intervalMs = (nowMs - this.#sampleStartMs) / SAMPLE_RECORDS;
      this.#isWorthwhile = intervalMs >= INTERVAL_MS_MIN && intervalMs <= this.#lingerMs;
      this.#sampleStartMs = nowMs;
      this.#sampleRecords = 0;
    }
    return this.#isWorthwhile;
  }

  /** Ends the target's linger in time. All logs share one timer, so that they can also share a journal block. */
  wait(target: Lingering): void {
    if (this.#waiting.push(target) === 1) timers.setTimeout(this.#end, this.#lingerMs);
  }

  readonly #end = (): void => {
    // After a burst, the sample could take hours to complete.
    if (this.#clock.monotonic() - this.#sampleStartMs > SAMPLE_RECORDS * this.#lingerMs)
      this.#isWorthwhile = false;
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const target of waiting) target.endLinger();
  };
}
