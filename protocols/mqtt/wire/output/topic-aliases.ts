// Outbound topic aliases (section 3.3.2.3.4). They go to the first topics sent to a client and are never reassigned.

/** Caps the client's Topic Alias Maximum, to bound memory. */
const ALIASES_MAX = 256;

export class TopicAliases {
  readonly #aliases = new Map<string, number>();
  readonly #aliasesMax: number;

  /** @param clientMaximum the client's Topic Alias Maximum. */
  constructor(clientMaximum: number) {
    this.#aliasesMax = Math.min(clientMaximum, ALIASES_MAX);
  }

  /** The topic's alias; 0 when it has none. */
  aliasOf(topic: string): number {
    return this.#aliases.get(topic) ?? 0;
  }

  /** The next free alias; 0 if none is left. */
  get next(): number {
    return this.#aliases.size < this.#aliasesMax ? this.#aliases.size + 1 : 0;
  }

  /** Call when the packet that establishes the alias is sent. */
  assign(topic: string): void {
    this.#aliases.set(topic, this.next);
  }
}
