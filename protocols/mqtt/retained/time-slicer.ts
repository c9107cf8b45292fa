// Splits long-running work into time slices, starting at most one per event-loop iteration across all callers. However
// many clients fetch retained messages, other traffic waits for only one slice.
import type { Clock } from '../../port/index.ts';

const SLICE_MS = 4;
/** Slices that may wait on disk reads at once. More would delay writes. */
const ACTIVE_MAX = 2;

export class TimeSlicer {
  readonly #clock: Clock;
  readonly #waiting: (() => void)[] = [];
  #active = 0;
  #startedMs = 0;
  #scheduled = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Resolves when the caller's slice starts. The caller must then call {@link end}. */
  begin(): Promise<void> {
    return new Promise((resolve) => {
      this.#waiting.push(resolve);
      this.#schedule();
    });
  }

  /** Whether the most recently started slice has used up its time. */
  get isOver(): boolean {
    return this.#clock.monotonic() - this.#startedMs >= SLICE_MS;
  }

  end(): void {
    this.#active--;
    this.#schedule();
  }

  #schedule(): void {
    if (this.#scheduled || this.#waiting.length === 0 || this.#active >= ACTIVE_MAX) return;
    this.#scheduled = true;
    setImmediate(() => {
      this.#scheduled = false;
      const next = this.#waiting.shift();
      if (next === undefined) return;
      this.#active++;
      this.#startedMs = this.#clock.monotonic();
      next();
      this.#schedule();
    });
  }
}
