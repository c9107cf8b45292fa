// Indexes the stored users that are devices, and the tombstones of removed ones.
import type { DeviceMarks } from '../../../../protocols/port/index.ts';
import type { StoredUser } from '../stored-user.ts';

export class DeviceMarkIndex implements DeviceMarks {
  readonly added = new Map<string, number>();
  readonly removed = new Map<string, number>();
  readonly formerlyAdded = new Map<string, number>();
  readonly #listeners = new Set<(names: readonly string[]) => void>();

  onChange(listener: (names: readonly string[]) => void): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  /** Returns whether the index has changed. */
  update(name: string, entry: StoredUser | undefined): boolean {
    assign(this.formerlyAdded, name, entry?.formerlyAddedAtMs);
    const hasMarkChanged = assign(this.added, name, entry?.addedAtMs);
    return assign(this.removed, name, entry?.removedAtMs) || hasMarkChanged;
  }

  notify(names: readonly string[]): void {
    for (const listener of [...this.#listeners]) listener(names);
  }
}

function assign(times: Map<string, number>, name: string, timeMs: number | undefined): boolean {
  if (times.get(name) === timeMs) return false;
  if (timeMs === undefined) times.delete(name);
  else times.set(name, timeMs);
  return true;
}
