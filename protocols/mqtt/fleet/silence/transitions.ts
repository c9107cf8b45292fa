// Decides when one device's silence starts and ends, and what must be stored for it. It does no I/O.
import type {
  Silence,
  SilenceEnd,
  SilenceEvent,
  SilenceRecord,
} from '../../sessions/state-records/silence-record.ts';

/** With this many events waiting, a silence that starts and ends meanwhile gets none. */
const EVENTS_MAX = 8;

export interface Observation {
  /** Undefined if the device is never silent. */
  readonly limitMs: number | undefined;
  readonly isRemoved: boolean;
  /** The arrival stamp from which the limit counts, and its time. The stamp is 0 before the count has started. */
  readonly stamp: number;
  readonly stampMs: number;
  /** Whether that stamp is that of a reading in the log, and so needs no record. */
  readonly isInLog: boolean;
  readonly ageMs: number;
  /** Whether the hub would have seen a reading within the limit. */
  readonly couldReport: boolean;
}

/** Returns `stored` itself if nothing changes, and undefined if the device needs no record. */
export function nextRecord(
  stored: SilenceRecord | undefined,
  seen: Observation,
  nowMs: number,
  hasEvents: boolean,
): SilenceRecord | undefined {
  let { silence, events = [] } = stored ?? {};
  const end = silence && endOf(stored!.stamp, silence, seen);
  if (end !== undefined) {
    if (hasEvents) events = withEvent(events, { ...silence!, atMs: nowMs, end });
    silence = undefined;
  } else if (silence === undefined && isOverdue(seen) && seen.couldReport) {
    silence = { sinceMs: seen.stampMs, limitMs: seen.limitMs! };
    if (hasEvents) events = withEvent(events, { ...silence, atMs: nowMs });
  }
  const isCounted = seen.limitMs !== undefined && !seen.isRemoved;
  const stamp = silence !== undefined || (isCounted && !seen.isInLog) ? seen.stamp : 0;
  if (stamp === 0 && events.length === 0) return undefined;
  return stamp === stored?.stamp && silence === stored.silence ? stored : { stamp, silence, events };
}

function isOverdue({ limitMs, isRemoved, stamp, ageMs }: Observation): boolean {
  return limitMs !== undefined && !isRemoved && stamp > 0 && ageMs >= limitMs;
}

function endOf(stamp: number, silence: Silence, seen: Observation): SilenceEnd | undefined {
  if (seen.isRemoved) return 'removed';
  if (seen.stamp > stamp) return 'reading';
  const isRaised = (seen.limitMs ?? Number.POSITIVE_INFINITY) > silence.limitMs;
  return isRaised && !isOverdue(seen) ? 'limit-changed' : undefined;
}

/** Starts and ends alternate, so dropping two keeps the last event correct. */
function withEvent(events: readonly SilenceEvent[], event: SilenceEvent): SilenceEvent[] {
  return events.length < EVENTS_MAX ? [...events, event] : events.slice(0, -1);
}

export function eventJson(clientId: string, { atMs, end, sinceMs, limitMs }: SilenceEvent): string {
  return JSON.stringify({
    event: end === undefined ? 'silence-started' : 'silence-ended',
    clientId,
    time: new Date(atMs).toISOString(),
    timestampMs: atMs,
    reason: end,
    silentSinceMs: sinceMs,
    limitMs,
  });
}
