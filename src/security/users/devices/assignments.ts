// The customer of each device. An entry is written only together with its device's user, which orders the changes.

import * as z from 'zod';
import type { LaterChange, SecurityError } from '../../../../protocols/port/index.ts';
import type { Clock } from '../../../../storage/index.ts';
import { ErasureRecords } from '../../../hub/erasures/records.ts';
import { type Put, StoredMap } from '../../../hub/stored-map.ts';
import { ASSIGNMENT_PREFIX, nextVersionMs, RESTORED_PREFIX, UNCONFIRMED, UNSETTLED } from '../../ledger.ts';
import type { Arrival, DeviceOwners, SecurityContext } from '../../service.ts';

const assignmentSchema = z.object({
  atMs: z.number(),
  /** An entry without a customer stays, so that it supersedes the one in an earlier backup. */
  customer: z.string().optional(),
  /** The former customer's commands may still wait. */
  isMoving: z.literal(true).optional(),
  /** The `atMs` of the last assignment that handed over no history. */
  emptyAtMs: z.number().optional(),
  /** The `atMs` of the first assignment. Release 0.11.0 did not store it, so `emptyAtMs` then takes its place. */
  firstAtMs: z.number().optional(),
  /** The time of the last move that handed over no history. */
  formerUntilMs: z.number().optional(),
  /** The customer that a removal has taken. `atMs` is the time of the tombstone. */
  removal: z.object({ customer: z.string(), atMs: z.number() }).optional(),
});

export type Assignment = z.output<typeof assignmentSchema>;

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
    const stored = await open(ASSIGNMENT_PREFIX, (value) => assignmentSchema.parse(value));
    const restored = await open(RESTORED_PREFIX, (value) => value).catch((error: unknown) => {
      stored.close();
      throw error;
    });
    return new Assignments(stored, restored, await ErasureRecords.open(metaStore), clock);
  }

  get entries(): ReadonlyMap<string, Assignment> {
    return this.#stored.entries;
  }

  get hasAssignments(): boolean {
    return this.entries.size > 0;
  }

  get isConfirmed(): boolean {
    return !this.#restored.entries.has(UNCONFIRMED);
  }

  get isErasing(): boolean {
    return this.#erasures.pending.size > 0;
  }

  /** A pending erasure hides a device, because its records stay readable until their segments are rewritten. */
  ownerOf(device: string, arrival?: Arrival): string | undefined {
    const isHidden = (arrival?.stamp ?? 0) <= this.#erasures.hiddenUpTo(device, arrival?.isReceipt === true);
    return this.isConfirmed && !isHidden && !this.laterChangeOf(device)
      ? this.entries.get(device)?.customer
      : undefined;
  }

  laterChangeOf(device: string): LaterChange | undefined {
    const { entries } = this.#restored;
    return entries.size === 0 ? undefined : (entries.get(UNSETTLED + device) as LaterChange | undefined);
  }

  unsettled(): string[] {
    const keys = [...this.#restored.entries.keys()];
    return keys.flatMap((key) => (key.startsWith(UNSETTLED) ? key.slice(UNSETTLED.length) : []));
  }

  settle(devices: readonly string[]): Promise<SecurityError | undefined> {
    return this.#restored.update(() => new Map(devices.map((device) => [UNSETTLED + device, undefined])));
  }

  onChange(listener: () => void): void {
    this.#stored.onChange(listener);
    this.#restored.onChange(listener);
    this.#erasures.onChange(listener);
  }

  /** The write for a transaction that also writes the device's user. */
  put(device: string, state: Omit<Assignment, 'atMs'>, hasNoHistory = false): Put {
    const next = this.#next(device, state);
    return this.#stored.put(device, hasNoHistory ? { ...next, emptyAtMs: next.atMs } : next);
  }

  /** The writes for the transaction that removes the device. */
  removal(device: string, atMs: number): Put[] {
    const { customer, isMoving } = this.entries.get(device) ?? {};
    if (customer !== undefined) return [this.put(device, { removal: { customer, atMs } })];
    return isMoving ? [this.put(device, {})] : [];
  }

  /** The customer that the removal with this tombstone has taken. An earlier removal may have been another device's. */
  takenBy(device: string, removedAtMs: number | undefined): string | undefined {
    const { removal } = this.entries.get(device) ?? {};
    return removal?.atMs === removedAtMs ? removal?.customer : undefined;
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
    const previous = this.entries.get(device);
    const atMs = nextVersionMs(previous, this.#clock.now());
    const first = [previous, { ...state, atMs }].find((entry) => entry?.customer !== undefined);
    return {
      ...state,
      emptyAtMs: previous?.emptyAtMs,
      firstAtMs: previous?.firstAtMs ?? previous?.emptyAtMs ?? first?.atMs,
      formerUntilMs: state.formerUntilMs ?? previous?.formerUntilMs,
      atMs,
    };
  }
}
