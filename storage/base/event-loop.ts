// Cooperative scheduling for long-running work.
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

const SHORT_SLICES = 32;
const SHORT_SLICES_PER_SLICE = 8;

/**
 * Whether background work should yield after `count` items. Its first slices are short, so that it barely delays messages.
 * The others have the full length, so that long work still ends soon when every turn is busy.
 */
export function endsSlice(count: number, length: number): boolean {
  const shortLength = Math.ceil(length / SHORT_SLICES_PER_SLICE);
  return count % (count <= SHORT_SLICES * shortLength ? shortLength : length) === 0;
}

/** Yields `items` in slices of `length`, with a turn of the event loop between two slices. */
export async function* inSlices<Item>(
  items: readonly Item[],
  length: number,
): AsyncGenerator<readonly Item[]> {
  for (let start = 0; start < items.length; start += length) {
    if (start > 0) await nextTurn();
    yield items.slice(start, start + length);
  }
}
