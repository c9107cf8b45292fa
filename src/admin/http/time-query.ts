// Parses times for the admin API. Unlike `parseTimeSpec`, it accepts `max-timestamp`.
import { parseTimeSpec } from '../../../storage/base/time-spec.ts';
import type { InvalidTime, LocalZone } from '../../../storage/base/time-text.ts';

export type TimeQuery =
  | { readonly kind: 'earliest' | 'latest' | 'max-timestamp'; readonly query: string }
  | { readonly kind: 'time'; readonly query: string; readonly timestampMs: number };

export const TIME_FORMS =
  'earliest, latest, max-timestamp, now, -1h, 2026-09-01, 2026-09-01T00:00:00Z or Unix time';

export function parseTimeQuery(query: string, nowMs: number, zone?: LocalZone): TimeQuery | InvalidTime {
  if (query.toLowerCase() === 'max-timestamp') return { kind: 'max-timestamp', query };
  const time = parseTimeSpec(query, nowMs, zone);
  return 'message' in time ? time : { ...time, query };
}
