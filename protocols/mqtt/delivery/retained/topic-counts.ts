// Counts the operations in flight for each topic.

/** Topics kept with a count of zero. Deleting and adding a Map key for every message fills V8's old generation. */
const IDLE_TOPICS_MAX = 4096;
const IDLE_TOPIC_LENGTH_MAX = 256;

export interface TopicCount {
  readonly topic: string;
  count: number;
}

export class TopicCounts {
  readonly #counts = new Map<string, TopicCount>();
  #size = 0;

  /** The number of topics with an operation in flight. */
  get size(): number {
    return this.#size;
  }

  has(topic: string): boolean {
    return this.#size > 0 && (this.#counts.get(topic)?.count ?? 0) > 0;
  }

  /** Returns the counter to pass to {@link remove}, which then needs no lookup. */
  add(topic: string): TopicCount {
    let counter = this.#counts.get(topic);
    if (counter === undefined) {
      counter = { topic, count: 0 };
      this.#counts.set(topic, counter);
    }
    if (counter.count++ === 0) this.#size++;
    return counter;
  }

  /** Forgets the topics without an operation in flight. */
  dropIdle(): void {
    for (const { topic, count } of this.#counts.values()) if (count === 0) this.#counts.delete(topic);
  }

  /** Reverses one {@link add} for each element. */
  remove(counters: readonly TopicCount[]): void {
    for (const counter of counters) {
      if (--counter.count > 0) continue;
      this.#size--;
      const { topic } = counter;
      if (this.#counts.size > IDLE_TOPICS_MAX || topic.length > IDLE_TOPIC_LENGTH_MAX)
        this.#counts.delete(topic);
    }
  }
}
