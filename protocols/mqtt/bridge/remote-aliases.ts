// The topic aliases (section 3.3.2.3.4) of one connection to a remote broker.
import { PROPERTY } from '../wire/packets/properties.ts';
import type { Message } from './message.ts';

/** The size of the Topic Alias property. */
export const ALIAS_BYTES = 3;
const ALIASES_MAX = 4096;
const TOPIC_LENGTH_MAX = 512;
/** An alias is reassigned only after this many messages without it. Otherwise topics that take turns would never hit. */
const IDLE_MESSAGES = 10_000;

interface Alias {
  readonly number: number;
  /** A broker need not store the alias of a message that it refuses or discards. */
  isConfirmed: boolean;
  usedAtCount: number;
}

export class RemoteAliases {
  /** By topic, least recently used first. */
  readonly #aliases = new Map<string, Alias>();
  readonly #aliasesMax: number;
  #messageCount = 0;

  constructor(topicAliasMaximum: number) {
    this.#aliasesMax = Math.min(topicAliasMaximum, ALIASES_MAX);
  }

  /** Returns the message to send, which is at most {@link ALIAS_BYTES} larger, apart from its length prefixes. */
  apply(message: Message): Message {
    const { topic, properties } = message;
    if (topic.length <= ALIAS_BYTES || topic.length > TOPIC_LENGTH_MAX) return message;
    this.#messageCount++;
    const alias = this.#aliases.get(topic) ?? this.#allocate();
    if (alias === undefined) return message;
    alias.usedAtCount = this.#messageCount;
    this.#aliases.delete(topic);
    this.#aliases.set(topic, alias);
    const property = { id: PROPERTY.TOPIC_ALIAS, value: Buffer.of(alias.number >> 8, alias.number & 0xff) };
    return { ...message, topic: alias.isConfirmed ? '' : topic, properties: [...properties, property] };
  }

  /** Call it when the broker has accepted a message of this topic. */
  confirm(topic: string): void {
    const alias = this.#aliases.get(topic);
    if (alias !== undefined) alias.isConfirmed = true;
  }

  #allocate(): Alias | undefined {
    let number = this.#aliases.size + 1;
    if (number > this.#aliasesMax) {
      const [topic, oldest] = this.#aliases.entries().next().value ?? [];
      if (oldest === undefined || this.#messageCount - oldest.usedAtCount < IDLE_MESSAGES) return undefined;
      this.#aliases.delete(topic!);
      number = oldest.number;
    }
    return { number, isConfirmed: false, usedAtCount: 0 };
  }
}
