// Selects the remainders that are stored with a persistent session, so that a later connection can finish them.
import { isLocalBridge } from '../../../mapping/bridge-names.ts';
import { outlastsConnection } from '../live/command-listener.ts';
import type { Session } from '../live/session.ts';
import { toLogPosition } from '../state-records/position-snapshot.ts';
import type { EndedSubscription } from '../state-records/subscription-record.ts';
import type { Remainder } from '../subscriptions/log-source.ts';

/** They share one record. */
const RECORD_BYTES_MAX = 128 * 1024;
/** Approximate size of a start and an end position. */
const RANGE_BYTES = 48;

export function storableRemainders(session: Session): Remainder[] {
  const { principal, remainders } = session;
  // A bridge unsubscribes when its operator removes a filter, whose messages must then stay on this hub.
  if (!outlastsConnection(session) || isLocalBridge(principal)) return [];
  let freeBytes = RECORD_BYTES_MAX;
  return remainders.filter(({ subscriptions, ranges }) => {
    let bytes = 0;
    for (const { filter } of subscriptions) bytes += Buffer.byteLength(filter) + ranges.size * RANGE_BYTES;
    if (bytes > freeBytes) return false;
    freeBytes -= bytes;
    return true;
  });
}

export function toEndedSubscriptions({ subscriptions, ranges }: Remainder): EndedSubscription[] {
  const ends = [...ranges].map(([source, { to }]) => toLogPosition(source, to));
  return subscriptions.map(({ filter, qos, noLocal, retainAsPublished, identifier, starts }) => ({
    filter,
    qos,
    noLocal,
    retainAsPublished,
    identifier,
    starts: [...ranges].map(([source, { from }]) =>
      toLogPosition(source, Math.max(from, starts.get(source) ?? 0)),
    ),
    ends,
  }));
}
