// Opens a log store with the system clock for the storage benchmarks.
import { join } from 'node:path';
import { type LogStore, openLogStore } from '../../storage/index.ts';
import { THROTTLE_PAUSE_MAX_MS } from '../../storage/limits.ts';

export const clock = {
  now: () => Date.now(),
  monotonic: () => performance.now(),
  setTimer: (delayMs: number, callback: () => void) => {
    const timer = setTimeout(callback, delayMs);
    // A throttle's pause may be the only pending work. Periodic timers must not keep the process alive.
    if (delayMs > THROTTLE_PAUSE_MAX_MS) timer.unref();
    return { cancel: () => clearTimeout(timer) };
  },
};

const log = { debug: () => {}, info: () => {}, warn: console.warn, error: console.error };

let uuids = 0;

type StoreOptions = Parameters<typeof openLogStore>[0];

/** Opens a store in `<directory>/data`. */
export function openBenchStore(directory: string, overrides: Partial<StoreOptions> = {}): Promise<LogStore> {
  return openLogStore({
    ...{ directory: join(directory, 'data'), nodeId: 1, clock, log },
    random: { uuid: () => `00000000-0000-4000-8000-${String(++uuids).padStart(12, '0')}` },
    ...overrides,
  });
}
