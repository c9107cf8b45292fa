// Keep Alive (section 3.1.2.10): detects clients that have been idle for too long.
import { Heap, type HeapItem } from '../../storage/base/heap.ts';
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

/** Serves the checks of all connections with one timer. */
export class KeepAliveChecks {
  readonly clock: Clock;
  readonly #scheduled = new Heap<KeepAlive>((left, right) => left.checkAtMs < right.checkAtMs);
  #timer: Timer | undefined;
  #timerAtMs = Number.POSITIVE_INFINITY;

  constructor(clock: Clock) {
    this.clock = clock;
  }

  /** Calls `check` once, at `checkAtMs`. */
  schedule(keepAlive: KeepAlive): void {
    this.#scheduled.set(keepAlive);
    if (keepAlive.checkAtMs < this.#timerAtMs) this.#setTimer();
  }

  cancel(keepAlive: KeepAlive): void {
    this.#scheduled.delete(keepAlive);
    if (this.#scheduled.size === 0) this.#setTimer();
  }

  #setTimer(): void {
    const { first } = this.#scheduled;
    this.#timer?.cancel();
    this.#timerAtMs = first?.checkAtMs ?? Number.POSITIVE_INFINITY;
    this.#timer =
      first && this.clock.setTimer(this.#timerAtMs - this.clock.monotonic(), () => this.#checkDue());
  }

  #checkDue(): void {
    const nowMs = this.clock.monotonic();
    const scheduled = this.#scheduled;
    for (let due = scheduled.first; due !== undefined && due.checkAtMs <= nowMs; due = scheduled.first) {
      scheduled.delete(due);
      due.check();
    }
    this.#setTimer();
  }
}

/** Its times are rounded up to whole milliseconds, which V8 stores without boxing them. */
export class KeepAlive implements HeapItem {
  heapIndex = -1;
  checkAtMs = 0;
  readonly #checks: KeepAliveChecks;
  readonly #timeoutMs: number;
  /** Undefined once closed. */
  #host: KeepAliveHost | undefined;
  #lastActivityMs = 0;
  #partialBytes = 0;
  #download: DownloadWatch | undefined;

  /** @param timeoutMs 1.5 times the client's Keep Alive [MQTT-3.1.2-22] */
  constructor(checks: KeepAliveChecks, timeoutMs: number, host: KeepAliveHost) {
    this.#checks = checks;
    this.#timeoutMs = timeoutMs;
    this.#host = host;
    this.recordActivity();
    this.#checkAfterTimeout(this.#lastActivityMs);
  }

  recordPartialPacket(bytes: number): void {
    this.#partialBytes += bytes;
    if (this.#partialBytes >= PROGRESS_BYTES_MIN) this.recordActivity();
  }

  recordActivity(): void {
    this.#partialBytes = 0;
    this.#download = undefined;
    this.#lastActivityMs = Math.ceil(this.#checks.clock.monotonic());
  }

  close(): void {
    this.#host = undefined;
    this.#checks.cancel(this);
  }

  check(hasPolled = false): void {
    const host = this.#host;
    if (host === undefined) return;
    const nowMs = this.#checks.clock.monotonic();
    if (nowMs - this.#lastActivityMs < this.#timeoutMs) this.#checkAfterTimeout(this.#lastActivityMs);
    else if (!host.isReading() || (hasPolled && this.#isDownloading(host))) this.#checkAfterTimeout(nowMs);
    else if (hasPolled) host.onKeepAliveTimeout();
    // After a stall of the hub, timers fire before the packets that arrived in time are read.
    else void host.pollInput().then(() => this.check(true));
  }

  #checkAfterTimeout(startMs: number): void {
    this.checkAtMs = Math.ceil(startMs + this.#timeoutMs);
    this.#checks.schedule(this);
  }

  #isDownloading({ output }: KeepAliveHost): boolean {
    this.#download ??= new DownloadWatch();
    return output !== undefined && this.#download.isAdvancing(output, this.#checks.clock);
  }
}
