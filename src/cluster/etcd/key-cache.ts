// A snapshot of the cluster's keys at one revision, with a short history of its updates.
import { assert } from '../../../storage/base/assert.ts';
import { partitionPoint } from '../../../storage/base/binary-search.ts';
import type { MetaChange, MetaEntry } from '../../../storage/index.ts';

/** The history only has to bridge the time between a list and its watch. */
const HISTORY_CHANGES_MAX = 512;

interface Update {
  readonly revision: number;
  readonly changes: readonly MetaChange[];
}

export class KeyCache {
  readonly #entries = new Map<string, MetaEntry>();
  readonly #sortedKeys: string[] = [];
  readonly #history: Update[] = [];
  #historyChanges = 0;
  #historyStartRevision = 0;
  #revision = 0;

  /** 0 until the first update. */
  get revision(): number {
    return this.#revision;
  }

  get size(): number {
    return this.#entries.size;
  }

  get(key: string): MetaEntry | undefined {
    return this.#entries.get(key);
  }

  list(prefix: string): MetaEntry[] {
    const entries: MetaEntry[] = [];
    for (let index = this.#lowerBound(prefix); this.#sortedKeys[index]?.startsWith(prefix); index++)
      entries.push(this.#entries.get(this.#sortedKeys[index]!)!);
    return entries;
  }

  /** Returns the changes that lead to a newer snapshot. Deletions get the snapshot's revision. */
  changesTo(snapshot: readonly MetaEntry[], revision: number): MetaChange[] {
    const keys = new Set(snapshot.map(({ key }) => key));
    return [
      ...snapshot.filter((entry) => entry.revision > this.#revision),
      ...this.#sortedKeys.filter((key) => !keys.has(key)).map((key) => ({ key, value: undefined, revision })),
    ];
  }

  /** Returns the updates after a revision, or undefined if the history no longer has them all. */
  updatesAfter(revision: number): (readonly MetaChange[])[] | undefined {
    if (revision < this.#historyStartRevision) return undefined;
    return this.#history.filter((update) => update.revision > revision).map(({ changes }) => changes);
  }

  apply(changes: readonly MetaChange[], revision: number): void {
    assert(revision > this.#revision, 'the cached revision only increases');
    for (const change of changes) {
      const { key } = change;
      if (change.value !== undefined) {
        if (!this.#entries.has(key)) this.#sortedKeys.splice(this.#lowerBound(key), 0, key);
        this.#entries.set(key, change);
      } else if (this.#entries.delete(key)) this.#sortedKeys.splice(this.#lowerBound(key), 1);
    }
    if (this.#revision === 0) this.#historyStartRevision = revision;
    else if (changes.length > 0) this.#remember({ revision, changes });
    this.#revision = revision;
  }

  #remember(update: Update): void {
    this.#history.push(update);
    this.#historyChanges += update.changes.length;
    while (this.#historyChanges > HISTORY_CHANGES_MAX) {
      const oldest = this.#history.shift()!;
      this.#historyChanges -= oldest.changes.length;
      this.#historyStartRevision = oldest.revision;
    }
  }

  #lowerBound(key: string): number {
    return partitionPoint(this.#sortedKeys.length, (index) => this.#sortedKeys[index]! < key);
  }
}
