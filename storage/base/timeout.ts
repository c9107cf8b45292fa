import type { Clock } from './environment.ts';

export type Deadline = 'deadline';
type Timers = Pick<Clock, 'setTimer'>;

/** Resolves to 'deadline' if the work takes too long; the work continues. A timeout of 0 or less means no limit. */
export async function withDeadline<T>(
  clock: Timers,
  timeoutMs: number,
  work: Promise<T>,
): Promise<T | Deadline> {
  if (timeoutMs <= 0) return work;
  return new Promise((resolve, reject) => {
    const timer = clock.setTimer(timeoutMs, () => resolve('deadline'));
    work.then(resolve, reject).finally(() => timer.cancel());
  });
}

export function delay(clock: Timers, delayMs: number): Promise<void> {
  return new Promise((resolve) => clock.setTimer(delayMs, resolve));
}

const KEEP_ALIVE_TIMERS: Timers = {
  setTimer(delayMs, callback) {
    const handle = setTimeout(callback, delayMs);
    return { cancel: () => clearTimeout(handle) };
  },
};

/** Waits for a shutdown step and never rejects. Its timer keeps the process alive, so later steps run if this one hangs. */
export function settledWithin(
  work: Promise<unknown>,
  limitMs: number,
): Promise<'settled' | Deadline | { readonly error: unknown }> {
  const settled = work.then(() => 'settled' as const);
  return withDeadline(KEEP_ALIVE_TIMERS, Math.max(1, limitMs), settled).catch((error) => ({ error }));
}
