// Holds back a listener's TLS handshakes while clients that have completed theirs wait for their sessions. On a slow
// machine, handshakes would otherwise take the time that those clients need, until they give up and start again.
//
// Only clients that have logged in and wait for the hub are counted, so silent, distant and refused ones delay nobody.
import { LruList, type LruNode } from '../../storage/base/lru-list.ts';
import { timers } from '../../storage/base/timers.ts';
import type { Clock } from '../port/index.ts';
import type { ClientSocket } from './socket-source.ts';
import { HANDSHAKES_PER_TURN, hasInputEnded } from './tls-handshaker.ts';

/** Handshakes pause while this many clients wait for their sessions. */
export const BACKLOG_MAX = 64;
/** A client that has waited this long may give up during its set-up, so the newest one goes first. */
export const STALE_MS = 3000;
/** A client that has waited this long goes first again, so that nobody starves. */
export const STARVED_MS = 35_000;

interface Waiter extends LruNode<Waiter> {
  readonly socket: ClientSocket;
  readonly sinceMs: number;
  readonly start: () => void;
}

export class HandshakeQueue {
  readonly #clock: Pick<Clock, 'monotonic'>;
  readonly #backlog = new Set<ClientSocket>();
  /** Bounded by the listener's connection limit. */
  readonly #waiters = new Map<ClientSocket, Waiter>();
  readonly #byAge = new LruList<Waiter>();
  #isScheduled = false;

  constructor(clock: Pick<Clock, 'monotonic'>) {
    this.#clock = clock;
  }

  /** Calls `start` now or in the socket's turn, unless its client has given up by then. */
  enter(socket: ClientSocket, start: () => void): void {
    if (this.#waiters.size === 0 && this.#backlog.size < BACKLOG_MAX) {
      start();
      return;
    }
    const waiter = { socket, start, sinceMs: this.#clock.monotonic(), older: undefined, newer: undefined };
    this.#waiters.set(socket, waiter);
    this.#byAge.add(waiter);
    this.#schedule();
  }

  /** Counts a client that waits for its session, until {@link remove}. */
  addToBacklog(socket: ClientSocket): void {
    this.#backlog.add(socket);
  }

  /** Call when the socket's session starts, and when it closes. */
  remove(socket: ClientSocket): void {
    const waiter = this.#waiters.get(socket);
    if (waiter !== undefined) this.#byAge.remove(waiter);
    this.#waiters.delete(socket);
    this.#backlog.delete(socket);
    this.#schedule();
  }

  #schedule(): void {
    if (this.#isScheduled || this.#waiters.size === 0) return;
    this.#isScheduled = true;
    timers.setImmediate(this.#takeTurn);
  }

  readonly #takeTurn = (): void => {
    this.#isScheduled = false;
    for (let count = 0; count < HANDSHAKES_PER_TURN; count++) {
      const waiter = this.#next();
      if (waiter === undefined) return;
      this.remove(waiter.socket);
      if (isAbandoned(waiter)) waiter.socket.destroy();
      else waiter.start();
    }
  };

  #next(): Waiter | undefined {
    const { oldest, newest } = this.#byAge;
    if (oldest === undefined || isAbandoned(oldest)) return oldest;
    if (this.#backlog.size >= BACKLOG_MAX) return undefined;
    const waitedMs = this.#clock.monotonic() - oldest.sinceMs;
    return waitedMs >= STALE_MS && waitedMs < STARVED_MS ? newest : oldest;
  }
}

function isAbandoned({ socket }: Waiter): boolean {
  return socket.destroyed || hasInputEnded(socket);
}
