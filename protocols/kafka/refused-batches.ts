// Remembers the producers that this node has refused with a retriable error, for example during an election. The refusal
// can end between two pipelined batches, and the later batch then needs care:
//
// - A log accepts any sequence number from a producer that it does not know, because producer state expires. A second
//   batch could therefore overtake the first.
// - librdkafka answers a sequence gap by starting a new producer epoch and resending every unacknowledged batch, which
//   duplicates those that an earlier leader stored.

import type { Partition } from '../port/index.ts';

/** The oldest entry is dropped at this limit. */
const ENTRIES_MAX = 10_000;
/** How long a refusal explains a sequence gap. Far above the time between two pipelined requests. */
const GAP_GRACE_MS = 10_000;

interface Producer {
  readonly producerId: number;
  readonly producerEpoch: number;
}

interface Refusal {
  readonly atMs: number;
  isFirstMissing: boolean;
}

export class RefusedBatches {
  readonly #refusals = new Map<string, Refusal>();

  add(partition: Partition, producer: Producer, baseSequence: number, nowMs: number): void {
    const key = keyOf(partition, producer);
    const isFirstMissing = baseSequence === 0 || this.#refusals.get(key)?.isFirstMissing === true;
    this.#refusals.delete(key);
    const [oldest] = this.#refusals.keys();
    if (oldest !== undefined && this.#refusals.size >= ENTRIES_MAX) this.#refusals.delete(oldest);
    this.#refusals.set(key, { atMs: nowMs, isFirstMissing });
  }

  /** Whether the producer's first batch was refused here and has not reached the log since. */
  isFirstMissing(partition: Partition, producer: Producer): boolean {
    const refusal = this.#refusals.size === 0 ? undefined : this.#refusals.get(keyOf(partition, producer));
    if (!refusal?.isFirstMissing) return false;
    const isKnown = partition
      .producers()
      .some(({ producerId, lastSequence }) => producerId === producer.producerId && lastSequence >= 0);
    if (isKnown) refusal.isFirstMissing = false;
    return !isKnown;
  }

  /** Whether a sequence gap is probably one that the producer's own retries will fill. */
  explainsGap(partition: Partition, producer: Producer, nowMs: number): boolean {
    const refusal = this.#refusals.get(keyOf(partition, producer));
    return refusal !== undefined && nowMs - refusal.atMs < GAP_GRACE_MS;
  }
}

function keyOf({ topicId, partition }: Partition, { producerId, producerEpoch }: Producer): string {
  return `${topicId}/${partition}/${producerId}/${producerEpoch}`;
}
