// Tracks open consumers and subscriptions, and gives both the same cancellation behaviour.

/** `close` must be idempotent and must settle a pending read. */
type Source<T> = AsyncIterable<T> & { close(): void };

const DONE = { done: true, value: undefined } as const;

export class Readers {
  readonly #closers = new Set<() => void>();
  #isClosed = false;

  /**
   * Returns an iterator that ends without an error on abort, `return()` or {@link close}. A bare async generator
   * would queue `return()` behind a pending `next()`, and would not clean up if it had never been started.
   */
  open<T>(source: Source<T>, signal: AbortSignal | undefined): AsyncIterableIterator<T> {
    const iterator = source[Symbol.asyncIterator]();
    const isOpen = () => this.#closers.has(close);
    const close = (): void => {
      this.#closers.delete(close);
      signal?.removeEventListener('abort', close);
      source.close();
    };
    this.#closers.add(close);
    signal?.addEventListener('abort', close);
    if (this.#isClosed || signal?.aborted) close();
    return {
      async next() {
        try {
          const result = isOpen() ? await iterator.next() : DONE;
          if (result.done) close();
          return isOpen() ? result : DONE;
        } catch (error) {
          if (!isOpen()) return DONE;
          close();
          throw error;
        }
      },
      async return() {
        close();
        return DONE;
      },
      [Symbol.asyncIterator]() {
        return this;
      },
    };
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  close(): void {
    this.#isClosed = true;
    for (const close of this.#closers) close();
  }
}
