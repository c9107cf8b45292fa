// Serialises asynchronous operations per client ID.

export class OperationQueues {
  readonly #lastOperations = new Map<string, Promise<void>>();
  readonly #onIdle: (clientId: string) => void;

  /** @param onIdle called when a client ID's last operation has finished */
  constructor(onIdle: (clientId: string) => void) {
    this.#onIdle = onIdle;
  }

  /** The last queued operation per client ID. The promises never reject. */
  get pending(): ReadonlyMap<string, Promise<void>> {
    return this.#lastOperations;
  }

  run<Result>(clientId: string, operation: () => Promise<Result>): Promise<Result> {
    const previousOperation = this.#lastOperations.get(clientId) ?? Promise.resolve();
    const result = previousOperation.then(operation);
    // A failure reaches the caller through `result` and must not affect the next operation.
    const cleanup = result
      .catch(() => undefined)
      .then(() => {
        if (this.#lastOperations.get(clientId) !== cleanup) return;
        this.#lastOperations.delete(clientId);
        this.#onIdle(clientId);
      });
    this.#lastOperations.set(clientId, cleanup);
    return result;
  }
}
