// Shares each iteration of the event loop between owners. An owner may start requests for SLICE_MS after its first one
// in the iteration. Its further requests wait for a later iteration, in FIFO order.
import type { Clock } from '../port/index.ts';

const SLICE_MS = 4;

interface Slice {
  readonly startMs: number;
  readonly waiters: (() => void)[];
}

export class TurnScheduler {
  readonly #clock: Pick<Clock, 'monotonic'>;
  #slices = new Map<string, Slice>();

  constructor(clock: Pick<Clock, 'monotonic'>) {
    this.#clock = clock;
  }

  mayRun(owner: string, nowMs: number): boolean {
    return nowMs - this.#sliceOf(owner, nowMs).startMs < SLICE_MS;
  }

  /** Calls `resume` in a later iteration. */
  defer(owner: string, resume: () => void): void {
    this.#sliceOf(owner, this.#clock.monotonic()).waiters.push(resume);
  }

  /** Returns undefined if the owner may continue now. */
  wait(owner: string): Promise<void> | undefined {
    if (this.mayRun(owner, this.#clock.monotonic())) return undefined;
    return new Promise((resolve) => this.defer(owner, resolve));
  }

  #sliceOf(owner: string, nowMs: number): Slice {
    return this.#slices.get(owner) ?? this.#begin(owner, { startMs: nowMs, waiters: [] });
  }

  #begin(owner: string, slice: Slice): Slice {
    if (this.#slices.size === 0) setImmediate(() => this.#endIteration());
    this.#slices.set(owner, slice);
    return slice;
  }

  #endIteration(): void {
    const ended = this.#slices;
    this.#slices = new Map();
    for (const [owner, { waiters }] of ended) {
      if (waiters.length === 0) continue;
      void this.#resume(this.#begin(owner, { startMs: this.#clock.monotonic(), waiters }));
    }
  }

  async #resume({ startMs, waiters }: Slice): Promise<void> {
    do {
      waiters.shift()?.();
      // Lets the request's promises and its response run, so that their time counts.
      await new Promise((resolve) => process.nextTick(resolve));
    } while (waiters.length > 0 && this.#clock.monotonic() - startMs < SLICE_MS);
  }
}
