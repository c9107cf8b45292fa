// Defers writes to the end of the event-loop iteration, so that appends from all connections share them.

export class FlushScheduler {
  #waiting: Startable[] = [];

  schedule(target: Startable): void {
    this.#waiting.push(target);
    if (this.#waiting.length > 1) return;
    setImmediate(() => {
      const due = this.#waiting;
      this.#waiting = [];
      for (const flusher of due) flusher.start();
    });
  }
}

interface Startable {
  start(): void;
}
