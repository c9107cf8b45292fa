// Keeps the cutoffs of expired commands in the MetaStore, which all nodes of a cluster share.
import type { Arrivals } from '../../protocols/port/arrivals.ts';
import type { CommandCutoffs, CutoffKind, Cutoffs } from '../../protocols/port/hub.ts';
import type { Clock, Timer } from '../../storage/base/environment.ts';
import { ageMs, clockStatus } from '../../storage/base/wall-time.ts';
import type { MetaStore } from '../../storage/index.ts';
import { StoredMap } from './stored-map.ts';

export const COMMANDS_PREFIX = 'commands/';
const KEYS = { all: 'cutoff', kept: 'kept', default: 'default', upgrade: 'upgrade' } as const;
/** Another node may raise a cutoff at the same time. */
const ATTEMPTS_MAX = 3;
const RETRY_MS = 1000;

type Cutoff = NonNullable<Cutoffs['all']>;

interface Host {
  readonly clock: Clock;
  readonly arrivals: Arrivals;
}

export class StoredCommandCutoffs implements CommandCutoffs {
  current: Cutoffs = {};
  #stored: StoredMap<Cutoff> | undefined;
  #host: Host | undefined;
  /** The write in flight. Resolves to whether it succeeded. */
  #storing: Promise<boolean> | undefined;
  #upgradeStamp: number | undefined;
  #retryTimer: Timer | undefined;

  /** @throws StorageError */
  async open(metaStore: MetaStore, host: Host): Promise<void> {
    const entriesMax = Object.keys(KEYS).length;
    const stored = await StoredMap.open({ metaStore, prefix: COMMANDS_PREFIX, entriesMax, parse });
    const load = () => {
      this.current = Object.fromEntries(
        Object.entries(KEYS).map(([kind, key]) => [kind, stored.entries.get(key)]),
      );
      // New commands must lie beyond the cutoffs, even if this node's clock is behind.
      for (const { stamp } of stored.entries.values()) host.arrivals.observe(stamp);
      host.arrivals.advance();
    };
    this.#host = host;
    this.#stored = stored;
    stored.onChange(load);
    load();
  }

  async raise(kind: CutoffKind, stamp: number, lifetimeMs: number): Promise<void> {
    const isDue = () => stamp > (this.current[kind]?.stamp ?? 0);
    // Callers share a failure, or each would wait for the timeouts of all earlier ones while etcd is down.
    while (isDue() && this.#storing !== undefined) if (!(await this.#storing)) return;
    if (!isDue() || !this.#isAgeConfirmed(stamp, lifetimeMs)) return;
    this.#storing = this.#store(kind, { stamp, lifetimeMs }, isDue).finally(() => {
      this.#storing = undefined;
    });
    await this.#storing;
  }

  async noteUpgrade(): Promise<void> {
    const isDue = () => this.#host !== undefined && this.current.upgrade === undefined;
    if (isDue()) {
      this.#upgradeStamp ??= this.#host!.arrivals.next();
      await this.#store('upgrade', { stamp: this.#upgradeStamp, lifetimeMs: 0 }, isDue);
    }
    this.#retryTimer?.cancel();
    if (isDue()) this.#retryTimer = this.#host!.clock.setTimer(RETRY_MS, () => void this.noteUpgrade());
  }

  close(): void {
    this.#host = undefined;
    this.#retryTimer?.cancel();
    this.#stored?.close();
  }

  /** A cutoff never falls, so a jump of the clock that may be wrong does not count. */
  #isAgeConfirmed(stamp: number, lifetimeMs: number): boolean {
    if (this.#host === undefined) return false;
    const { clock, arrivals } = this.#host;
    return clockStatus(clock).unconfirmedMs === 0 || ageMs(clock, arrivals.timeOf(stamp)) >= lifetimeMs;
  }

  async #store(kind: keyof Cutoffs, cutoff: Cutoff, isDue: () => boolean): Promise<boolean> {
    const plan = () => new Map(isDue() ? [[KEYS[kind], cutoff]] : []);
    for (let attempt = 0; attempt < ATTEMPTS_MAX && isDue(); attempt++) {
      const failure = await this.#stored?.update(plan).catch(() => undefined);
      if (failure?.error !== 'conflict') break;
    }
    return !isDue();
  }
}

function parse(stored: unknown): Cutoff {
  const { stamp, lifetimeMs } = stored as Record<string, unknown>;
  if (typeof stamp !== 'number' || typeof lifetimeMs !== 'number') throw new TypeError('not a cutoff');
  return { stamp, lifetimeMs };
}
