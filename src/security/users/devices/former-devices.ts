// Remembers the removal of a device once its name has been unblocked, which deletes the tombstone.
import * as z from 'zod';
import type { MetaStore } from '../../../../storage/index.ts';
import { USERS_MAX } from '../../../config/definitions/user-names.ts';
import { type Put, StoredMap } from '../../../hub/stored-map.ts';
import { FORMER_DEVICES_PREFIX } from '../../service.ts';
import type { UserGenerations } from '../generations.ts';

const formerDeviceSchema = z.object({
  removedAtMs: z.number(),
  /** The time of the removal that this one repeated after a restore. */
  originalAtMs: z.number().optional(),
  /** The name's generation after the removal. A higher one is a later deletion. */
  generation: z.number(),
  /** Earlier messages on the name's topics belong to another device. */
  historyStartMs: z.number().optional(),
});

type FormerDevice = z.output<typeof formerDeviceSchema>;

export class FormerDevices {
  readonly #stored: StoredMap<FormerDevice>;
  readonly #generations: UserGenerations;

  private constructor(stored: StoredMap<FormerDevice>, generations: UserGenerations) {
    this.#stored = stored;
    this.#generations = generations;
  }

  /** @throws StorageError */
  static async open(metaStore: MetaStore, generations: UserGenerations): Promise<FormerDevices> {
    const parse = (value: unknown) => formerDeviceSchema.parse(value);
    const options = { metaStore, prefix: FORMER_DEVICES_PREFIX, entriesMax: Number.POSITIVE_INFINITY, parse };
    return new FormerDevices(await StoredMap.open(options), generations);
  }

  get(name: string): FormerDevice | undefined {
    return this.#stored.entries.get(name);
  }

  /** When a user of this name was last deleted, whether or not it was a device. */
  deletedAtMs(name: string): number | undefined {
    const former = this.get(name);
    // A generation is the time of a deletion.
    const generation = this.#generations.of(name);
    if (Number.isFinite(generation) && generation > (former?.generation ?? 0)) return generation;
    return former?.originalAtMs ?? former?.removedAtMs;
  }

  /** The write for the transaction that deletes the tombstone. */
  unblocking(name: string, removedAtMs: number, originalAtMs: number | undefined): Put {
    const generation = this.#generations.of(name);
    return this.#stored.put(name, {
      removedAtMs,
      originalAtMs: originalAtMs === undefined ? undefined : Math.min(originalAtMs, removedAtMs),
      generation: Number.isFinite(generation) ? generation : removedAtMs,
      historyStartMs: this.get(name)?.historyStartMs,
    });
  }

  /** The writes for the transaction that gives the name to a device that starts with nothing. */
  freshStart(name: string): Put[] {
    const former = this.get(name);
    return former ? [this.#stored.put(name, { ...former, historyStartMs: former.removedAtMs + 1 })] : [];
  }

  /** At 10% above USERS_MAX, forgets the oldest removals of unused names. The next call repeats a failed attempt. */
  async trim(isUsed: (name: string) => boolean): Promise<void> {
    const { entries } = this.#stored;
    if (entries.size <= 1.1 * USERS_MAX) return;
    await this.#stored.update(() => {
      const oldestFirst = [...entries]
        .filter(([name]) => !isUsed(name))
        .sort(([, left], [, right]) => left.removedAtMs - right.removedAtMs);
      const excess = oldestFirst.slice(0, Math.max(entries.size - USERS_MAX, 0));
      return new Map(excess.map(([name]) => [name, undefined]));
    });
  }

  close(): void {
    this.#stored.close();
  }
}
