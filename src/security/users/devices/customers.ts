// Gives devices to customers, and takes them away.
import type {
  DeviceCustomers,
  DeviceOutcome,
  DeviceOutcomes,
  LaterChange,
  Principal,
  SecurityError,
} from '../../../../protocols/port/index.ts';
import type { Assignments } from './assignments.ts';
import { type BatchParts, type Decision, writeBatch } from './batch-writer.ts';
import type { FormerDevices } from './former-devices.ts';

/** Counts every name that has ever had a customer. */
const ASSIGNMENTS_MAX = 1_000_000;

type Parts = BatchParts & { readonly former: FormerDevices };

export class HubDeviceCustomers implements DeviceCustomers {
  readonly #parts: Parts;
  readonly #assignments: Assignments;

  constructor(parts: Parts, assignments: Assignments) {
    this.#parts = parts;
    this.#assignments = assignments;
  }

  get isConfirmed(): boolean {
    return this.#assignments.isConfirmed;
  }

  awaitsConfirmation(customer: string | undefined): boolean {
    if (this.isConfirmed || customer === undefined) return false;
    return this.#assignments.entries.values().some((entry) => entry.customer === customer);
  }

  of(name: string): string | undefined {
    return this.#assignments.entries.get(name)?.customer;
  }

  isMoving(name: string): boolean {
    return this.#assignments.entries.get(name)?.isMoving === true;
  }

  removedFrom(name: string): string | undefined {
    const { removal } = this.#assignments.entries.get(name) ?? {};
    const historyStartMs = this.#parts.former.get(name)?.historyStartMs ?? 0;
    return removal !== undefined && removal.atMs >= historyStartMs ? removal.customer : undefined;
  }

  formerTimeOf(name: string): { readonly fromMs: number; readonly untilMs: number } | undefined {
    const entry = this.#assignments.entries.get(name);
    if (entry?.firstAtMs === undefined || entry.formerUntilMs === undefined) return undefined;
    return { fromMs: entry.firstAtMs, untilMs: entry.formerUntilMs };
  }

  release(actor: Principal, names: readonly string[], endsHistory = false): DeviceOutcomes {
    return this.#change(actor, names, (name) => {
      const customer = this.of(name) ?? this.removedFrom(name);
      // Only a device that has had a customer has an entry.
      if (customer === undefined && !(endsHistory && this.#assignments.entries.has(name))) return 'unchanged';
      const state = {
        ...((customer !== undefined || this.isMoving(name)) && { isMoving: true as const }),
        ...(endsHistory && { formerUntilMs: Math.floor(this.#parts.clock.now()) }),
      };
      return {
        alongside: () => [this.#assignments.put(name, state)],
        action: 'device-released',
        details: { customer: customer ?? null },
      };
    });
  }

  async assign(
    actor: Principal,
    names: readonly string[],
    customer: string | undefined,
    hasNoHistory = false,
  ): DeviceOutcomes {
    const { entries } = this.#assignments;
    const newCount = customer === undefined ? 0 : names.filter((name) => !entries.has(name)).length;
    if (newCount > 0) {
      if (entries.size + newCount > ASSIGNMENTS_MAX)
        return { error: 'limit', message: `At most ${ASSIGNMENTS_MAX} names can ever have a customer.` };
      await this.#parts.requireFormat?.('customers');
    }
    return this.#change(actor, names, (name) => {
      if (this.of(name) === customer && !this.isMoving(name)) return 'unchanged';
      if (this.of(name) !== undefined) return 'interrupted';
      return {
        alongside: () => [this.#assignments.put(name, { customer }, hasNoHistory)],
        action: 'device-assigned',
        details: { customer: customer ?? null },
      };
    });
  }

  laterChangeOf(name: string): LaterChange | undefined {
    return this.#assignments.laterChangeOf(name);
  }

  unsettled(): string[] {
    return this.#assignments.unsettled();
  }

  settle(names: readonly string[]): Promise<SecurityError | undefined> {
    return this.#assignments.settle(names);
  }

  async confirm(actor: Principal): Promise<SecurityError | undefined> {
    if (this.isConfirmed) return undefined;
    const error = await this.#assignments.confirm();
    if (error === undefined) this.#parts.audit.changed(actor, 'assignments-confirmed', {});
    return error;
  }

  /** Writes the user unchanged, so that a concurrent removal or assignment conflicts. */
  #change(
    actor: Principal,
    names: readonly string[],
    decide: (name: string) => DeviceOutcome | Omit<Exclude<Decision, string>, 'entry'>,
  ): DeviceOutcomes {
    const { directory, stored } = this.#parts;
    return writeBatch(this.#parts, {
      actor,
      items: names.map((name) => ({ name })),
      decide: ({ name }) => {
        if (directory.devices.removed.has(name)) return 'removed';
        if (!directory.devices.added.has(name))
          return directory.users.has(name) ? 'not-a-device' : 'not-found';
        const decision = decide(name);
        return typeof decision === 'string' ? decision : { ...decision, entry: stored.entries.get(name) };
      },
    });
  }
}
