// Tells for how long the devices of a single node, or of one state partition, have been able to report.
import { ageMs } from '../../../../storage/base/wall-time.ts';
import type { AppendRejected, Clock } from '../../../port/index.ts';
import type { SilenceRecords } from '../../sessions/state-records/silence-record.ts';

export const CHECK_INTERVAL_MS = 15_000;
/** A longer outage restarts every count. */
const SHORT_OUTAGE_MS = 5 * 60_000;
/** After a shorter one, devices have this long to connect again. */
const RECONNECT_MS = 40_000;
/** A check that is less late than this has only been slow. */
const DELAY_MS_MAX = 60_000;

export class UptimeWatch {
  readonly #clock: Clock;
  readonly #records: SilenceRecords;
  #lastOutage: { readonly endMonotonicMs: number; readonly durationMs: number } | undefined;
  #isFirst = true;
  /** False while the hub has not stored that it is running. */
  #isCurrent = false;

  constructor(clock: Clock, records: SilenceRecords) {
    this.#clock = clock;
    this.#records = records;
  }

  /** Notes that devices can report now. A time without calls counts as an outage. */
  async noteRunning(): Promise<AppendRejected | undefined> {
    const { uptime, loadedAtMs } = this.#records;
    const nowMs = this.#clock.now();
    // Not corrected for jumps of the clock, because the hub cannot tell one from a suspended machine.
    const durationMs = nowMs - (uptime?.checkedAtMs ?? nowMs) - CHECK_INTERVAL_MS;
    if (uptime !== undefined && (this.#isFirst || durationMs > DELAY_MS_MAX))
      this.#lastOutage = { endMonotonicMs: this.#clock.monotonic(), durationMs };
    this.#isFirst = false;
    const sinceMs = durationMs > SHORT_OUTAGE_MS ? nowMs : (uptime?.sinceMs ?? loadedAtMs);
    const failure = await this.#records.writeUptime({ sinceMs, checkedAtMs: nowMs });
    this.#isCurrent = failure === undefined;
    return failure;
  }

  /** The function tells whether a device with this limit has had the time to report. */
  couldReport(): (limitMs: number) => boolean {
    const { uptime } = this.#records;
    // A process that was paused during the check has yet to notice its outage.
    const isLate = this.#clock.now() - (uptime?.checkedAtMs ?? 0) > DELAY_MS_MAX;
    if (uptime === undefined || !this.#isCurrent || isLate) return () => false;
    const runningMs = ageMs(this.#clock, uptime.sinceMs);
    const { endMonotonicMs = Number.NEGATIVE_INFINITY, durationMs = 0 } = this.#lastOutage ?? {};
    const resumedMs = this.#clock.monotonic() - endMonotonicMs;
    // Even a short outage can take up a whole limit.
    return (limitMs) =>
      runningMs >= limitMs &&
      resumedMs >= (durationMs >= limitMs ? limitMs : Math.min(limitMs, RECONNECT_MS));
  }
}
