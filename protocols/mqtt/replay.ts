// Replay start positions, given by the SUBSCRIBE user property `polylog.from` or a `$replay/<from>/<filter>` filter.
// The start is `earliest`, `latest`, an offset, a time or a duration before now.
import { mapConcurrently } from '../../storage/base/concurrently.ts';
import { parseTimeSpec } from '../../storage/base/time-spec.ts';
import { type InvalidTime, UTC } from '../../storage/base/time-text.ts';
import type { Scope } from '../mapping/scopes.ts';
import type { Hub, Partition } from '../port/index.ts';
import { hasOffset, unixTimeInsteadOfOffset } from '../records/offset-or-time.ts';

export const FROM_PROPERTY = 'polylog.from';
const FILTER_PREFIX = '$replay/';

/** Numbers from this value (2001-09-09 in epoch milliseconds) are timestamps of any age, unless a log has them as offsets. */
const TIMESTAMP_MIN_MS = 1_000_000_000_000;
const CONCURRENT_LOOKUPS_MAX = 16;
const HALF_YEAR_MS = 182 * 86_400_000;

export type ReplayStart =
  | { readonly offset: number | 'latest'; readonly timeMs?: undefined }
  | { readonly timeMs: number; readonly offset?: undefined };

export function parseReplayStart(text: string, nowMs: number): ReplayStart | InvalidTime {
  if (/^\d{1,13}$/.test(text)) return { offset: Number(text) };
  // On any other hub, the client may mean its own zone, the hub's or UTC.
  const time = parseTimeSpec(text, nowMs, isSystemZoneUtc(nowMs) ? UTC : undefined);
  if ('message' in time) return time;
  return time.kind === 'time'
    ? { timeMs: time.timestampMs }
    : { offset: time.kind === 'earliest' ? 0 : 'latest' };
}

/** Temporal cannot name the zone if TZ is empty, a path or a POSIX zone such as CST-8. */
function isSystemZoneUtc(nowMs: number): boolean {
  return [nowMs, nowMs + HALF_YEAR_MS].every((timeMs) => new Date(timeMs).getTimezoneOffset() === 0);
}

/** Why the start is invalid, for the reason string of a SUBACK. */
export function invalidStartReason(from: string | undefined, nowMs: number): string | undefined {
  const start = from === undefined ? undefined : parseReplayStart(from, nowMs);
  if (start === undefined || !('message' in start)) return undefined;
  // A topic filter cannot contain the plus sign of an offset.
  const hint =
    'cause' in start && start.cause === 'no-zone' ? 'write it in UTC, and end it with Z' : start.hint;
  return `Invalid replay start: ${start.message}${hint === undefined ? '' : `; ${hint}`}`;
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
  const start = asUnixTime(requested, scope, hub.clock.now()) ?? requested;
  const offsets = new Map<Partition, number>();
  // The scope can widen during the lookups.
  for (let due = scope.partitions; due.length > 0; due = scope.partitions.filter((log) => !offsets.has(log)))
    await mapConcurrently(due, CONCURRENT_LOOKUPS_MAX, async (partition) => {
      offsets.set(partition, Math.max(await resolveStartOffset(partition, start), partition.logStartOffset));
    });
  return offsets;
}

function asUnixTime({ offset }: ReplayStart, { partitions }: Scope, nowMs: number): ReplayStart | undefined {
  if (typeof offset !== 'number') return undefined;
  if (offset >= TIMESTAMP_MIN_MS)
    return partitions.some((partition) => hasOffset(partition, offset)) ? undefined : { timeMs: offset };
  const timeMs = unixTimeInsteadOfOffset(offset, partitions, nowMs);
  return timeMs === undefined ? undefined : { timeMs };
}

async function resolveStartOffset(partition: Partition, start: ReplayStart): Promise<number> {
  if (start.offset === 'latest') return partition.highWatermark;
  if (start.offset !== undefined) return start.offset;
  if (partition.highWatermark === partition.logStartOffset) return partition.highWatermark;
  const firstRecord = await partition.offsetForTime(start.timeMs, 'highWatermark', 'replay');
  return firstRecord?.offset ?? partition.highWatermark;
}
