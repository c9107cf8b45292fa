// The callbacks to notify when a partition's offsets or availability change. They are called synchronously.

interface Registration {
  /** Position in the listener array, or -1 once removed. */
  index: number;
}

export class AdvanceListeners {
  /** Removal leaves a gap. The array is compacted, outside notification, once half of it is gaps. */
  readonly #listeners: ((() => void) | undefined)[] = [];
  /** At the positions of their listeners. They are apart so that a notification visits no object per listener. */
  readonly #registrations: Registration[] = [];
  readonly #onFailure: (error: unknown) => void;
  #isNotifying = false;
  #gapCount = 0;

  /** @param onFailure receives a listener's exception, which must not reach the store in the middle of a flush */
  constructor(onFailure: (error: unknown) => void) {
    this.#onFailure = onFailure;
  }

  /** Returns a function that removes the listener. */
  add(listener: () => void): () => void {
    const entry = { index: this.#listeners.length };
    this.#listeners.push(listener);
    this.#registrations.push(entry);
    return () => this.#remove(entry);
  }

  notify(): void {
    // Listeners added by a listener wait for the next advance.
    const count = this.#listeners.length;
    this.#isNotifying = true;
    for (let index = 0; index < count; index++) this.#callOne(index);
    this.#isNotifying = false;
    this.#compact();
  }

  #callOne(index: number): void {
    try {
      this.#listeners[index]?.();
    } catch (error) {
      this.#onFailure(error);
    }
  }

  #remove(entry: Registration): void {
    if (entry.index < 0) return;
    this.#listeners[entry.index] = undefined;
    entry.index = -1;
    this.#gapCount++;
    if (!this.#isNotifying) this.#compact();
  }

  #compact(): void {
    if (this.#gapCount * 2 < this.#listeners.length) return;
    let liveCount = 0;
    for (const entry of this.#registrations) {
      if (entry.index < 0) continue;
      this.#listeners[liveCount] = this.#listeners[entry.index];
      this.#registrations[liveCount] = entry;
      entry.index = liveCount++;
    }
    this.#listeners.length = liveCount;
    this.#registrations.length = liveCount;
    this.#gapCount = 0;
  }
}
