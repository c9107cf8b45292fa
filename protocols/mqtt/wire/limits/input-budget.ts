// Bounds what all connections together hold of their clients' input: incomplete and unhandled packets, topic aliases and
// QoS 2 packet IDs. Pausing would free none of it, so beyond the limit the user who holds the most loses the connection
// that has gone longest without completing a packet. `server/input/slow-packets.ts` keeps a fleet's large packets below the limit.
import { FairShare } from '../../../../storage/base/fair-share.ts';
import type { Owner } from '../../../access/owners.ts';

/** Every connection may hold this much without being counted. */
export const FREE_INPUT_BYTES = 4096;

export interface InputHolder {
  /** Must close the connection and drop its input. */
  onInputEvicted(): void;
}

export class InputBudget {
  readonly #share: FairShare;
  readonly #charges = new Map<InputHolder, { readonly owner: Owner; readonly bytes: number }>();
  /** In order of eviction. No set is empty. */
  readonly #holders = new Map<Owner, Set<InputHolder>>();

  constructor(bytesMax: number) {
    this.#share = new FairShare(bytesMax);
  }

  get usedBytes(): number {
    return this.#share.total;
  }

  get bytesMax(): number {
    return this.#share.limit;
  }

  /**
   * Whether optional input may be read. Half of the budget is kept for incomplete packets, so that it evicts nobody. A user
   * may hold as much as is still free of the other half, so clients in a loop leave room for the next one.
   * @param connectionBytes counts in place of the user's bytes on a hub that has no logins
   */
  hasSpareRoom(owner: Owner, connectionBytes: number): boolean {
    const heldBytes = owner === undefined ? connectionBytes : this.#share.heldBy(owner);
    return heldBytes < this.#share.limit / 2 - this.#share.total;
  }

  /** Replaces a holder's charge. This can evict any holder, but never the only one, whose packet is within its own limit. */
  set(holder: InputHolder, owner: Owner, bytes: number, hasProgressed: boolean): void {
    const previous = this.#charges.get(holder);
    if (hasProgressed || bytes === 0 || previous?.owner !== owner) this.remove(holder);
    else if (previous !== undefined) this.#share.release(owner, previous.bytes);
    if (bytes === 0) return;
    this.#charges.set(holder, { owner, bytes });
    this.#holders.set(owner, (this.#holders.get(owner) ?? new Set<InputHolder>()).add(holder));
    this.#share.take(owner, bytes);
    while (this.#share.total > this.#share.limit && this.#charges.size > 1) this.#evict();
  }

  remove(holder: InputHolder): void {
    const charge = this.#charges.get(holder);
    if (charge === undefined) return;
    this.#charges.delete(holder);
    this.#share.release(charge.owner, charge.bytes);
    const holders = this.#holders.get(charge.owner)!;
    if (holders.delete(holder) && holders.size === 0) this.#holders.delete(charge.owner);
  }

  #evict(): void {
    let largest: Owner;
    let largestBytes = 0;
    for (const [owner, bytes] of this.#share.holdings)
      if (bytes > largestBytes) [largest, largestBytes] = [owner, bytes];
    const [victim] = this.#holders.get(largest)!;
    this.remove(victim!);
    victim!.onInputEvicted();
  }
}
