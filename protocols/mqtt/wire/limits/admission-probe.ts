// Applies a cluster's backpressure to queued logins. A device's SUBSCRIBE and retained messages take many more round trips
// between the nodes than its CONNECT. On saturated nodes, new logins would delay those until they time out, and the device
// would start again. So a probe takes the part of that path that all scopes share, and admission pauses while it is overdue.
import { withDeadline } from '../../../../storage/base/timeout.ts';
import type { Clock } from '../../../port/index.ts';

/** Admission continues for this long after a probe starts. Shorter periods make small batches, which cost more per login. */
export const PROBE_INTERVAL_MS = 3000;
/** The probe may be waiting for an unavailable partition that the queued clients do not need. */
export const PAUSE_MAX_MS = 5000;

export class AdmissionProbe {
  readonly #clock: Clock;
  readonly #probe: () => Promise<unknown>;
  #startedAtMs = Number.NEGATIVE_INFINITY;
  #pending: Promise<void> | undefined;

  /** @param probe must not reject */
  constructor(clock: Clock, probe: () => Promise<unknown>) {
    this.#clock = clock;
    this.#probe = probe;
  }

  /** Returns undefined if clients may be admitted now, or else a promise for the end of the pause. */
  check(): Promise<void> | undefined {
    const nowMs = this.#clock.monotonic();
    if (nowMs - this.#startedAtMs < PROBE_INTERVAL_MS) return undefined;
    if (this.#pending !== undefined) return this.#pending;
    this.#startedAtMs = nowMs;
    this.#pending = withDeadline(this.#clock, PROBE_INTERVAL_MS + PAUSE_MAX_MS, this.#probe()).then(() => {
      this.#pending = undefined;
    });
    return undefined;
  }
}
