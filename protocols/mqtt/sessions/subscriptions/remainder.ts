// The records that subscriptions had yet to receive when an UNSUBSCRIBE ended them.
import { matchesFilter } from '../../../mapping/topic-filter.ts';
import type { LogSource, Remainder, StartedSubscription } from './log-source.ts';
import { hasStarted } from './session-subscription.ts';

export const NO_REMAINDERS: readonly Remainder[] = [];

/** The ended subscriptions whose remainder includes the record. */
export function matchRemainders(
  remainders: readonly Remainder[],
  topic: string,
  source: LogSource,
  offset: number,
): StartedSubscription[] {
  return remainders.flatMap(({ subscriptions, ranges }) => {
    const range = ranges.get(source);
    if (range === undefined || offset < range.from || offset >= range.to) return [];
    return subscriptions.filter(
      (each) => matchesFilter(each.filter, topic) && hasStarted(each, source, offset),
    );
  });
}

/** While a session's remainders take more memory, UNSUBSCRIBE drops further ones. */
export const REMAINDER_BYTES_MAX = 128 * 1024;
const ITEM_BYTES = 128;

/** Approximate memory. */
export function remainderBytes(remainders: readonly Remainder[]): number {
  let bytes = 0;
  for (const { subscriptions, ranges } of remainders)
    bytes += subscriptions.reduce(
      (sum, { filter }) => sum + ITEM_BYTES + filter.length,
      ranges.size * ITEM_BYTES,
    );
  return bytes;
}
