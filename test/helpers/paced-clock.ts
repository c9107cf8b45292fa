// A virtual clock for code that also does real I/O. It advances in small steps, fires timers in order and stands still
// while the process is stalled, so a busy machine cannot make a lease expire or a heartbeat late.
import { setImmediate, setTimeout } from 'node:timers/promises';
import type { Clock, Timer } from '../../storage/index.ts';

const FAST_STEP_MS = 15;

interface PendingTimer {
  readonly dueMs: number;
  callback(): void;
}

export class PacedClock implements Clock {
  readonly #timers = new Set<PendingTimer>();
  readonly #startedAtMs = Date.now();
  #elapsedMs = 0;
  #isStopped = false;
  #stepMs: number;

  /** @param stepMs the virtual time per real millisecond */
  constructor(stepMs = 5) {
    this.#stepMs = stepMs;
    void this.#run();
  }

  now(): number {
    return this.#startedAtMs + this.#elapsedMs;
  }

  monotonic(): number {
    return this.#elapsedMs;
  }

  setTimer(delayMs: number, callback: () => void): Timer {
    const timer = { dueMs: this.#elapsedMs + Math.max(0, Math.ceil(delayMs)), callback };
    this.#timers.add(timer);
    return { cancel: () => this.#timers.delete(timer) };
  }

  /** Runs faster until the promise settles. For work that only waits for a timeout. */
  async fastForward<Result>(waiting: Promise<Result>): Promise<Result> {
    const stepMs = this.#stepMs;
    this.#stepMs = FAST_STEP_MS;
    return waiting.finally(() => {
      this.#stepMs = stepMs;
    });
  }

  stop(): void {
    this.#isStopped = true;
  }

  async #run(): Promise<void> {
    while (!this.#isStopped) {
      await setTimeout(1);
      const endMs = this.#elapsedMs + this.#stepMs;
      for (let timer = this.#earliest(); timer && timer.dueMs <= endMs; timer = this.#earliest()) {
        this.#timers.delete(timer);
        this.#elapsedMs = timer.dueMs;
        timer.callback();
        await setImmediate();
      }
      this.#elapsedMs = endMs;
    }
  }

  #earliest(): PendingTimer | undefined {
    let earliest: PendingTimer | undefined;
    for (const timer of this.#timers) if (!earliest || timer.dueMs < earliest.dueMs) earliest = timer;
    return earliest;
  }
}
