// Holds work memory for one compressed batch, from its decompression until its append is acknowledged.
import type { WorkLease, WorkMemory } from '../../../storage/base/work-memory.ts';
import type { DecompressionGate } from './decompression-limits.ts';

/** The codec's chunks, its output and the log's write buffer. */
const COPIES = 3;

export class DecompressionLease implements DecompressionGate {
  readonly #memory: WorkMemory;
  readonly #owner: string;
  #lease: WorkLease | undefined;

  constructor(memory: WorkMemory, owner: string) {
    this.#memory = memory;
    this.#owner = owner;
  }

  run(outputBytes: number, decompress: () => Buffer | Promise<Buffer>): Buffer | Promise<Buffer> {
    this.release();
    const start = (lease: WorkLease) => {
      this.#lease = lease;
      return decompress();
    };
    const lease = this.#memory.reserve(this.#owner, COPIES * outputBytes);
    return lease instanceof Promise ? lease.then(start) : start(lease);
  }

  /** Keeps the memory of the write buffer until `acknowledged` settles. */
  keepUntil(acknowledged: Promise<unknown>, bytes: number): void {
    const lease = this.#lease;
    if (lease === undefined) return;
    this.#lease = undefined;
    lease.shrink(bytes);
    acknowledged.then(lease.release, lease.release);
  }

  release(): void {
    this.#lease?.release();
    this.#lease = undefined;
  }
}
