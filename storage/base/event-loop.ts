// Waits for turns of the event loop. Bulk work uses scheduler.ts instead.
import { timers } from './timers.ts';

/** Resolves after pending I/O callbacks have run. */
export function nextTurn(): Promise<void> {
  return new Promise((resolve) => timers.setImmediate(resolve));
}

/**
 * Resolves when this thread has read the input, including EOF, that its sockets have received so far. The first turn may
 * end without polling. libuv stops at a short read, so data and EOF then take one poll each.
 */
export async function pollSockets(): Promise<void> {
  for (let turn = 0; turn < 3; turn++) await nextTurn();
}
