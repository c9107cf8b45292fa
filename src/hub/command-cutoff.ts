// Keeps the cutoff of expired commands in the MetaStore, which all nodes of a cluster share.
import type { Arrivals } from '../../protocols/port/arrivals.ts';
import type { CommandCutoff } from '../../protocols/port/hub.ts';
import type { MetaStore } from '../../storage/index.ts';
import { StoredMap } from './stored-map.ts';

const PREFIX = 'commands/';
const KEY = 'cutoff';
/** Another node may raise the cutoff at the same time. */
const ATTEMPTS_MAX = 3;

type Cutoff = Pick<CommandCutoff, 'stamp' | 'lifetimeMs'>;

export class StoredCommandCutoff implements CommandCutoff {
  #stored: StoredMap<Cutoff> | undefined;

  /** @throws StorageError */
  async open(metaStore: MetaStore, arrivals: Arrivals): Promise<void> {
    this.#stored = await StoredMap.open({ metaStore, prefix: PREFIX, entriesMax: 1, parse });
    // New commands must lie beyond the cutoff, even if this node's clock is behind.
    this.#stored.onChange(() => arrivals.observe(this.stamp));
    arrivals.observe(this.stamp);
  }

  get stamp(): number {
    return this.#stored?.entries.get(KEY)?.stamp ?? 0;
  }

  get lifetimeMs(): number {
    return this.#stored?.entries.get(KEY)?.lifetimeMs ?? 0;
  }

  async raise(stamp: number, lifetimeMs: number): Promise<boolean> {
    const plan = () => new Map(stamp > this.stamp ? [[KEY, { stamp, lifetimeMs }]] : []);
    for (let attempt = 0; attempt < ATTEMPTS_MAX && stamp > this.stamp; attempt++) {
      const failure = await this.#stored?.update(plan).catch(() => undefined);
      if (failure?.error !== 'conflict') break;
    }
    return stamp <= this.stamp;
  }

  close(): void {
    this.#stored?.close();
  }
}

function parse(stored: unknown): Cutoff {
  const { stamp, lifetimeMs } = stored as Record<string, unknown>;
  if (typeof stamp !== 'number' || typeof lifetimeMs !== 'number') throw new TypeError('not a cutoff');
  return { stamp, lifetimeMs };
}
