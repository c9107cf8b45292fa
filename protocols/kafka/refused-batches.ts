// Remembers the producers that this node has refused with a retriable error, for example during an election or on a full
// disk. The refusal can end between two pipelined batches, and the later batch then needs care:
//
// - A log accepts any sequence number from a producer that it does not know, because producer state expires. A second
//   batch could therefore overtake the first.
// - If a gap follows an unacknowledged batch, librdkafka bumps its epoch and resends all unacknowledged batches, which
//   duplicates any that were stored. A transactional producer must abort instead. See
//   `rd_kafka_handle_idempotent_Produce_error`.

import type { Clock, Partition } from '../port/index.ts';

/** The oldest entry is dropped at this limit. */
const ENTRIES_MAX = 10_000;
/** How long a refusal explains a sequence gap. Far above the time between two pipelined requests. */
const GAP_GRACE_MS = 10_000;
/** How long a refused first batch is awaited. Later, an unknown producer is more likely one whose state has expired. */
const FIRST_BATCH_WAIT_MS = 600_000;

interface Producer {
  readonly producerId: number;
  readonly producerEpoch: number;
}

interface ProducerBatch extends Producer {
  readonly baseSequence: number;
}

/** A sequence gap, and the monotonic time at which the log found it. */
export interface Gap {
  readonly partition: Partition;
  readonly producer: Producer;
  readonly atMs: number;
}

interface Refusal {
  readonly atMs: number;
  /** When the first batch was last refused. Undefined once the log knows the producer. */
  firstBatchAtMs: number | undefined;
}

export class RefusedBatches {
  readonly #clock: Pick<Clock, 'monotonic'>;
  readonly #refusals = new Map<string, Refusal>();

  constructor(clock: Pick<Clock, 'monotonic'>) {
    this.#clock = clock;
  }

  add(partition: Partition, batch: ProducerBatch): void {
    const key = keyOf(partition, batch);
    const atMs = this.#clock.monotonic();
    const firstBatchAtMs = batch.baseSequence === 0 ? atMs : this.#refusals.get(key)?.firstBatchAtMs;
    this.#refusals.delete(key);
    if (this.#refusals.size >= ENTRIES_MAX) this.#refusals.delete(this.#refusals.keys().next().value!);
    this.#refusals.set(key, { atMs, firstBatchAtMs });
  }

  /** Ends the wait for a first batch, so that the producer may continue even if the log evicts its state. */
  onFirstAppended(partition: Partition, producer: Producer): void {
    const refusal = this.#find(partition, producer);
    if (refusal !== undefined) refusal.firstBatchAtMs = undefined;
  }

  /** Whether the producer's first batch was recently refused here and has not reached the log since. */
  isFirstMissing(partition: Partition, producer: Producer): boolean {
    const refusal = this.#find(partition, producer);
    if (refusal?.firstBatchAtMs === undefined) return false;
    if (this.#clock.monotonic() - refusal.firstBatchAtMs >= FIRST_BATCH_WAIT_MS) return false;
    const isKnown = partition
      .producers()
      .some(({ producerId, lastSequence }) => producerId === producer.producerId && lastSequence >= 0);
    if (isKnown) refusal.firstBatchAtMs = undefined;
    return !isKnown;
  }

  /** Whether the producer's own retries will probably fill the gap. */
  explains(gap: Gap): boolean {
    const refusal = this.#find(gap.partition, gap.producer);
    return refusal !== undefined && gap.atMs - refusal.atMs < GAP_GRACE_MS;
  }

  #find(partition: Partition, producer: Producer): Refusal | undefined {
    return this.#refusals.size === 0 ? undefined : this.#refusals.get(keyOf(partition, producer));
  }
}

function keyOf({ topicId, partition }: Partition, { producerId, producerEpoch }: Producer): string {
  return `${topicId}/${partition}/${producerId}/${producerEpoch}`;
}
