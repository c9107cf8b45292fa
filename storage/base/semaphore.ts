// A semaphore that bounds concurrent use of memory, threads and file descriptors. It is FIFO for each owner, and
// owners take turns.
import { assert } from './assert.ts';
import { FairQueue } from './fair-queue.ts';

export class Semaphore {
  readonly #permits: number;
  readonly #bytesMax: number;
  /** Undefined while nobody waits. */
  #waiters: FairQueue<{ readonly bytes: number; readonly resume: () => void }> | undefined;
  #held = 0;
  #bytes = 0;

  /** @param bytesMax a second limit, on the holders' bytes. The last holder that was admitted may exceed it. */
  constructor(permits: number, bytesMax = Number.POSITIVE_INFINITY) {
    this.#permits = permits;
    this.#bytesMax = bytesMax;
  }

  get hasWaiters(): boolean {
    return this.#waiters !== undefined;
  }

  get bytes(): number {
    return this.#bytes;
  }

  async run<Result>(work: () => Promise<Result>, owner?: string, bytes = 0): Promise<Result> {
    await this.acquire(owner, bytes);
    try {
      return await work();
    } finally {
      this.release(bytes);
    }
  }

  /** Takes every permit of an idle semaphore. The returned function releases them. */
  acquireAll(): () => void {
    assert(this.#held === 0, `the semaphore is idle (${this.#held} of ${this.#permits} permits are in use)`);
    this.#held = this.#permits;
    let isHeld = true;
    return () => {
      assert(isHeld, 'the permits are released only once');
      isHeld = false;
      for (let permit = 0; permit < this.#permits; permit++) this.release();
    };
  }

  async acquire(owner?: string, bytes = 0): Promise<void> {
    if (this.#hasRoom()) return this.#count(1, bytes);
    await new Promise<void>((resume) => {
      this.#waiters ??= new FairQueue();
      this.#waiters.add(owner, { bytes, resume });
    });
  }

  /** @param bytes as passed to {@link acquire} */
  release(bytes = 0): void {
    this.#count(-1, -bytes);
    while (this.#waiters !== undefined && this.#hasRoom()) {
      const next = this.#waiters.shift()!;
      if (this.#waiters.isEmpty) this.#waiters = undefined;
      this.#count(1, next.bytes);
      next.resume();
    }
  }

  #hasRoom(): boolean {
    return this.#held < this.#permits && this.#bytes < this.#bytesMax;
  }

  #count(permits: number, bytes: number): void {
    this.#held += permits;
    this.#bytes += bytes;
  }
}
