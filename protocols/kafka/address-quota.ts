// Limits how many groups or transactional ids one client address may create, so that a single client cannot exhaust the
// broker-wide limit. Entries loaded at startup are not charged to any address.

export interface QuotaEntry {
  /** Address of the client that created the entry, if it counts towards a quota. */
  createdBy: string | undefined;
}

export class AddressQuota {
  readonly #entriesMax: () => number;
  readonly #entries = new Map<string, number>();

  /** @param entriesMax a getter, because the limit can be reloaded */
  constructor(entriesMax: () => number) {
    this.#entriesMax = entriesMax;
  }

  hasCapacity(address: string): boolean {
    return (this.#entries.get(address) ?? 0) < this.#entriesMax();
  }

  add(entry: QuotaEntry, address: string): void {
    entry.createdBy = address;
    this.#entries.set(address, (this.#entries.get(address) ?? 0) + 1);
  }

  remove(entry: QuotaEntry): void {
    if (entry.createdBy === undefined) return;
    const remaining = (this.#entries.get(entry.createdBy) ?? 0) - 1;
    if (remaining > 0) this.#entries.set(entry.createdBy, remaining);
    else this.#entries.delete(entry.createdBy);
    entry.createdBy = undefined;
  }
}
