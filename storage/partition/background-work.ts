// Tracks metadata and index writes that only close() waits for. Failures are just logged, since the data can be
// rebuilt.
import type { Logger } from '../base/environment.ts';
import { errorCodeOf } from '../errors.ts';

export class BackgroundWork {
  readonly #name: string;
  readonly #log: Logger;
  /** The tasks in progress. Undefined while there are none. */
  #tasks: Set<Promise<void>> | undefined;

  constructor(name: string, log: Logger) {
    this.#name = name;
    this.#log = log;
  }

  add(operation: string, work: Promise<void>): void {
    const task = work
      .catch((error: unknown) => {
        if (errorCodeOf(error) !== 'closed')
          this.#log.warn('log.background-failed', { log: this.#name, doing: operation, error });
      })
      .finally(() => {
        this.#tasks?.delete(task);
        if (this.#tasks?.size === 0) this.#tasks = undefined;
      });
    this.#tasks ??= new Set();
    this.#tasks.add(task);
  }

  async settled(): Promise<void> {
    while (this.#tasks !== undefined) await Promise.all(this.#tasks);
  }
}
