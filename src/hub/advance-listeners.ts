// The callbacks to notify when a partition's offsets or availability change. They are called synchronously.

interface Listener {
  call(): void;
  /** Position in the listener array, or -1 once removed. */
  index: number;
}

export class AdvanceListeners {
  /** Removal leaves a gap. The array is compacted, outside notification, once half of it is gaps. */
  readonly #listeners: (Listener | undefined)[] = [];
  readonly #onFailure: (error: unknown) => void;
  #isNotifying = false;
  #gapCount = 0;

  /** @param onFailure receives a listener's exception, which must not reach the store in the middle of a flush */
  constructor(onFailure: (error: unknown) => void) {
    this.#onFailure = onFailure;
  }

  /** Returns a function that removes the listener. */
  add(listener: () => void): () => void {
    const entry = { call: listener, index: this.#listeners.length };
    this.#listeners.push(entry);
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
      this.#listeners[index]?.call();
    } catch (error) {
      this.#onFailure(error);
    }
  }

  #remove(entry: Listener): void {
    if (entry.index < 0) return;
    this.#listeners[entry.index] = undefined;
    entry.index = -1;
    this.#gapCount++;
    if (!this.#isNotifying) this.#compact();
  }

  #compact(): void {
    if (this.#gapCount * 2 < this.#listeners.length) return;
    let liveCount = 0;
    for (const listener of this.#listeners) {
      if (listener === undefined) continue;
      listener.index = liveCount;
      this.#listeners[liveCount++] = listener;
    }
    this.#listeners.length = liveCount;
    this.#gapCount = 0;
  }
}
