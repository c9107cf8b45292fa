// Where a subscription begins that asks for history: the user property `polylog.from` of SUBSCRIBE, or below version 5 a
// filter `$replay/<from>/<filter>`. `earliest`, an offset, a time in milliseconds or as ISO 8601, or how long ago.
import { mapConcurrently } from '../../storage/base/concurrently.ts';
import type { Hub, Partition } from '../port/index.ts';
import { parseTimeSpec } from '../time-spec.ts';

export const FROM_PROPERTY = 'polylog.from';
const FILTER_PREFIX = '$replay/';

/** A number from here on is a time, below it an offset: 2001-09-09 in milliseconds. */
const TIME_MIN = 1_000_000_000_000;
/** Partitions that are searched for a time at once. */
const SEARCHES = 16;

export type ReplayStart =
  | { readonly offset: number | 'latest'; readonly timeMs?: undefined }
  | { readonly timeMs: number; readonly offset?: undefined; readonly isLocal?: true };

/** Undefined when it says nothing of that. */
export function parseReplayStart(text: string, nowMs: number): ReplayStart | undefined {
  if (/^\d{1,15}$/.test(text)) {
    const number = Number(text);
    return number < TIME_MIN ? { offset: number } : { timeMs: number };
  }
  const time = parseTimeSpec(text, nowMs);
  if ('message' in time) return undefined;
  if (time.kind !== 'time') return { offset: time.kind === 'earliest' ? 0 : 'latest' };
  return time.isLocal ? { timeMs: time.timestampMs, isLocal: true } : { timeMs: time.timestampMs };
}

/** A filter without what it says of history. */
export function splitReplayFilter(filter: string): {
  readonly filter: string;
  readonly from: string | undefined;
} {
  if (!filter.startsWith(FILTER_PREFIX)) return { filter, from: undefined };
  const end = filter.indexOf('/', FILTER_PREFIX.length);
  if (end < 0) return { filter, from: undefined };
  return { filter: filter.slice(end + 1), from: filter.slice(FILTER_PREFIX.length, end) };
}

/** The first offset in each partition that the hub has now; rejects when a log cannot be read. */
export async function replayOffsets(hub: Hub, start: ReplayStart): Promise<Map<Partition, number>> {
  if (start.timeMs !== undefined && start.isLocal) {
    hub.log.warn('mqtt-replay-zone-assumed', { readAs: new Date(start.timeMs).toISOString() });
  }
  const partitions = hub.topics
    .list()
    .filter(({ internal }) => !internal)
    .flatMap((topic) => topic.partitions);
  const entries = await mapConcurrently(partitions, SEARCHES, async (partition) => {
    return [partition, Math.max(await offsetIn(partition, start), partition.logStartOffset)] as const;
  });
  return new Map(entries);
}

async function offsetIn(partition: Partition, start: ReplayStart): Promise<number> {
  if (start.offset === 'latest') return partition.highWatermark;
  if (start.offset !== undefined) return start.offset;
  if (partition.highWatermark === partition.logStartOffset) return partition.highWatermark;
  const found = await partition.offsetForTime(start.timeMs, 'highWatermark');
  return found?.offset ?? partition.highWatermark;
}
