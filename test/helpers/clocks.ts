// Clocks for tests: one virtual clock, which the test or one of two drivers advances, and a real clock that can skip.
import { setImmediate as nextImmediate, setTimeout as sleep } from 'node:timers/promises';
import { SYSTEM_CLOCK } from '../../src/hub/clock.ts';
import { delay } from '../../storage/base/timeout.ts';
import type { Clock, Timer } from '../../storage/index.ts';

const FAST_STEP_MS = 15;

interface PendingTimer {
  readonly dueMs: number;
  callback(): void;
}

/** A manually advanced clock. */
export class TestClock implements Clock {
  /** Offset of the wall clock from the monotonic clock. */
  skewMs = 0;
  /** The monotonic time at which the machine booted. */
  bootedAtMs = Number.NEGATIVE_INFINITY;
  readonly uptimeMs = (): number => this.monotonic() - this.bootedAtMs;
  readonly #timers = new Set<PendingTimer>();
  #nowMs: number;

  constructor(startMs = 1_764_000_000_000) {
    this.#nowMs = startMs;
  }

  now(): number {
    return this.#nowMs + this.skewMs;
  }

  monotonic(): number {
    return this.#nowMs;
  }

  setTimer(delayMs: number, callback: () => void): Timer {
    const timer = { dueMs: this.#nowMs + delayMs, callback };
    this.#timers.add(timer);
    return { cancel: () => void this.#timers.delete(timer) };
  }

  get timerCount(): number {
    return this.#timers.size;
  }

  /** Fires each timer at its due time, including those that are set on the way. */
  advance(byMs: number): void {
    const endMs = this.#nowMs + byMs;
    while (this.fireNext(endMs));
    this.#nowMs = endMs;
  }

  /** Moves the time at once, as a stall does, and then fires the overdue timers in the order in which they were set. */
  jump(byMs: number): void {
    this.#nowMs += byMs;
    const overdue = [...this.#timers].filter(({ dueMs }) => dueMs <= this.#nowMs);
    for (const timer of overdue) if (this.#timers.delete(timer)) timer.callback();
  }

  /** Moves to the earliest timer that is due by `endMs` and fires it. Returns false if there is none. */
  protected fireNext(endMs: number): boolean {
    let next: PendingTimer | undefined;
    for (const timer of this.#timers) if (next === undefined || timer.dueMs < next.dueMs) next = timer;
    if (next === undefined || next.dueMs > endMs) return false;
    this.#timers.delete(next);
    this.#nowMs = next.dueMs;
    next.callback();
    return true;
  }
}

/** Moves to its next timer whenever all promises have settled. For code that does no real I/O. */
export class FastForwardClock extends TestClock {
  #isScheduled = false;

  constructor() {
    super(0);
  }

  override setTimer(delayMs: number, callback: () => void): Timer {
    if (!this.#isScheduled) setImmediate(() => this.#step());
    this.#isScheduled = true;
    return super.setTimer(delayMs, callback);
  }

  elapse(delayMs: number): Promise<void> {
    return delay(this, delayMs);
  }

  #step(): void {
    this.#isScheduled = this.timerCount > 0;
    if (!this.#isScheduled) return;
    setImmediate(() => this.#step());
    this.fireNext(Number.POSITIVE_INFINITY);
  }
}

/**
 * For code that also does real I/O. It advances in small steps, fires timers in order and stands still while the
 * process is stalled, so a busy machine cannot make a lease expire or a heartbeat late.
 */
export class PacedClock extends TestClock {
  /** This clock runs fast, which must not make a slow flush look like a hung disk. */
  readonly realTime = SYSTEM_CLOCK;
  #isStopped = false;
  #stepMs: number;

  /** @param stepMs the virtual time per real millisecond */
  constructor(stepMs = 5) {
    super(0);
    this.skewMs = Date.now();
    this.#stepMs = stepMs;
    void this.#run();
  }

  override setTimer(delayMs: number, callback: () => void): Timer {
    return super.setTimer(Math.max(0, Math.ceil(delayMs)), callback);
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
      await sleep(1);
      const endMs = this.monotonic() + this.#stepMs;
      while (this.fireNext(endMs)) await nextImmediate();
      this.advance(endMs - this.monotonic());
    }
  }
}

/** A real clock that can skip forward, firing the timers that become due. */
export class SkippingClock implements Clock {
  /** A skip during a flush must not look like a hung disk. */
  readonly realTime = SYSTEM_CLOCK;
  /** The error of the wall clock. */
  skewMs = 0;
  /** The monotonic time at which the machine booted. */
  bootedAtMs = Number.NEGATIVE_INFINITY;
  readonly uptimeMs = (): number => this.monotonic() - this.bootedAtMs;
  #skippedMs = 0;
  readonly #timers = new Set<{ readonly dueMs: number; fire(): void }>();

  now(): number {
    return SYSTEM_CLOCK.now() + this.#skippedMs + this.skewMs;
  }

  monotonic(): number {
    return SYSTEM_CLOCK.monotonic() + this.#skippedMs;
  }

  setTimer(delayMs: number, callback: () => void): Timer {
    const timer = {
      dueMs: this.monotonic() + delayMs,
      fire: () => {
        cancel();
        callback();
      },
    };
    const real = SYSTEM_CLOCK.setTimer(delayMs, () => timer.fire());
    const cancel = (): void => {
      real.cancel();
      this.#timers.delete(timer);
    };
    this.#timers.add(timer);
    return { cancel };
  }

  skip(durationMs: number): void {
    this.#skippedMs += durationMs;
    for (const timer of [...this.#timers]) if (timer.dueMs <= this.monotonic()) timer.fire();
  }
}
