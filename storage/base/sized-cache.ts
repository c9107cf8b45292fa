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
  #bytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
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

  clear(): void {
    for (const key of this.#entries.keys()) this.delete(key);
  }

  delete(key: string): void {
    const entry = this.#entries.get(key);
    if (entry === undefined) return;
    this.#entries.delete(key);
    this.#order.remove(entry);
    this.#bytes -= entry.bytes;
  }
}
