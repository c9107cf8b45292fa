import { onTestFinished, vi } from 'vitest';
import { timers } from '../../storage/base/timers.ts';

/**
 * Keeps the timers that a source file sets from firing during this test, and returns the mock that records them.
 * Other timers run as usual, because the process is shared with stores that earlier tests have abandoned.
 */
export function holdTimersOf(file) {
  const timer = { unref: () => timer, refresh: () => timer };
  const held = vi.fn(() => timer);
  const { setTimeout } = timers;
  const spy = vi
    .spyOn(timers, 'setTimeout')
    .mockImplementation((...args) => (new Error().stack.includes(file) ? held : setTimeout)(...args));
  onTestFinished(() => spy.mockRestore());
  return held;
}
