// Waits and calls that end when a sink stops.
import type { Clock } from '../../../protocols/port/index.ts';
import { formatDuration } from '../../../storage/base/time-spec.ts';
import { TargetOutage, TargetTimeout } from './writer.ts';

export class Cancellation {
  readonly #clock: Clock;
  /** One per wait or call in progress. An EventTarget would be slow with one listener per partition. */
  readonly #listeners = new Set<() => void>();
  #isCancelled = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get isCancelled(): boolean {
    return this.#isCancelled;
  }

  cancel(): void {
    this.#isCancelled = true;
    for (const listener of this.#listeners) listener();
  }

  /**
   * Resolves after the delay, on cancellation, or when `subscribe` calls back.
   * @param subscribe returns the function that unsubscribes
   */
  wait(delayMs: number | undefined, subscribe?: (wake: () => void) => () => void): Promise<void> {
    if (this.#isCancelled) return Promise.resolve();
    return new Promise((resolve) => {
      const wake = (): void => {
        this.#listeners.delete(wake);
        timer?.cancel();
        unsubscribe?.();
        resolve();
      };
      const timer = delayMs === undefined ? undefined : this.#clock.setTimer(delayMs, wake);
      const unsubscribe = subscribe?.(wake);
      this.#listeners.add(wake);
    });
  }

  /** Aborts the call at the timeout or on cancellation, and rejects then even if the call ignores its signal. */
  async call<Result>(
    timeoutMs: number | undefined,
    work: (signal: AbortSignal) => Promise<Result>,
  ): Promise<Result> {
    const stopped = () => new TargetOutage('The sink has stopped.');
    if (this.#isCancelled) throw stopped();
    const controller = new AbortController();
    let abort!: (reason: Error) => void;
    const aborted = new Promise<never>((_, reject) => {
      abort = (reason) => {
        reject(reason);
        controller.abort(reason);
      };
    });
    const onCancel = (): void => abort(stopped());
    const timer =
      timeoutMs === undefined
        ? undefined
        : this.#clock.setTimer(timeoutMs, () =>
            abort(new TargetTimeout(`The target did not respond within ${formatDuration(timeoutMs)}.`)),
          );
    this.#listeners.add(onCancel);
    try {
      return await Promise.race([aborted, work(controller.signal)]);
    } finally {
      timer?.cancel();
      this.#listeners.delete(onCancel);
    }
  }
}
