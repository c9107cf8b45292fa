// Keep Alive (section 3.1.2.10): detects clients that have been idle for too long.
import type { Clock, Timer } from '../port/index.ts';
import { DownloadWatch, type WatchedOutput } from './wire/output/download-watch.ts';

export interface KeepAliveHost {
  /** The timeout does not fire while the client is receiving a large message. */
  readonly output?: WatchedOutput;
  /** The timeout does not fire while the broker has paused reading. */
  isReading(): boolean;
  /** Resolves when the input that has reached the host has been read. */
  pollInput(): Promise<void>;
  onKeepAliveTimeout(): void;
}

/** Bytes of an incomplete packet that count as activity: a large packet on a slow link qualifies, a trickle does not. */
const PROGRESS_BYTES_MIN = 1024;

export class KeepAlive {
  readonly #clock: Clock;
  readonly #timeoutMs: number;
  readonly #host: KeepAliveHost;
  #lastActivityMs = 0;
  #partialBytes = 0;
  #download: DownloadWatch | undefined;
  #timer: Timer;
  #isClosed = false;

  /** @param timeoutMs 1.5 times the client's Keep Alive [MQTT-3.1.2-22] */
  constructor(clock: Clock, timeoutMs: number, host: KeepAliveHost) {
    this.#clock = clock;
    this.#timeoutMs = timeoutMs;
    this.#host = host;
    this.#lastActivityMs = clock.monotonic();
    this.#timer = this.#scheduleCheck(timeoutMs);
  }

  recordPartialPacket(bytes: number): void {
    this.#partialBytes += bytes;
    if (this.#partialBytes >= PROGRESS_BYTES_MIN) this.recordActivity();
  }

  recordActivity(): void {
    this.#partialBytes = 0;
    this.#download = undefined;
    this.#lastActivityMs = this.#clock.monotonic();
  }

  close(): void {
    this.#isClosed = true;
    this.#timer.cancel();
  }

  #scheduleCheck(delayMs: number): Timer {
    return this.#clock.setTimer(delayMs, () => this.#check());
  }

  #isDownloading(): boolean {
    const { output } = this.#host;
    this.#download ??= new DownloadWatch();
    return output !== undefined && this.#download.isAdvancing(output, this.#clock);
  }

  #check(hasPolled = false): void {
    if (this.#isClosed) return;
    const idleMs = this.#clock.monotonic() - this.#lastActivityMs;
    if (idleMs < this.#timeoutMs) this.#timer = this.#scheduleCheck(this.#timeoutMs - idleMs);
    else if (!this.#host.isReading() || (hasPolled && this.#isDownloading()))
      this.#timer = this.#scheduleCheck(this.#timeoutMs);
    else if (hasPolled) this.#host.onKeepAliveTimeout();
    // After a stall of the hub, timers fire before the packets that arrived in time are read.
    else void this.#host.pollInput().then(() => this.#check(true));
  }
}
