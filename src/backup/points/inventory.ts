// The objects of one generation. Its writer keeps the inventory up to date, because listing a bucket costs more than a
// quiet hub uploads.
import { mapConcurrently } from '../../../storage/base/concurrently.ts';
import { type PointName, packPrefix, parsePointKey } from './object-names.ts';
import type { Repository } from './repository.ts';

const CONCURRENT_DELETES = 4;

export class Inventory {
  /** Sizes by name. */
  readonly packs = new Map<string, number>();
  readonly #points = new Map<string, PointName>();
  readonly #repository: Repository;
  readonly #prefix: string;

  private constructor(repository: Repository, generation: string) {
    this.#repository = repository;
    this.#prefix = packPrefix(generation);
  }

  /** @param points all points of the generation */
  static async list(
    repository: Repository,
    generation: string,
    points: readonly PointName[],
  ): Promise<Inventory> {
    const inventory = new Inventory(repository, generation);
    for (const point of points) inventory.#points.set(point.key, point);
    for await (const { key, size } of repository.target.list(inventory.#prefix, repository.signal))
      inventory.add(key, size);
    return inventory;
  }

  /** Oldest first. */
  get points(): PointName[] {
    return [...this.#points.values()];
  }

  get oldest(): PointName | undefined {
    return this.#points.values().next().value;
  }

  get objectCount(): number {
    return this.#points.size + this.packs.size;
  }

  add(key: string, size: number): void {
    const point = parsePointKey(key);
    if (point !== undefined) this.#points.set(key, point);
    else this.packs.set(key.slice(this.#prefix.length), size);
  }

  /** Stops at the first failure. A point stays in the inventory until its deletion is confirmed. */
  async deletePoints(points: readonly PointName[]): Promise<void> {
    await mapConcurrently(points, CONCURRENT_DELETES, ({ key }) =>
      this.#delete(key).then(() => this.#points.delete(key)),
    );
  }

  async deletePacks(names: readonly string[]): Promise<void> {
    await mapConcurrently(names, CONCURRENT_DELETES, (name) =>
      this.#delete(this.#prefix + name).then(() => this.packs.delete(name)),
    );
  }

  #delete(key: string): Promise<void> {
    return this.#repository.target.delete(key, this.#repository.signal);
  }
}
