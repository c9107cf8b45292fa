// One FIFO semaphore per key. An idle key uses no memory; the caller bounds the number of waiters.

export class KeyedSemaphore {
  readonly #permits: number;
  readonly #keys = new Map<string, { held: number; readonly waiting: Set<() => void> }>();

  constructor(permits: number) {
    this.#permits = permits;
  }

  /** Resolves to false, without a permit, if the signal aborts first. */
  async acquire(key: string, signal?: AbortSignal): Promise<boolean> {
    if (signal?.aborted) return false;
    const state = this.#keys.get(key) ?? { held: 0, waiting: new Set() };
    this.#keys.set(key, state);
    if (state.held < this.#permits) {
      state.held++;
      return true;
    }
    return new Promise((resolve) => {
      const settle = (isGranted: boolean): void => {
        state.waiting.delete(grant);
        signal?.removeEventListener('abort', abort);
        resolve(isGranted);
      };
      const grant = (): void => settle(true);
      const abort = (): void => settle(false);
      state.waiting.add(grant);
      signal?.addEventListener('abort', abort);
    });
  }

  release(key: string): void {
    const state = this.#keys.get(key)!; // exists while a permit is held
    const [grant] = state.waiting;
    if (grant !== undefined) grant();
    else if (--state.held === 0) this.#keys.delete(key);
  }
}
