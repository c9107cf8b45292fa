// Keeps the stored messages of a name's previous device from a device that started with nothing.

import type { Hub, LastValue, Principal } from '../port/index.ts';
import { deviceTopicsOf } from './device-topics.ts';
import { intersects } from './pattern.ts';
import { filterPattern } from './reach.ts';
import { matchesFilter } from './topic-filter.ts';

/** The earliest time from which the user may replay these filters. Undefined if there is no limit. */
export function replayFloorMs(
  hub: Hub,
  { name }: Principal,
  requests: readonly { readonly filter: string }[],
): number | undefined {
  const startMs = hub.users.deviceLogins?.historyStartMs(name);
  if (startMs === undefined) return undefined;
  const own = deviceTopicsOf(hub.settings).ownFilters(name).map(filterPattern);
  const hasOwn = requests.some(({ filter }) => own.some((each) => intersects(each, filterPattern(filter))));
  return hasOwn ? startMs : undefined;
}

/** Returns the test for the last values that the user must not get. Undefined if there are none. */
export function predecessorsValues(
  hub: Hub,
  { name }: Principal,
): ((value: LastValue) => boolean) | undefined {
  const startMs = hub.users.deviceLogins?.historyStartMs(name);
  if (startMs === undefined) return undefined;
  const own = deviceTopicsOf(hub.settings).ownFilters(name);
  return ({ topic, timestampMs }) => timestampMs < startMs && own.some((each) => matchesFilter(each, topic));
}
