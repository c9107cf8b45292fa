// A map with a memory limit, which evicts the least recently used values.
import { LruList, type LruNode } from './lru-list.ts';

interface Entry<Value> extends LruNode<Entry<Value>> {
  readonly key: string;
  value: Value;
  bytes: number;
}

export class SizedCache<Value> {
  readonly #bytesMax: number;
  readonly #entries = new Map<string, Entry<Value>>();
  readonly #order = new LruList<Entry<Value>>();
  readonly #onRemoved: ((value: Value) => void) | undefined;
  #bytes = 0;

  /** @param onRemoved called for each value that is evicted or deleted, but not for one that is replaced */
  constructor(bytesMax: number, onRemoved?: (value: Value) => void) {
    this.#bytesMax = bytesMax;
    this.#onRemoved = onRemoved;
  }

  get bytes(): number {
    return this.#bytes;
  }

  get(key: string): Value | undefined {
    const entry = this.#entries.get(key);
    if (entry !== undefined) this.#order.touch(entry);
    return entry?.value;
  }

  /** @param bytes the estimated memory of the whole entry */
  set(key: string, value: Value, bytes: number): void {
    let entry = this.#entries.get(key);
    if (entry === undefined) {
      entry = { key, value, bytes: 0, older: undefined, newer: undefined };
      this.#entries.set(key, entry);
      this.#order.add(entry);
    } else this.#order.touch(entry);
    this.#bytes += bytes - entry.bytes;
    entry.value = value;
    entry.bytes = bytes;
    while (this.#bytes > this.#bytesMax) this.delete(this.#order.oldest!.key);
  }

  /** Deletes the entries whose key has the prefix; by default, all. */
  clear(prefix = ''): void {
    for (const key of this.#entries.keys()) if (key.startsWith(prefix)) this.delete(key);
  }

  /** Deletes the least recently used values up to the first that is not stale. */
  trim(isStale: (value: Value) => boolean): void {
    for (const { key, value } of this.#order) {
      if (!isStale(value)) return;
      this.delete(key);
    }
  }

  delete(key: string): void {
    const entry = this.#entries.get(key);
    if (entry === undefined) return;
    this.#entries.delete(key);
    this.#order.remove(entry);
    this.#bytes -= entry.bytes;
    this.#onRemoved?.(entry.value);
  }
}
