// A log accepts any sequence number from a producer that it does not know, because producer state expires. If a
// producer's first batch is refused during an election, its pipelined second batch could therefore overtake it.

import type { Partition } from '../port/index.ts';

/** The oldest entry is dropped at this limit. */
const ENTRIES_MAX = 10_000;

interface Producer {
  readonly producerId: number;
  readonly producerEpoch: number;
}

export class RefusedFirstBatches {
  readonly #keys = new Set<string>();

  add(partition: Partition, producer: Producer): void {
    const [oldest] = this.#keys;
    if (oldest !== undefined && this.#keys.size >= ENTRIES_MAX) this.#keys.delete(oldest);
    this.#keys.add(keyOf(partition, producer));
  }

  /** Whether the producer's first batch was refused here and has not reached the log since. */
  isMissing(partition: Partition, producer: Producer): boolean {
    if (this.#keys.size === 0) return false;
    const key = keyOf(partition, producer);
    if (!this.#keys.has(key)) return false;
    const isKnown = partition
      .producers()
      .some(({ producerId, lastSequence }) => producerId === producer.producerId && lastSequence >= 0);
    if (isKnown) this.#keys.delete(key);
    return !isKnown;
  }
}

function keyOf({ topicId, partition }: Partition, { producerId, producerEpoch }: Producer): string {
  return `${topicId}/${partition}/${producerId}/${producerEpoch}`;
}
