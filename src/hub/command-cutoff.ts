// Keeps the cutoff of expired commands in the MetaStore, which all nodes of a cluster share.
import type { Arrivals } from '../../protocols/port/arrivals.ts';
import type { CommandCutoff } from '../../protocols/port/hub.ts';
import type { Clock } from '../../storage/base/environment.ts';
import { ageMs, clockStatus } from '../../storage/base/wall-time.ts';
import type { MetaStore } from '../../storage/index.ts';
import { StoredMap } from './stored-map.ts';

export const COMMANDS_PREFIX = 'commands/';
const KEY = 'cutoff';
/** Another node may raise the cutoff at the same time. */
const ATTEMPTS_MAX = 3;

type Cutoff = Pick<CommandCutoff, 'stamp' | 'lifetimeMs'>;

export class StoredCommandCutoff implements CommandCutoff {
  #stored: StoredMap<Cutoff> | undefined;
  #time: { readonly clock: Clock; readonly arrivals: Arrivals } | undefined;
  /** The write in flight. Resolves to whether it succeeded. */
  #storing: Promise<boolean> | undefined;

  /** @throws StorageError */
  async open(metaStore: MetaStore, arrivals: Arrivals, clock: Clock): Promise<void> {
    this.#time = { clock, arrivals };
    this.#stored = await StoredMap.open({ metaStore, prefix: COMMANDS_PREFIX, entriesMax: 1, parse });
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
    // Callers share a failure, or each would wait for the timeouts of all earlier ones while etcd is down.
    while (stamp > this.stamp && this.#storing !== undefined)
      if (!(await this.#storing)) return stamp <= this.stamp;
    if (stamp <= this.stamp) return true;
    if (!this.#isAgeConfirmed(stamp, lifetimeMs)) return false;
    this.#storing = this.#store(stamp, lifetimeMs).finally(() => {
      this.#storing = undefined;
    });
    return this.#storing;
  }

  close(): void {
    this.#stored?.close();
  }

  /** The cutoff never falls, so a jump of the clock that may be wrong does not count. */
  #isAgeConfirmed(stamp: number, lifetimeMs: number): boolean {
    if (this.#time === undefined) return false;
    const { clock, arrivals } = this.#time;
    return clockStatus(clock).unconfirmedMs === 0 || ageMs(clock, arrivals.timeOf(stamp)) >= lifetimeMs;
  }

  async #store(stamp: number, lifetimeMs: number): Promise<boolean> {
    const plan = () => new Map(stamp > this.stamp ? [[KEY, { stamp, lifetimeMs }]] : []);
    for (let attempt = 0; attempt < ATTEMPTS_MAX && stamp > this.stamp; attempt++) {
      const failure = await this.#stored?.update(plan).catch(() => undefined);
      if (failure?.error !== 'conflict') break;
    }
    return stamp <= this.stamp;
  }
}

function parse(stored: unknown): Cutoff {
  const { stamp, lifetimeMs } = stored as Record<string, unknown>;
  if (typeof stamp !== 'number' || typeof lifetimeMs !== 'number') throw new TypeError('not a cutoff');
  return { stamp, lifetimeMs };
}
