// A virtual clock for code that also does real I/O. It advances in small steps, fires timers in order and stands still
// while the process is stalled, so a busy machine cannot make a lease expire or a heartbeat late.
import { setImmediate, setTimeout } from 'node:timers/promises';
import type { Clock, Timer } from '../../storage/index.ts';

const STEP_MS = 5;

interface PendingTimer {
  readonly dueMs: number;
  callback(): void;
}

export class PacedClock implements Clock {
  readonly #timers = new Set<PendingTimer>();
  readonly #startedAtMs = Date.now();
  #elapsedMs = 0;
  #isStopped = false;

  constructor() {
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

  stop(): void {
    this.#isStopped = true;
  }

  async #run(): Promise<void> {
    while (!this.#isStopped) {
      await setTimeout(1);
      const endMs = this.#elapsedMs + STEP_MS;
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
