// Periodically flushes the non-urgent state changes of connected persistent sessions.

import { mayRun, nextSlice } from '../../../../storage/base/scheduler.ts';
import type { Clock, Timer } from '../../../port/index.ts';
import type { LogPosition } from '../../sessions/state-records/log-positions.ts';
import type { DurableSession } from './durable-session.ts';

/** Flush interval for cursors and QoS 1 acknowledgements. After a crash, unflushed ones cause redelivery. */
const FLUSH_INTERVAL_MS = 1000;
/**
 * A flush takes no more sessions once it has this many and has collected them for this long. Steady traffic then causes
 * several short pauses per interval instead of a long one.
 */
export const SLICE_SESSIONS = 16;
const COLLECTION_MS_MIN = 125;
/** Age at which a session's full set of cursors is rewritten, if any have moved. */
const REFRESH_AGE_MS = 60_000;
/** At most REFRESHES_MAX sessions are refreshed per interval. Those of a slice share one checkpoint. */
const REFRESH_INTERVAL_MS = 5000;
const REFRESHES_MAX = 200;
/** A refresh pauses after this many visits, or SLICE_SESSIONS writes. A message needs several turns, so one is too short. */
export const SLICE_VISITS = 1000;
const SLICE_PAUSE_MS = 10;

interface PendingFlush {
  readonly sessions: DurableSession[];
  readonly openedAtMs: number;
  readonly timer: Timer;
}

export class ConnectedSessions {
  readonly #clock: Clock;
  readonly #sessions = new Set<DurableSession>();
  /** Oldest first. */
  readonly #flushes: PendingFlush[] = [];
  #refreshTimer: Timer | undefined;
  #isClosed = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get size(): number {
    return this.#sessions.size;
  }

  add(session: DurableSession): void {
    this.#sessions.add(session);
    this.#refreshTimer ??= this.#clock.setTimer(REFRESH_INTERVAL_MS, () => this.#refresh());
  }

  delete(session: DurableSession): void {
    this.#sessions.delete(session);
    session.awaitsFlush = false;
  }

  markDirty(session: DurableSession): void {
    if (session.awaitsFlush) return;
    session.awaitsFlush = true;
    this.#openFlush().sessions.push(session);
  }

  #openFlush(): PendingFlush {
    const nowMs = this.#clock.monotonic();
    const last = this.#flushes.at(-1);
    if (last && (last.sessions.length < SLICE_SESSIONS || nowMs - last.openedAtMs < COLLECTION_MS_MIN))
      return last;
    const timer = this.#clock.setTimer(FLUSH_INTERVAL_MS, () => void this.#flushOldest());
    const flush = { sessions: [], openedAtMs: nowMs, timer };
    this.#flushes.push(flush);
    return flush;
  }

  /** Never rejects. */
  async #flushOldest(): Promise<void> {
    for (const session of this.#flushes.shift()!.sessions) {
      if (!session.awaitsFlush || this.#isClosed) continue;
      session.awaitsFlush = false;
      void session.flush();
      if (!mayRun('connections')) await nextSlice('connections');
    }
  }

  /** Writes the inbound QoS 2 state of the sessions that have changed it; see qos2-recovery.ts. */
  writeReceived(): Promise<(readonly LogPosition[] | undefined)[]> {
    const publishers = [...this.#sessions].filter((session) => session.hasReceivedQos2);
    return Promise.all(publishers.map((session) => session.writeReceived()));
  }

  close(): void {
    this.#isClosed = true;
    for (const { timer } of this.#flushes) timer.cancel();
    this.#refreshTimer?.cancel();
  }

  /** Keeps the stored cursors of mostly idle sessions up to date. */
  #refresh(slices = this.#refreshInSlices()): void {
    this.#refreshTimer = undefined;
    if (!slices.next().done)
      this.#refreshTimer = this.#clock.setTimer(SLICE_PAUSE_MS, () => this.#refresh(slices));
    else if (this.#sessions.size > 0)
      this.#refreshTimer = this.#clock.setTimer(REFRESH_INTERVAL_MS, () => this.#refresh());
  }

  *#refreshInSlices(): Generator<void> {
    let [visits, writes] = [0, 0];
    for (const session of this.#sessions) {
      if (session.refresh(REFRESH_AGE_MS)) {
        // Move it to the back of the round-robin order.
        this.#sessions.delete(session);
        this.#sessions.add(session);
        if (++writes === REFRESHES_MAX) return;
        if (writes % SLICE_SESSIONS === 0) yield;
      } else if (++visits % SLICE_VISITS === 0) yield;
    }
  }
}
