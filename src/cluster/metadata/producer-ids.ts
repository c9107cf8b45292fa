// Allocates producer IDs from blocks reserved in advance, so that new producers can start while etcd is unreachable.
import { assert } from '../../../storage/base/assert.ts';
import { PRODUCER_ID_BLOCK } from '../../hub/limits.ts';
import type { ClusterStore } from '../etcd/cluster-store.ts';

/** Nodes forward under an allocated ID plus this offset, which the counter never reaches. */
export const FORWARDING_ID_MIN = 2 ** 52;

export class ProducerIds {
  readonly #metadata: ClusterStore;
  readonly #reserved: number[] = [];
  #refilling: Promise<void> | undefined;

  constructor(metadata: ClusterStore) {
    this.#metadata = metadata;
  }

  /** Reserves another block. Rejects with StorageError. */
  refill(): Promise<void> {
    this.#refilling ??= this.#metadata
      .allocate('producer-id', PRODUCER_ID_BLOCK)
      .then((first) => {
        for (let index = 0; index < PRODUCER_ID_BLOCK; index++) this.#reserved.push(first + index);
        assert(this.#reserved.length <= 2 * PRODUCER_ID_BLOCK, '#reserved holds at most two blocks');
      })
      .finally(() => {
        this.#refilling = undefined;
      });
    return this.#refilling;
  }

  /** Rejects with StorageError if no ID is left and etcd is unreachable. */
  async allocate(): Promise<number> {
    while (this.#reserved.length === 0) await this.refill();
    // The next allocation repeats a failed prefetch.
    if (this.#reserved.length <= PRODUCER_ID_BLOCK) this.refill().catch(() => {});
    return this.#reserved.shift()!;
  }
}
