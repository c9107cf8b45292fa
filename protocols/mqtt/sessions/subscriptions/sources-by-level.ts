// Partitions by the first level of their MQTT topics, so that a session need not visit those that its filters rule out.
import { ANY_LEVEL, firstLevelOf } from './log-source.ts';

/** A session with more filters is taken to match every partition. */
const FILTERS_MAX = 32;

export class SourcesByLevel<Source> {
  readonly #byLevel = new Map<string, Set<Source>>();

  /** @param level undefined if the partition has no records to consider */
  add(level: string | undefined, source: Source): void {
    if (level === undefined) return;
    this.#byLevel.getOrInsertComputed(level, () => new Set()).add(source);
  }

  /** The partitions that may match one of the filters. A partition can appear twice. */
  matching(filters: ReadonlyMap<string, unknown>): Source[] {
    const own = filters.size > FILTERS_MAX ? [ANY_LEVEL] : [...filters.keys()].map(firstLevelOf);
    const isWildcard = own.includes('+') || own.includes('#');
    const found: Source[] = [];
    for (const level of isWildcard ? this.#byLevel.keys() : new Set(own).add(ANY_LEVEL))
      for (const source of this.#byLevel.get(level) ?? []) found.push(source);
    return found;
  }

  clear(): void {
    this.#byLevel.clear();
  }
}
