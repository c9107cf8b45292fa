// Limits how many groups or transactional ids one client address may create, so that a single client cannot exhaust the
// broker-wide limit. Entries loaded at startup are not charged to any address.

export interface Made {
  /** Address of the client that created the entry, if it counts towards a quota. */
  madeBy: string | undefined;
}

export class ClientShares {
  readonly #entriesMax: () => number;
  readonly #entries = new Map<string, number>();

  /** @param entriesMax a getter, because the limit can be reloaded */
  constructor(entriesMax: () => number) {
    this.#entriesMax = entriesMax;
  }

  hasRoom(address: string): boolean {
    return (this.#entries.get(address) ?? 0) < this.#entriesMax();
  }

  add(entry: Made, address: string): void {
    entry.madeBy = address;
    this.#entries.set(address, (this.#entries.get(address) ?? 0) + 1);
  }

  remove(entry: Made): void {
    if (entry.madeBy === undefined) return;
    const remaining = (this.#entries.get(entry.madeBy) ?? 0) - 1;
    if (remaining > 0) this.#entries.set(entry.madeBy, remaining);
    else this.#entries.delete(entry.madeBy);
    entry.madeBy = undefined;
  }
}
