// Counts the operations in flight for each topic.

/** Topics kept with a count of zero. Deleting and adding a Map key for every message fills V8's old generation. */
const IDLE_TOPICS_MAX = 4096;
const IDLE_TOPIC_LENGTH_MAX = 256;

export class TopicCounts {
  readonly #counts = new Map<string, number>();
  #size = 0;

  /** The number of topics with an operation in flight. */
  get size(): number {
    return this.#size;
  }

  has(topic: string): boolean {
    return (this.#counts.get(topic) ?? 0) > 0;
  }

  add(topic: string): void {
    const count = this.#counts.get(topic) ?? 0;
    if (count === 0) this.#size++;
    this.#counts.set(topic, count + 1);
  }

  /** Reverses one {@link add} for each element. */
  remove(topics: readonly string[]): void {
    for (const topic of topics) {
      const count = this.#counts.get(topic)! - 1;
      if (count === 0) this.#size--;
      const mayKeep = this.#counts.size <= IDLE_TOPICS_MAX && topic.length <= IDLE_TOPIC_LENGTH_MAX;
      if (count > 0 || mayKeep) this.#counts.set(topic, count);
      else this.#counts.delete(topic);
    }
  }
}
