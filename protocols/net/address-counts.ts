/** Limits the connections per client address, so that one host cannot use up a listener. */
export class AddressCounts {
  readonly #max: () => number;
  readonly #rejectingMax: number;
  readonly #counts = new Map<string, number>();

  /**
   * @param max returns the current limit; 0 means unlimited
   * @param rejectingMax connections over the limit that may stay open to receive an error response
   */
  constructor(max: () => number, rejectingMax = 0) {
    this.#max = max;
    this.#rejectingMax = rejectingMax;
  }

  /** Unless the result is `drop`, the connection counts until {@link remove}. */
  add(address: string): 'admit' | 'reject' | 'drop' {
    const max = this.#max();
    const count = this.#counts.get(address) ?? 0;
    if (max !== 0 && count >= max + this.#rejectingMax) return 'drop';
    this.#counts.set(address, count + 1);
    return max === 0 || count < max ? 'admit' : 'reject';
  }

  remove(address: string): void {
    const count = this.#counts.get(address) ?? 0;
    if (count > 1) this.#counts.set(address, count - 1);
    else this.#counts.delete(address);
  }
}
