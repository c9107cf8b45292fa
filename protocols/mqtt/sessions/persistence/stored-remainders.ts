// Selects the remainders that are stored with a persistent session, so that a later connection can finish them.
import { sum } from '../../../../storage/base/sum.ts';
import { outlastsConnection } from '../live/command-listener.ts';
import type { Session } from '../live/session.ts';
import { toLogPosition } from '../state-records/position-snapshot.ts';
import type { EndedSubscription } from '../state-records/subscription-record.ts';
import type { Remainder } from '../subscriptions/log-source.ts';
import { REMAINDER_BYTES_MAX, remainderBytes } from '../subscriptions/remainder.ts';

/** They share one record. */
const RECORD_BYTES_MAX = 128 * 1024;
/** Approximate size of a start and an end position. */
const RANGE_BYTES = 48;

export function storableRemainders(session: Session): Remainder[] {
  if (!outlastsConnection(session)) return [];
  let freeBytes = RECORD_BYTES_MAX;
  return session.remainders.filter(({ subscriptions, ranges }) => {
    const bytes = storedBytes(subscriptions, ranges.size);
    if (bytes > freeBytes) return false;
    freeBytes -= bytes;
    return true;
  });
}

/** Whether the session can keep its queued messages after it has unsubscribed from these filters. */
export function canStoreRemainder({ remainders, lag }: Session, filters: readonly string[]): boolean {
  const usedBytes = sum(remainders, ({ subscriptions, ranges }) => storedBytes(subscriptions, ranges.size));
  const ended = filters.map((filter) => ({ filter }));
  const bytes = storedBytes(ended, lag?.scope?.partitions.length ?? 0);
  const hasRoom = usedBytes + bytes <= RECORD_BYTES_MAX && remainderBytes(remainders) <= REMAINDER_BYTES_MAX;
  return hasRoom || !lag?.queueCursors().length;
}

function storedBytes(subscriptions: readonly { readonly filter: string }[], partitionCount: number): number {
  return sum(subscriptions, ({ filter }) => Buffer.byteLength(filter) + partitionCount * RANGE_BYTES);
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
