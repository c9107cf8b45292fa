// Waits for new records.
import type { Clock, Partition } from '../port/index.ts';

interface WaitOptions {
  /** Checked at each advance, which ends the wait only if it returns true. */
  readonly until?: () => boolean;
  readonly signal?: AbortSignal | undefined;
}

/** Resolves when the partition advances or changes its leader, after `timeoutMs`, or when the signal aborts. */
export function nextAdvance(
  clock: Clock,
  partition: Partition | undefined,
  timeoutMs: number,
  { until, signal }: WaitOptions = {},
): Promise<void> {
  if (timeoutMs <= 0 || signal?.aborted) return Promise.resolve();
  return new Promise((resolve) => {
    const end = (): void => {
      timer.cancel();
      unsubscribe?.();
      signal?.removeEventListener('abort', end);
      resolve();
    };
    const timer = clock.setTimer(timeoutMs, end);
    const unsubscribe = partition?.onAdvance(() => {
      if (until?.() ?? true) end();
    });
    signal?.addEventListener('abort', end);
  });
}
