// Records age from their arrival, but those that an earlier release stored keep the age of their timestamps. The arrival
// stamp that divides them is in the MetaStore, so that all replicas and restored copies agree.
import type { Timer } from '../../storage/base/environment.ts';
import type { LogStore, MetaStore } from '../../storage/index.ts';
import { StoredMap } from './stored-map.ts';

const RETENTION_PREFIX = 'retention/';
const KEY = 'cutoff';
const RETRY_MS = 1000;

/** Replaces a cutoff that is lost. A new one would date the backdated records by their timestamps, and so delete them. */
export const NO_RETENTION_CUTOFF = { key: RETENTION_PREFIX + KEY, value: 0 };

/** Until the cutoff is stored, every record with a stamp ages from its arrival, which deletes nothing early. */
export class StoredRetentionCutoff {
  #stored: StoredMap<number> | undefined;
  #retryTimer: Timer | undefined;

  /** Call it before any record is accepted. @throws StorageError */
  async open(metaStore: MetaStore, { clock, arrivals, retentionCutoff }: LogStore['context']): Promise<void> {
    const stored = await StoredMap.open({ metaStore, prefix: RETENTION_PREFIX, entriesMax: 1, parse });
    this.#stored = stored;
    const load = (): void => {
      retentionCutoff.stamp = stored.entries.get(KEY) ?? 0;
      // New records must lie beyond the cutoff, even if this node's clock is behind.
      arrivals.observe(retentionCutoff.stamp);
      arrivals.advance();
    };
    stored.onChange(load);
    load();
    if (stored.entries.has(KEY)) return;
    const stamp = arrivals.next();
    const store = async (): Promise<void> => {
      await stored
        .update(() => new Map(stored.entries.has(KEY) ? [] : [[KEY, stamp]]))
        .catch(() => undefined);
      if (!stored.entries.has(KEY) && this.#stored !== undefined)
        this.#retryTimer = clock.setTimer(RETRY_MS, () => void store());
    };
    await store();
  }

  close(): void {
    this.#retryTimer?.cancel();
    this.#stored?.close();
    this.#stored = undefined;
  }
}

function parse(stored: unknown): number {
  if (typeof stored !== 'number') throw new TypeError('not an arrival stamp');
  return stored;
}
