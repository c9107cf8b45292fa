// The customer of each device. An entry is written only together with its device's user, which orders the changes.

import * as z from 'zod';
import type { SecurityError } from '../../../../protocols/port/index.ts';
import type { Clock } from '../../../../storage/index.ts';
import { ErasureRecords } from '../../../hub/erasures/records.ts';
import { type Put, StoredMap } from '../../../hub/stored-map.ts';
import { LEDGER_PREFIX, nextVersionMs, RESTORED_PREFIX, UNCONFIRMED } from '../../ledger.ts';
import type { DeviceOwners, SecurityContext } from '../../service.ts';

const PREFIX = `${LEDGER_PREFIX}assignment/`;

const assignmentSchema = z.object({
  atMs: z.number(),
  /** An entry without a customer stays, so that it supersedes the one in an earlier backup. */
  customer: z.string().optional(),
  /** The former customer's commands may still wait. */
  isMoving: z.literal(true).optional(),
});

type Assignment = z.output<typeof assignmentSchema>;

export class Assignments implements DeviceOwners {
  readonly #stored: StoredMap<Assignment>;
  readonly #restored: StoredMap<unknown>;
  readonly #erasures: ErasureRecords;
  readonly #clock: Clock;

  private constructor(
    stored: StoredMap<Assignment>,
    restored: StoredMap<unknown>,
    erasures: ErasureRecords,
    clock: Clock,
  ) {
    this.#erasures = erasures;
    this.#stored = stored;
    this.#restored = restored;
    this.#clock = clock;
  }

  /** @throws StorageError */
  static async open({ metaStore, clock }: SecurityContext): Promise<Assignments> {
    const open = <Value>(prefix: string, parse: (value: unknown) => Value) =>
      StoredMap.open({ metaStore, prefix, entriesMax: Number.POSITIVE_INFINITY, parse });
    const stored = await open(PREFIX, (value) => assignmentSchema.parse(value));
    const restored = await open(RESTORED_PREFIX, (value) => value).catch((error: unknown) => {
      stored.close();
      throw error;
    });
    return new Assignments(stored, restored, await ErasureRecords.open(metaStore), clock);
  }

  get entries(): ReadonlyMap<string, Assignment> {
    return this.#stored.entries;
  }

  get isConfirmed(): boolean {
    return !this.#restored.entries.has(UNCONFIRMED);
  }

  /** A pending erasure hides a device, because its records stay readable until their segments are rewritten. */
  ownerOf(device: string): string | undefined {
    return this.isConfirmed && !this.#erasures.pending.has(device)
      ? this.entries.get(device)?.customer
      : undefined;
  }

  onChange(listener: () => void): void {
    this.#stored.onChange(listener);
    this.#restored.onChange(listener);
    this.#erasures.onChange(listener);
  }

  /** The write for a transaction that also writes the device's user. */
  put(device: string, state: Omit<Assignment, 'atMs'>): Put {
    return this.#stored.put(device, this.#next(device, state));
  }

  /** The writes for the transaction that removes the device. */
  removal(device: string): Put[] {
    const { customer, isMoving } = this.entries.get(device) ?? {};
    return (customer ?? isMoving) === undefined ? [] : [this.put(device, {})];
  }

  /** Renews every entry first, so that it supersedes any later one that the restore could not read. */
  async confirm(): Promise<SecurityError | undefined> {
    const renew = () => new Map([...this.entries].map(([name, entry]) => [name, this.#next(name, entry)]));
    return (
      (await this.#stored.update(renew)) ?? this.#restored.update(() => new Map([[UNCONFIRMED, undefined]]))
    );
  }

  close(): void {
    this.#stored.close();
    this.#restored.close();
    this.#erasures.close();
  }

  #next(device: string, state: Omit<Assignment, 'atMs'>): Assignment {
    return { ...state, atMs: nextVersionMs(this.entries.get(device), this.#clock.now()) };
  }
}
