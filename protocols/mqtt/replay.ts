// Replay start positions, given by the SUBSCRIBE user property `polylog.from` or a `$replay/<from>/<filter>` filter.
// The start is `earliest`, `latest`, an offset, a timestamp (epoch seconds or milliseconds, or ISO 8601) or a duration before now.
import { mapConcurrently } from '../../storage/base/concurrently.ts';
import { isRecentTime, parseTimeSpec } from '../../storage/base/time-spec.ts';
import type { Scope } from '../mapping/scopes.ts';
import type { Hub, Partition } from '../port/index.ts';

export const FROM_PROPERTY = 'polylog.from';
const FILTER_PREFIX = '$replay/';

/** Numbers from this value (2001-09-09 in epoch milliseconds) are timestamps; smaller ones are offsets. */
const TIMESTAMP_MIN_MS = 1_000_000_000_000;
const CONCURRENT_LOOKUPS_MAX = 16;

export type ReplayStart =
  | { readonly offset: number | 'latest'; readonly timeMs?: undefined }
  | { readonly timeMs: number; readonly offset?: undefined; readonly isLocal?: true };

/** Returns undefined if the text is not a valid start. */
export function parseReplayStart(text: string, nowMs: number): ReplayStart | undefined {
  if (/^\d{1,15}$/.test(text)) {
    const number = Number(text);
    return number < TIMESTAMP_MIN_MS ? { offset: number } : { timeMs: number };
  }
  const time = parseTimeSpec(text, nowMs);
  if ('message' in time) return undefined;
  if (time.kind !== 'time') return { offset: time.kind === 'earliest' ? 0 : 'latest' };
  return time.isLocal ? { timeMs: time.timestampMs, isLocal: true } : { timeMs: time.timestampMs };
}

/** Splits off the `$replay/<from>/` prefix, if any. */
export function splitReplayFilter(filter: string): {
  readonly filter: string;
  readonly from: string | undefined;
} {
  if (!filter.startsWith(FILTER_PREFIX)) return { filter, from: undefined };
  const end = filter.indexOf('/', FILTER_PREFIX.length);
  if (end < 0) return { filter, from: undefined };
  return { filter: filter.slice(end + 1), from: filter.slice(FILTER_PREFIX.length, end) };
}

/** Resolves the start to an offset in every partition of the scope. Rejects if a log cannot be read. */
export async function replayOffsets(
  hub: Hub,
  requested: ReplayStart,
  scope: Scope,
): Promise<Map<Partition, number>> {
  const start = asUnixSeconds(requested, scope, hub.clock.now()) ?? requested;
  if (start.timeMs !== undefined && start.isLocal) {
    hub.log.warn('mqtt-replay-zone-assumed', { readAs: new Date(start.timeMs).toISOString() });
  }
  const offsets = new Map<Partition, number>();
  // The scope can widen during the lookups.
  for (let due = scope.partitions; due.length > 0; due = scope.partitions.filter((log) => !offsets.has(log)))
    await mapConcurrently(due, CONCURRENT_LOOKUPS_MAX, async (partition) => {
      offsets.set(partition, Math.max(await resolveStartOffset(partition, start), partition.logStartOffset));
    });
  return offsets;
}

function asUnixSeconds({ offset }: ReplayStart, scope: Scope, nowMs: number): ReplayStart | undefined {
  if (typeof offset !== 'number') return undefined;
  const timeMs = offset * 1000;
  return isRecentTime(timeMs, nowMs) && scope.partitions.every(({ highWatermark }) => offset > highWatermark)
    ? { timeMs }
    : undefined;
}

async function resolveStartOffset(partition: Partition, start: ReplayStart): Promise<number> {
  if (start.offset === 'latest') return partition.highWatermark;
  if (start.offset !== undefined) return start.offset;
  if (partition.highWatermark === partition.logStartOffset) return partition.highWatermark;
  const firstRecord = await partition.offsetForTime(start.timeMs, 'highWatermark', 'replay');
  return firstRecord?.offset ?? partition.highWatermark;
}
