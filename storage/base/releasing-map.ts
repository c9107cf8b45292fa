/**
 * A map for large values that come and go. A long-lived `Map` keeps deleted values in its discarded tables until a full
 * collection, so V8 copies each of them into the old generation. This map empties a value's cell when it is deleted.
 * Keys are retained as in a `Map`, and iterators behave alike.
 */
export class ReleasingMap<Key extends string | number, Value extends object> {
  readonly #cells = new Map<Key, { value: Value | undefined }>();

  get size(): number {
    return this.#cells.size;
  }

  has(key: Key): boolean {
    return this.#cells.has(key);
  }

  get(key: Key): Value | undefined {
    return this.#cells.get(key)?.value;
  }

  set(key: Key, value: Value): void {
    const cell = this.#cells.get(key);
    if (cell === undefined) this.#cells.set(key, { value });
    else cell.value = value;
  }

  delete(key: Key): void {
    const cell = this.#cells.get(key);
    if (cell === undefined) return;
    cell.value = undefined;
    this.#cells.delete(key);
  }

  keys(): IterableIterator<Key> {
    return this.#cells.keys();
  }

  *values(): Generator<Value, void> {
    for (const { value } of this.#cells.values()) yield value!;
  }

  *[Symbol.iterator](): Generator<[Key, Value], void> {
    for (const [key, { value }] of this.#cells) yield [key, value!];
  }
}
