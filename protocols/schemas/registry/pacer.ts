// Limits each caller's share of the event loop for parsing and comparing schemas.

import { nextTurn } from '../../../storage/base/event-loop.ts';
import { KeyedMutex } from '../../../storage/base/keyed-mutex.ts';
import { delay } from '../../../storage/base/timeout.ts';
import type { Clock } from '../../port/index.ts';

/** A caller gets at most a fifth of the time. */
const PAUSE_FACTOR = 4;
/** A shorter step only yields, because other work then waits no longer than it does for an ordinary request. */
const SHORT_STEP_MS = 4;
/** A step also seems long if the process was suspended. */
const PAUSE_MAX_MS = 5000;

/** Runs one synchronous step, such as parsing a schema, after the caller's previous step and its pause. */
export type Pace = <Result>(step: () => Result) => Promise<Result>;

export class Pacer {
  readonly #clock: Pick<Clock, 'monotonic' | 'setTimer'>;
  readonly #steps = new KeyedMutex();

  constructor(clock: Pick<Clock, 'monotonic' | 'setTimer'>) {
    this.#clock = clock;
  }

  /** Returns the step's result at once. The pause delays the caller's next step, whichever request it belongs to. */
  run<Result>(caller: string, step: () => Result): Promise<Result> {
    return new Promise((resolve, reject) => {
      void this.#steps.run(caller, () => {
        const startMs = this.#clock.monotonic();
        try {
          resolve(step());
        } catch (error) {
          reject(error);
        }
        const elapsedMs = this.#clock.monotonic() - startMs;
        if (elapsedMs < SHORT_STEP_MS) return nextTurn();
        return delay(this.#clock, Math.min(PAUSE_FACTOR * elapsedMs, PAUSE_MAX_MS));
      });
    });
  }
}
