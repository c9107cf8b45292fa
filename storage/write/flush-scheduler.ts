// Defers writes to the end of the event-loop iteration, so that appends from all connections share them.

export class FlushScheduler {
  #pendingFlushers: Startable[] = [];

  schedule(target: Startable): void {
    this.#pendingFlushers.push(target);
    if (this.#pendingFlushers.length > 1) return;
    setImmediate(() => {
      const flushers = this.#pendingFlushers;
      this.#pendingFlushers = [];
      for (const flusher of flushers) flusher.start();
    });
  }
}

interface Startable {
  start(): void;
}
