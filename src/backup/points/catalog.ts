// The catalog lists everything that a point consists of. A point stores only its changes, which name the previous ones,
// so the catalog of a point is the result of a chain of changes.
import { isDeepStrictEqual } from 'node:util';
import type { CatalogChanges, Pack, Run, Section, StoredLog } from './documents.ts';

/** `point`: the changes since the previous point. `root`: those since the chain's first link. `empty`: all entries. */
export type Baseline = 'point' | 'root' | 'empty';
type Change<Key, Value> = [Key] | [Key, Value];

/** A map that remembers which keys have changed. */
class Table<Key, Value> {
  readonly #entries = new Map<Key, Value>();
  readonly #changed = { point: new Set<Key>(), root: new Set<Key>() };

  get entries(): ReadonlyMap<Key, Value> {
    return this.#entries;
  }

  changeCount(baseline: Baseline): number {
    return (baseline === 'empty' ? this.#entries : this.#changed[baseline]).size;
  }

  get(key: Key): Value | undefined {
    return this.#entries.get(key);
  }

  /** Undefined removes the entry. */
  set(key: Key, value: Value | undefined): void {
    if (isDeepStrictEqual(this.#entries.get(key), value)) return;
    if (value === undefined) this.#entries.delete(key);
    else this.#entries.set(key, value);
    this.#changed.point.add(key);
    this.#changed.root.add(key);
  }

  changesSince(baseline: Baseline): Change<Key, Value>[] {
    if (baseline === 'empty') return [...this.#entries];
    return Array.from(this.#changed[baseline], (key) => {
      const value = this.#entries.get(key);
      return value === undefined ? [key] : [key, value];
    });
  }

  markStored(isRoot: boolean): void {
    this.#changed.point.clear();
    if (isRoot) this.#changed.root.clear();
  }
}

const TABLE_NAMES = ['metadata', 'logs', 'producers', 'runs', 'packs', 'retired'] as const;

export class Catalog {
  readonly metadata = new Table<string, unknown>();
  /** By `<topic ID>/<partition>`, as is `producers`. */
  readonly logs = new Table<string, StoredLog>();
  readonly producers = new Table<string, { base64: string; stableOffset: number }>();
  readonly runs = new Table<number, Run>();
  readonly packs = new Table<string, Pack>();
  /** Packs that only older points need, each with the sequence number of the first point that does not. */
  readonly retired = new Table<string, number>();
  /** The stored changes that make up this catalog, oldest first. */
  chain: readonly Section[] = [];

  /** Whether anything that a restore needs differs from the last point. */
  get isChanged(): boolean {
    return TABLE_NAMES.some((name) => name !== 'retired' && this[name].changeCount('point') > 0);
  }

  changeCount(baseline: Baseline): number {
    return TABLE_NAMES.reduce((sum, name) => sum + this[name].changeCount(baseline), 0);
  }

  changesSince(baseline: Baseline): object {
    const tables = TABLE_NAMES.filter((name) => this[name].changeCount(baseline) > 0);
    return Object.fromEntries(tables.map((name) => [name, this[name].changesSince(baseline)]));
  }

  /** Applies the next link of a stored chain. */
  apply(changes: CatalogChanges, section: Section): void {
    for (const name of TABLE_NAMES) {
      const table = this[name] as Table<unknown, unknown>;
      for (const [key, value] of changes[name] ?? []) table.set(key, value);
    }
    this.markStored([...this.chain, section]);
  }

  markStored(chain: readonly Section[]): void {
    this.chain = chain;
    for (const name of TABLE_NAMES) this[name].markStored(chain.length === 1);
  }

  /** The IDs of each log's runs, in offset order. */
  runIdsByLog(): Map<string, number[]> {
    const byLog = new Map<string, number[]>();
    for (const [id, { log }] of this.runs.entries) {
      if (!byLog.has(log)) byLog.set(log, []);
      byLog.get(log)!.push(id);
    }
    for (const ids of byLog.values()) ids.sort((a, b) => a - b);
    return byLog;
  }

  dataSections(): Section[] {
    return Array.from(this.packs.entries, ([pack, { length, sha256 }]) => ({
      pack,
      position: 0,
      length,
      sha256,
    }));
  }
}
