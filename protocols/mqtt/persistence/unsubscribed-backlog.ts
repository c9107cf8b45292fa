// The queued messages that a lagging session gives up with UNSUBSCRIBE, as section 3.10.4 allows.
import { isShared } from '../../mapping/topic-filter.ts';
import type { Dispatchers } from '../delivery/dispatchers.ts';
import type { StartedSubscription } from '../reader/matcher.ts';
import type { Session } from '../session/session.ts';
import { toLogPosition } from '../state-records/position-snapshot.ts';
import { scanSubscriptions } from '../subscriptions/deliveries.ts';
import { hasStarted } from '../subscriptions/session-subscription.ts';
import type { Backlog } from './ended-sessions.ts';

/** Call directly before the subscriptions end. The result does not change with the session. */
export function unsubscribedBacklog(
  dispatchers: Dispatchers,
  session: Session,
  filters: readonly string[],
): Backlog | undefined {
  const { queues } = dispatchers;
  const { clientId, principal, passedStamp } = session;
  const { cursors: lagging, limits } = queues.ofSession(session);
  const ending = new Set(filters.filter((filter) => !isShared(filter) && session.subscriptions.has(filter)));
  if (lagging.length === 0 || ending.size === 0) return undefined;
  const positions = lagging.map(({ source, offset }) => toLogPosition(source, offset));
  const queueOf = (names: readonly string[]) => {
    const subscriptions = dispatchers.storedSubscriptions(session, names);
    return queues.ofStored(clientId, { subscriptions, cursors: positions, passedStamp }, principal);
  };
  const ended = queueOf([...ending]);
  const remaining = queueOf(
    [...session.subscriptions.keys()].filter((filter) => !ending.has(filter)),
  ).subscriber;
  const originals = new Map(lagging.map((cursor) => [cursor.source.partition, cursor.copy()]));
  const cursors = ended.cursors.filter(({ source }) => originals.has(source.partition));
  for (const cursor of cursors) cursor.offlineEnd = originals.get(cursor.source.partition)!.offlineEnd;
  return {
    queue: { subscriber: ended.subscriber, cursors, limits },
    unacknowledged: [],
    replayEnds: session.replayEnds && new Map(session.replayEnds),
    isCurrent: true,
    keeps({ partition, offset, mqttTopic }) {
      const { source, end } = originals.get(partition)!;
      const isStarted = (subscription: StartedSubscription) => hasStarted(subscription, source, offset);
      // The dispatcher has yet to send the later records.
      return (
        offset >= end ||
        scanSubscriptions<unknown, StartedSubscription>(remaining, mqttTopic, isStarted) !== undefined
      );
    },
  };
}
