// Delays flushes briefly while many devices each send a message now and then. A fast disk would flush nearly every message
// alone, which costs CPU time and wears flash memory. A client that sends in quick succession may be waiting for each
// acknowledgement, so it is never delayed.
import type { Clock, Timer } from '../base/environment.ts';
import { timers } from '../base/timers.ts';

/** A client counts as sporadic after a pause of this many lingers, so that a short linger costs it at most 5% of its rate. */
export const PAUSE_LINGERS_MIN = 20;
/** With any linger, this pause is enough. It is twice the longest linger, so a client that only waited for one is busy. */
const SUFFICIENT_PAUSE_MS = 500;
/** The rate is measured over this many sporadic records. */
export const SAMPLE_RECORDS = 64;
/** Records that arrive closer together share their flushes anyway. */
const INTERVAL_MS_MIN = 0.1;

interface Lingering {
  /** May be called during an append, so it must not start a write synchronously. */
  onLingerEnded(): void;
}

/** A test's clock must not be able to stop a flush. */
const REAL_TIMERS: Pick<Clock, 'setTimer'> = {
  setTimer(delayMs, callback) {
    const handle = timers.setTimeout(callback, delayMs);
    return { cancel: () => timers.clearTimeout(handle) };
  },
};

export class FlushLinger {
  readonly #clock: Pick<Clock, 'monotonic'>;
  readonly #lingerMs: number;
  readonly #timerSource: Pick<Clock, 'setTimer'>;
  #sampleStartMs = Number.NEGATIVE_INFINITY;
  #sampleRecords = 0;
  /** Whether the last sample had at least one record per linger. */
  #isWorthwhile = false;
  #targets = new Set<Lingering>();
  #timer: Timer | undefined;

  /** @param lingerMs 0 disables lingering */
  constructor(clock: Pick<Clock, 'monotonic'>, lingerMs: number, timerSource = REAL_TIMERS) {
    this.#timerSource = timerSource;
    this.#clock = clock;
    this.#lingerMs = lingerMs;
  }

  /**
   * Returns whether a record's flush may wait. If not, the wait ends in every log.
   * @param pauseMs the time since its client's previous input
   */
  admits(pauseMs: number, recordCount = 1): boolean {
    const isSporadic = this.isSporadic(pauseMs);
    if (isSporadic) this.#countRecords(recordCount);
    if (isSporadic && this.#isWorthwhile) return true;
    this.end();
    return false;
  }

  /** Whether a client that has paused for this long can afford to wait. */
  isSporadic(pauseMs: number): boolean {
    return this.#lingerMs > 0 && pauseMs >= Math.min(PAUSE_LINGERS_MIN * this.#lingerMs, SUFFICIENT_PAUSE_MS);
  }

  #countRecords(count: number): void {
    this.#sampleRecords += count;
    if (this.#sampleRecords >= SAMPLE_RECORDS) {
      const nowMs = this.#clock.monotonic();
      const intervalMs = (nowMs - this.#sampleStartMs) / this.#sampleRecords;
      this.#isWorthwhile = intervalMs >= INTERVAL_MS_MIN && intervalMs <= this.#lingerMs;
      this.#sampleStartMs = nowMs;
      this.#sampleRecords = 0;
    }
  }

  /** Calls the target when the linger ends. */
  add(target: Lingering): void {
    this.#targets.add(target);
  }

  /** Called when a target could write. All logs share one timer, so that they can also share a journal block. */
  wait(): void {
    this.#timer ??= this.#timerSource.setTimer(this.#lingerMs, this.#onTimer);
  }

  /** Called when a flush ends while a target waits behind it. A slow flush has already collected a linger's records. */
  onFlushed(durationMs: number): void {
    if (durationMs >= this.#lingerMs) this.end();
  }

  readonly #onTimer = (): void => {
    // After a burst, the sample could take hours to complete.
    if (this.#clock.monotonic() - this.#sampleStartMs > SAMPLE_RECORDS * this.#lingerMs)
      this.#isWorthwhile = false;
    this.end();
  };

  /**
   * Ends the wait in every log. No log may stop waiting alone, because MQTT orders records across logs: a record must
   * neither reach the disk a linger before the earlier ones nor wait that long for them to be delivered.
   */
  end(): void {
    if (this.#targets.size === 0) return;
    this.#timer?.cancel();
    this.#timer = undefined;
    for (const target of this.#targets) target.onLingerEnded();
    // `clear` would allocate its new table in V8's old generation.
    this.#targets = new Set();
  }
}
