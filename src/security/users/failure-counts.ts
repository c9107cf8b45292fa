// Counts recent failed logins by key. A key is forgotten after ten minutes without a failure.

const MEMORY_MS = 600_000;
/** The key with the oldest failure is dropped when this many exist. */
const KEYS_MAX = 50_000;

export class FailureCounts {
  readonly #records = new Map<string, { readonly count: number; readonly atMs: number }>();

  get size(): number {
    return this.#records.size;
  }

  get(key: string, nowMs: number): number {
    const record = this.#records.get(key);
    return record !== undefined && nowMs - record.atMs < MEMORY_MS ? record.count : 0;
  }

  /** Returns the new count. */
  add(key: string, atMs: number): number {
    const count = this.get(key, atMs) + 1;
    this.#records.delete(key);
    for (const [oldestKey, oldest] of this.#records) {
      if (this.#records.size < KEYS_MAX && atMs - oldest.atMs < MEMORY_MS) break;
      this.#records.delete(oldestKey);
    }
    this.#records.set(key, { count, atMs });
    return count;
  }

  delete(key: string): void {
    this.#records.delete(key);
  }
}
