// Keep Alive (section 3.1.2.10): detects clients that have been idle for too long.
import type { Clock, Timer } from '../port/index.ts';

interface KeepAliveOptions {
  readonly clock: Clock;
  /** The idle timeout: 1.5 times the client's Keep Alive [MQTT-3.1.2-22]. */
  readonly keepAliveMs: number;
  /** The timeout does not fire while the broker has paused reading. */
  isReading(): boolean;
  onTimeout(): void;
}

/** Bytes of an incomplete packet that count as activity: a large packet on a slow link qualifies, a trickle does not. */
const PROGRESS_BYTES_MIN = 1024;

export class KeepAlive {
  readonly #options: KeepAliveOptions;
  #lastActivityMs: number;
  #partialBytes = 0;
  #timer: Timer;

  constructor(options: KeepAliveOptions) {
    this.#options = options;
    this.#lastActivityMs = options.clock.monotonic();
    this.#timer = this.#scheduleCheck(options.keepAliveMs);
  }

  recordPartialPacket(bytes: number): void {
    this.#partialBytes += bytes;
    if (this.#partialBytes >= PROGRESS_BYTES_MIN) this.recordActivity();
  }

  recordActivity(): void {
    this.#partialBytes = 0;
    this.#lastActivityMs = this.#options.clock.monotonic();
  }

  close(): void {
    this.#timer.cancel();
  }

  #scheduleCheck(delayMs: number): Timer {
    return this.#options.clock.setTimer(delayMs, () => this.#check());
  }

  #check(): void {
    const { clock, keepAliveMs } = this.#options;
    const idleMs = clock.monotonic() - this.#lastActivityMs;
    if (idleMs < keepAliveMs) this.#timer = this.#scheduleCheck(keepAliveMs - idleMs);
    else if (!this.#options.isReading()) this.#timer = this.#scheduleCheck(keepAliveMs);
    else this.#options.onTimeout();
  }
}
