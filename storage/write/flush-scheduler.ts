// Defers writes to the end of the event-loop iteration, so that appends from all connections share them.
import { timers } from '../base/timers.ts';

export class FlushScheduler {
  #pending: Startable[] = [];

  /** A target that is scheduled by another's `start`, as the journal writer is, starts last in the same pass. */
  schedule(target: Startable): void {
    this.#pending.push(target);
    if (this.#pending.length > 1) return;
    timers.setImmediate(() => {
      try {
        for (const pending of this.#pending) pending.start();
      } finally {
        this.#pending = [];
      }
    });
  }
}

interface Startable {
  start(): void;
}
