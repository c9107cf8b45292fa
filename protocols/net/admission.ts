// The connect rate limit. Connections over the rate are queued, so a reconnect storm after an outage is admitted
// gradually. They are rejected only when the queue is full.

import type { Clock, Timer } from '../port/index.ts';
import type { ClientSocket } from './socket-source.ts';
import { TokenBucket } from './token-bucket.ts';

/** The queue holds this many seconds' worth of connections. */
const WAIT_SECONDS_MAX = 5;

interface QueuedSocket {
  readonly socket: ClientSocket;
  readonly admit: () => void;
}

export class ConnectRateLimiter {
  readonly #clock: Clock;
  #bucket: TokenBucket | undefined;
  #queueMax = 0;
  #queue: QueuedSocket[] = [];
  #timer: Timer | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** @param rateMax connections per second; 0 removes the limit and admits the whole queue */
  setRate(rateMax: number): void {
    this.#bucket = rateMax > 0 ? new TokenBucket(rateMax, this.#clock.monotonic()) : undefined;
    this.#queueMax = Math.ceil(rateMax * WAIT_SECONDS_MAX);
    this.#timer?.cancel();
    this.#admitQueued();
  }

  /** Calls `admit` now or when the rate allows. Returns false, without calling it, if the queue is full. */
  enter(socket: ClientSocket, admit: () => void): boolean {
    const { length } = this.#queue;
    if (length === 0 && (this.#bucket === undefined || this.#bucket.take(this.#clock.monotonic()) === 0)) {
      admit();
      return true;
    }
    if (length >= this.#queueMax) return false;
    this.#queue.push({ socket, admit });
    if (length === 0) this.#admitQueued();
    return true;
  }

  close(): void {
    this.#timer?.cancel();
    this.#queue = [];
  }

  #admitQueued(): void {
    let count = 0;
    let waitMs = 0;
    for (const { socket, admit } of this.#queue) {
      // A socket that closed while queued uses no token.
      if (!socket.destroyed) {
        waitMs = this.#bucket?.take(this.#clock.monotonic()) ?? 0;
        if (waitMs > 0) break;
        admit();
      }
      count++;
    }
    this.#queue.splice(0, count);
    if (this.#queue.length > 0) this.#timer = this.#clock.setTimer(waitMs, () => this.#admitQueued());
  }
}
