import { NO_ENTRIES } from './empty.ts';

/**
 * A map that is often empty. It then takes 32 bytes, where a `Map` takes 184. A long-lived `Map` would also allocate a
 * table in V8's old generation each time it is emptied. An iterator may miss entries that are added during the iteration.
 */
export class LazyMap<Key, Value> {
  #entries: Map<Key, Value> | undefined;

  /** The current entries. The result may not reflect later changes. */
  get view(): ReadonlyMap<Key, Value> {
    return this.#entries ?? NO_ENTRIES;
  }

  get size(): number {
    return this.#entries?.size ?? 0;
  }

  has(key: Key): boolean {
    return this.#entries?.has(key) ?? false;
  }

  get(key: Key): Value | undefined {
    return this.#entries?.get(key);
  }

  set(key: Key, value: Value): void {
    this.#entries ??= new Map();
    this.#entries.set(key, value);
  }

  delete(key: Key): void {
    if (this.#entries?.delete(key) && this.#entries.size === 0) this.#entries = undefined;
  }

  clear(): void {
    this.#entries?.clear();
    this.#entries = undefined;
  }

  keys(): Iterable<Key> {
    return this.view.keys();
  }

  values(): Iterable<Value> {
    return this.view.values();
  }

  [Symbol.iterator](): Iterator<[Key, Value]> {
    return this.view.entries();
  }
}

/** The set that corresponds to {@link LazyMap}. */
export class LazySet<Item> {
  readonly #items = new LazyMap<Item, true>();

  get size(): number {
    return this.#items.size;
  }

  add(item: Item): void {
    this.#items.set(item, true);
  }

  delete(item: Item): void {
    this.#items.delete(item);
  }

  clear(): void {
    this.#items.clear();
  }

  [Symbol.iterator](): Iterator<Item> {
    return this.#items.view.keys();
  }
}
