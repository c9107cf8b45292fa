// Admits each owner's large HTTP reads in FIFO order, as its share of the memory budget allows.
import type { Clock, Timer } from '../../../protocols/port/index.ts';

/** Other requests of the owner release memory without notifying the queue. */
const RECHECK_MS = 100;

export interface LargeRead {
  /** Whether the owner has room in the budget. */
  hasRoom(): boolean;
  /** Must charge the read's memory before it returns, so that the next read sees it. */
  start(): void;
}

interface OwnerReads {
  readonly waiting: Set<LargeRead>;
  readonly started: Set<LargeRead>;
  timer: Timer | undefined;
}

export class LargeReads {
  readonly #clock: Pick<Clock, 'setTimer'>;
  readonly #counters: { delays: number };
  readonly #owners = new Map<string, OwnerReads>();

  constructor(clock: Pick<Clock, 'setTimer'>, counters: { delays: number }) {
    this.#clock = clock;
    this.#counters = counters;
  }

  /** Starts the read at once if possible. One read per owner starts even without room, which guarantees progress. */
  add(owner: string, read: LargeRead): void {
    const reads = this.#owners.getOrInsertComputed(owner, () => ({
      waiting: new Set(),
      started: new Set(),
      timer: undefined,
    }));
    reads.waiting.add(read);
    this.#startWaiting(owner, reads);
    if (reads.waiting.has(read)) this.#counters.delays++;
  }

  /** Removes a waiting or started read. Release its memory first. */
  remove(owner: string, read: LargeRead): void {
    const reads = this.#owners.get(owner);
    if (reads?.waiting.delete(read) || reads?.started.delete(read)) this.#startWaiting(owner, reads);
  }

  #startWaiting(owner: string, reads: OwnerReads): void {
    const { waiting, started } = reads;
    for (const read of waiting) {
      if (started.size > 0 && !read.hasRoom()) break;
      waiting.delete(read);
      started.add(read);
      read.start();
    }
    reads.timer?.cancel();
    if (waiting.size > 0)
      reads.timer = this.#clock.setTimer(RECHECK_MS, () => this.#startWaiting(owner, reads));
    else if (started.size === 0) this.#owners.delete(owner);
  }
}
