// Tracks metadata and index writes that only close() waits for. Failures are just logged, since the data can be
// rebuilt.
import type { Logger } from '../base/environment.ts';

export class BackgroundWork {
  readonly #name: string;
  readonly #log: Logger;
  /** Allocated only while work is in flight. */
  #running: Set<Promise<void>> | undefined;

  constructor(name: string, log: Logger) {
    this.#name = name;
    this.#log = log;
  }

  add(operation: string, work: Promise<void>): void {
    const tracked = work
      .catch((error: unknown) =>
        this.#log.warn('log.background-failed', { log: this.#name, doing: operation, error }),
      )
      .finally(() => {
        this.#running?.delete(tracked);
        if (this.#running?.size === 0) this.#running = undefined;
      });
    this.#running ??= new Set();
    this.#running.add(tracked);
  }

  async settled(): Promise<void> {
    while (this.#running !== undefined) await Promise.all(this.#running);
  }
}
