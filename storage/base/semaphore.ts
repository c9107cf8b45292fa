// A FIFO semaphore that bounds concurrent use of memory, threads and file descriptors.
import { assert } from './assert.ts';

export class Semaphore {
  readonly #permits: number;
  #free: number;
  /** Entries before `#head` have already been resumed. */
  readonly #waiting: (() => void)[] = [];
  #head = 0;

  constructor(permits: number) {
    this.#permits = permits;
    this.#free = permits;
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
      this.#free === this.#permits,
      `the semaphore is idle (${this.#permits - this.#free} of ${this.#permits} permits are in use)`,
    );
    this.#free = 0;
    let isHeld = true;
    return () => {
      assert(isHeld, 'the permits are released only once');
      isHeld = false;
      for (let permit = 0; permit < this.#permits; permit++) this.release();
    };
  }

  async acquire(): Promise<void> {
    if (this.#free > 0) this.#free--;
    else await new Promise<void>((resolve) => this.#waiting.push(resolve));
  }

  release(): void {
    const next = this.#waiting[this.#head++];
    // Compact in bulk, because shift() is linear with thousands of waiters.
    if (2 * this.#head >= this.#waiting.length) {
      this.#waiting.splice(0, this.#head);
      this.#head = 0;
    }
    if (next === undefined) this.#free++;
    else next();
  }
}
