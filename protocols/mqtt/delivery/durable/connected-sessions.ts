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
  readonly sessions: Set<DurableSession>;
  readonly openedAtMs: number;
  readonly timer: Timer;
}

export class ConnectedSessions {
  readonly #clock: Clock;
  readonly #sessions = new Set<DurableSession>();
  readonly #dirtySessions = new Map<DurableSession, PendingFlush>();
  /** Oldest first. */
  readonly #flushes: PendingFlush[] = [];
  #refreshTimer: Timer | undefined;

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
    this.#markClean(session);
  }

  /** Returns whether the session was dirty. */
  #markClean(session: DurableSession): boolean {
    this.#dirtySessions.get(session)?.sessions.delete(session);
    return this.#dirtySessions.delete(session);
  }

  markDirty(session: DurableSession): void {
    if (this.#dirtySessions.has(session)) return;
    const flush = this.#openFlush();
    flush.sessions.add(session);
    this.#dirtySessions.set(session, flush);
  }

  #openFlush(): PendingFlush {
    const nowMs = this.#clock.monotonic();
    const last = this.#flushes.at(-1);
    if (last && (last.sessions.size < SLICE_SESSIONS || nowMs - last.openedAtMs < COLLECTION_MS_MIN))
      return last;
    const timer = this.#clock.setTimer(FLUSH_INTERVAL_MS, () => void this.#flushOldest());
    const flush = { sessions: new Set<DurableSession>(), openedAtMs: nowMs, timer };
    this.#flushes.push(flush);
    return flush;
  }

  /** Never rejects. */
  async #flushOldest(): Promise<void> {
    for (const session of this.#flushes.shift()!.sessions) {
      if (!this.#markClean(session)) continue;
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
    this.#dirtySessions.clear();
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
