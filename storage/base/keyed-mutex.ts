// Runs tasks with the same key one at a time, in FIFO order.
export class KeyedMutex {
  /** The last queued task for each key. */
  readonly #tails = new Map<string, Promise<unknown>>();

  run<T>(key: string, task: () => Promise<T>): Promise<T> {
    const previous = this.#tails.get(key);
    const done = previous === undefined ? task() : previous.then(task);
    const settled = done.catch(() => undefined); // a failure does not block the next task
    this.#tails.set(key, settled);
    settled.then(() => {
      if (this.#tails.get(key) === settled) this.#tails.delete(key);
    });
    return done;
  }
}
