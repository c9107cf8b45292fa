// Limits how many groups or transactional ids one client address may create, so that a single client cannot exhaust the
// broker-wide limit. Entries loaded at startup are not charged to any address.

export interface QuotaEntry {
  /** Address of the client that created the entry, if it counts towards a quota. */
  createdBy: string | undefined;
}

export class AddressQuota {
  readonly #entriesMax: () => number;
  readonly #entryCounts = new Map<string, number>();

  /** @param entriesMax a getter, because the limit can be reloaded */
  constructor(entriesMax: () => number) {
    this.#entriesMax = entriesMax;
  }

  hasCapacity(address: string): boolean {
    return (this.#entryCounts.get(address) ?? 0) < this.#entriesMax();
  }

  add(entry: QuotaEntry, address: string): void {
    entry.createdBy = address;
    this.#entryCounts.set(address, (this.#entryCounts.get(address) ?? 0) + 1);
  }

  remove(entry: QuotaEntry): void {
    if (entry.createdBy === undefined) return;
    const remaining = (this.#entryCounts.get(entry.createdBy) ?? 0) - 1;
    if (remaining > 0) this.#entryCounts.set(entry.createdBy, remaining);
    else this.#entryCounts.delete(entry.createdBy);
    entry.createdBy = undefined;
  }
}
