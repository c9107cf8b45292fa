// Allocates producer IDs and log IDs that stay unique across crashes. IDs are reserved from a MetaStore counter in
// blocks, so most allocations need no I/O. A restart skips the rest of the block.
import type { MetaStore } from '../../storage/index.ts';

export class BlockIdAllocator {
  readonly #metaStore: MetaStore;
  readonly #counter: string;
  readonly #blockSize: number;
  #next = 0;
  #end = 0;
  #refilling: Promise<void> | undefined;

  constructor(metaStore: MetaStore, counter: string, blockSize: number) {
    this.#metaStore = metaStore;
    this.#counter = counter;
    this.#blockSize = blockSize;
  }

  /** Rejects with StorageError if a block cannot be reserved. */
  async allocate(): Promise<number> {
    while (this.#next === this.#end) {
      this.#refilling ??= this.#refill().finally(() => {
        this.#refilling = undefined;
      });
      await this.#refilling;
    }
    return this.#next++;
  }

  /** The IDs are not necessarily consecutive. */
  async allocateMany(count: number): Promise<readonly number[]> {
    const ids: number[] = [];
    while (ids.length < count) ids.push(await this.allocate());
    return ids;
  }

  async #refill(): Promise<void> {
    this.#next = await this.#metaStore.allocate(this.#counter, this.#blockSize);
    this.#end = this.#next + this.#blockSize;
  }
}
