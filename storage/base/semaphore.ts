// A FIFO semaphore that bounds concurrent use of memory, threads and file descriptors.
import { assert } from './assert.ts';

export class Semaphore {
  readonly #permits: number;
  #availablePermits: number;
  /** Entries before `#head` have already been resumed. */
  readonly #waiters: (() => void)[] = [];
  #head = 0;

  constructor(permits: number) {
    this.#permits = permits;
    this.#availablePermits = permits;
  }

  get hasWaiters(): boolean {
    return this.#head < this.#waiters.length;
  }

  async run<Result>(work: () => Promise<Result>): Promise<Result> {
    await this.acquire();
    try {
      return await work();
    } finally {
      this.release();
    }
  }

  /** Takes every permit of an idle semaphore. The returned function releases them. */
  acquireAll(): () => void {
    assert(
      this.#availablePermits === this.#permits,
      `the semaphore is idle (${this.#permits - this.#availablePermits} of ${this.#permits} permits are in use)`,
    );
    this.#availablePermits = 0;
    let isHeld = true;
    return () => {
      assert(isHeld, 'the permits are released only once');
      isHeld = false;
      for (let permit = 0; permit < this.#permits; permit++) this.release();
    };
  }

  async acquire(): Promise<void> {
    if (this.#availablePermits > 0) this.#availablePermits--;
    else await new Promise<void>((resolve) => this.#waiters.push(resolve));
  }

  release(): void {
    const next = this.#waiters[this.#head++];
    // Compact in bulk, because shift() is linear with thousands of waiters.
    if (2 * this.#head >= this.#waiters.length) {
      this.#waiters.splice(0, this.#head);
      this.#head = 0;
    }
    if (next === undefined) this.#availablePermits++;
    else next();
  }
}
