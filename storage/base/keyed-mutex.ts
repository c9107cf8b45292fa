// Runs tasks with the same key one at a time, in FIFO order. A failure does not block the next task.
export class KeyedMutex {
  readonly #lastTasks = new Map<string, Promise<void>>();
  readonly #onIdle: ((key: string) => void) | undefined;

  /** @param onIdle called when a key's last task has finished */
  constructor(onIdle?: (key: string) => void) {
    this.#onIdle = onIdle;
  }

  /** The last task of each locked key. The promises never reject. */
  get pending(): ReadonlyMap<string, Promise<void>> {
    return this.#lastTasks;
  }

  isLocked(key: string): boolean {
    return this.#lastTasks.has(key);
  }

  /** Starts the task at once if the key is free. The key is locked only once the task has returned a promise. */
  run<Result>(key: string, task: () => Promise<Result>): Promise<Result>;
  run<Result>(key: string, task: () => Result | Promise<Result>): Result | Promise<Result>;
  run<Result>(key: string, task: () => Result | Promise<Result>): Result | Promise<Result> {
    const result = this.#lastTasks.get(key)?.then(task) ?? task();
    return result instanceof Promise ? this.#lockUntil(key, result) : result;
  }

  /** Locks the key first, and starts the task asynchronously. The task may therefore queue others behind itself. */
  enqueue<Result>(key: string, task: () => Promise<Result>): Promise<Result> {
    return this.#lockUntil(key, (this.#lastTasks.get(key) ?? Promise.resolve()).then(task));
  }

  #lockUntil<Result>(key: string, result: Promise<Result>): Promise<Result> {
    // The key stays locked for one more microtask, in which the caller acts on the result.
    const finished = result
      .catch(() => undefined)
      .then(() => {
        if (this.#lastTasks.get(key) !== finished) return;
        this.#lastTasks.delete(key);
        this.#onIdle?.(key);
      });
    this.#lastTasks.set(key, finished);
    return result;
  }
}
