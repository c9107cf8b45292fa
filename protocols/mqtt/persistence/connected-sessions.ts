// Periodically flushes the non-urgent state changes of connected persistent sessions.
import { nextTurn } from '../../../storage/base/event-loop.ts';
import type { Clock, Timer } from '../../port/index.ts';
import type { LogPosition } from '../state-records/log-positions.ts';
import type { DurableSession } from './durable-session.ts';

/** Flush interval for cursors and QoS 1 acknowledgements. After a crash, unflushed ones cause redelivery. */
const FLUSH_INTERVAL_MS = 1000;
/** A broadcast changes every session at once. */
export const FLUSHES_PER_TURN = 128;
/** Age at which a session's full set of cursors is rewritten, if any have moved. */
const REFRESH_AGE_MS = 60_000;
/** At most REFRESHES_MAX sessions are refreshed per interval. They share one checkpoint. */
const REFRESH_INTERVAL_MS = 5000;
const REFRESHES_MAX = 200;

export class ConnectedSessions {
  readonly #clock: Clock;
  readonly #sessions = new Set<DurableSession>();
  readonly #dirtySessions = new Set<DurableSession>();
  #flushTimer: Timer | undefined;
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
    this.#dirtySessions.delete(session);
  }

  markDirty(session: DurableSession): void {
    this.#dirtySessions.add(session);
    this.#flushTimer ??= this.#clock.setTimer(FLUSH_INTERVAL_MS, () => void this.#flushDirty());
  }

  /** Never rejects. */
  async #flushDirty(): Promise<void> {
    this.#flushTimer = undefined;
    let count = 0;
    for (const session of [...this.#dirtySessions]) {
      if (!this.#dirtySessions.delete(session)) continue;
      void session.flush();
      if (++count % FLUSHES_PER_TURN === 0) await nextTurn();
    }
  }

  /** Writes the inbound QoS 2 state of the sessions that have changed it; see qos2-recovery.ts. */
  writeReceived(): Promise<(readonly LogPosition[] | undefined)[]> {
    const publishers = [...this.#sessions].filter((session) => session.hasReceivedQos2);
    return Promise.all(publishers.map((session) => session.writeReceived()));
  }

  close(): void {
    this.#dirtySessions.clear();
    this.#flushTimer?.cancel();
    this.#refreshTimer?.cancel();
  }

  /** Keeps the stored cursors of mostly idle sessions up to date. */
  #refresh(): void {
    this.#refreshTimer = undefined;
    let count = 0;
    for (const session of this.#sessions) {
      if (count === REFRESHES_MAX) break;
      if (!session.refresh(REFRESH_AGE_MS)) continue;
      count++;
      // Move it to the back of the round-robin order.
      this.#sessions.delete(session);
      this.#sessions.add(session);
    }
    if (this.#sessions.size === 0) return;
    this.#refreshTimer = this.#clock.setTimer(REFRESH_INTERVAL_MS, () => this.#refresh());
  }
}
