// Defers writes to the end of the event-loop iteration, so that appends from all connections share them. Bulk input starts
// them sooner, so that the disk writes one part while the main thread decodes the next.
import { timers } from '../base/timers.ts';
import { EARLY_FLUSH_BYTES, EARLY_SHARED_FLUSH_BYTES } from '../limits.ts';

export class FlushScheduler {
  #pending: Startable[] = [];
  /** Appended since the first pending target was scheduled. */
  #pendingBytes = 0;
  #isEndScheduled = false;
  #isEarlyStartScheduled = false;

  /** A target that is scheduled by another's `start`, as the journal writer is, starts last in the same pass. */
  schedule(target: Startable): void {
    this.#pending.push(target);
    if (this.#pending.length > 1 || this.#isEndScheduled) return;
    this.#isEndScheduled = true;
    timers.setImmediate(this.#onIterationEnd);
  }

  /** Never starts a write synchronously, so the appends of one callback stay together. */
  onAppended(bytes: number): void {
    if (this.#pending.length === 0 || this.#isEarlyStartScheduled) return;
    this.#pendingBytes += bytes;
    if (this.#pendingBytes < (this.#pending.length === 1 ? EARLY_FLUSH_BYTES : EARLY_SHARED_FLUSH_BYTES))
      return;
    this.#isEarlyStartScheduled = true;
    queueMicrotask(this.#startPending);
  }

  readonly #onIterationEnd = (): void => {
    this.#isEndScheduled = false;
    this.#startPending();
  };

  readonly #startPending = (): void => {
    try {
      for (const pending of this.#pending) pending.start();
    } finally {
      this.#pending = [];
      this.#isEarlyStartScheduled = false;
      this.#pendingBytes = 0;
    }
  };
}

interface Startable {
  start(): void;
}
