// Sizes each connection's table of outgoing topic aliases, so that it shrinks as the number of clients grows.
import type { MqttOptions } from '../../options.ts';

const ENTRIES_MIN = 4;
const ENTRIES_MAX = 256;
/** Longer topics get no alias. */
export const CACHED_TOPIC_BYTES_MAX = 256;

export function cacheEntriesPerClient({ clientCacheEntriesMax }: MqttOptions, clientCount: number): number {
  return Math.max(ENTRIES_MIN, Math.min(ENTRIES_MAX, Math.floor(clientCacheEntriesMax / (clientCount + 1))));
}
