// Charges groups or transactional ids to their owners, against a limit that no single owner can use up.

import { FairShare } from '../../storage/base/fair-share.ts';
import { ShortageReserve } from '../../storage/base/shortage-reserve.ts';
import type { Hub } from '../port/index.ts';
import { ERROR_CODES, type ErrorCode } from './error-codes.ts';

export interface Owned {
  /** The user or address that created the entry or, after a restart, first used it. */
  owner: string | undefined;
}

export class OwnerCharges<Entry extends Owned> {
  readonly #share = new FairShare(0);
  readonly #charges = new Map<Entry, { owner: string | undefined; amount: number }>();
  readonly #limit: () => number;
  readonly #ownerMax: () => number;

  /** The arguments are getters, because limits can be reloaded. */
  constructor(limit: () => number, ownerMax = limit) {
    this.#limit = limit;
    this.#ownerMax = ownerMax;
  }

  get total(): number {
    return this.#share.total;
  }

  get limit(): number {
    return this.#limit();
  }

  heldBy(owner: string | undefined): number {
    return this.#share.heldBy(owner);
  }

  isWithinOwnerMax(owner: string | undefined, amount: number): boolean {
    return owner === undefined || this.#share.heldBy(owner) + amount <= this.#ownerMax();
  }

  fits(owner: string | undefined, amount: number): boolean {
    this.#share.limit = this.#limit();
    return this.isWithinOwnerMax(owner, amount) && this.#share.refusal(owner, amount) === undefined;
  }

  /** Sets an entry's charge, even above the limit, and moves it to the entry's current owner. 0 forgets the entry. */
  set(entry: Entry, amount: number): void {
    const previous = this.#charges.get(entry);
    if (previous?.amount === amount && previous.owner === entry.owner) return;
    if (previous !== undefined) this.#share.release(previous.owner, previous.amount);
    this.#share.take(entry.owner, amount);
    if (amount === 0) this.#charges.delete(entry);
    else this.#charges.set(entry, { owner: entry.owner, amount });
  }

  add(entry: Entry, change: number): void {
    this.set(entry, (this.#charges.get(entry)?.amount ?? 0) + change);
  }
}

/** Charges 1 per entry, and also refuses new entries while memory is short. */
export class OwnerCounts<Entry extends Owned> extends OwnerCharges<Entry> {
  readonly #hub: Hub;
  readonly #reserve: ShortageReserve;

  constructor(hub: Hub, limit: () => number, ownerMax: () => number) {
    super(limit, ownerMax);
    this.#hub = hub;
    this.#reserve = new ShortageReserve(hub.memory.pressure);
  }

  override fits(owner: string | undefined, amount: number): boolean {
    const held = this.#hub.access.enforced ? this.heldBy(owner) : undefined;
    return !this.#reserve.refuses(this.total, held) && super.fits(owner, amount);
  }

  /** The code for an entry that was refused. A memory shortage passes, so it gets one that clients retry. */
  refusalCode(owner: string | undefined): ErrorCode {
    const isShortage = super.fits(owner, 1) && !this.fits(owner, 1);
    return isShortage ? ERROR_CODES.COORDINATOR_LOAD_IN_PROGRESS : ERROR_CODES.POLICY_VIOLATION;
  }
}
