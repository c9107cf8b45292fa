// The queued messages that a session gives up after UNSUBSCRIBE, as section 3.10.4 allows.

import type { Session } from '../../sessions/live/session.ts';
import { toLogPosition } from '../../sessions/state-records/position-snapshot.ts';
import { scanSubscriptions } from '../../sessions/subscriptions/deliveries.ts';
import {
  type Remainder,
  type StartedSubscription,
  sessionCursor,
} from '../../sessions/subscriptions/log-source.ts';
import { matchRemainders } from '../../sessions/subscriptions/remainder.ts';
import { hasStarted } from '../../sessions/subscriptions/session-subscription.ts';
import type { Dispatchers } from '../dispatch/dispatchers.ts';
import type { Backlog } from './ended-sessions.ts';

/** The readable, unsent messages that only `dropped` matches. The result does not change with the session. */
export function unsubscribedBacklog(
  dispatchers: Dispatchers,
  session: Session,
  dropped: readonly Remainder[],
): Backlog | undefined {
  const { queues } = dispatchers;
  const { clientId, principal, passedStamp } = session;
  const sources = new Map(
    dropped.flatMap(({ ranges }) => [...ranges.keys()].map((source) => [source.partition, source] as const)),
  );
  const positions = [...sources.values()].map((source) => {
    const starts = dropped.flatMap(({ ranges }) => ranges.get(source)?.from ?? []);
    return toLogPosition(source, Math.max(sessionCursor(session, source), Math.min(...starts)));
  });
  const subscriptions = dropped.flatMap((remainder) =>
    remainder.subscriptions.map((each) => ({ ...each, starts: [] })),
  );
  const ended = queues.ofStored(clientId, { subscriptions, cursors: positions, passedStamp }, principal);
  const cursors = ended.cursors.filter(({ source }) => sources.has(source.partition));
  if (cursors.length === 0) return undefined;
  const { cursors: lagging, limits } = queues.ofSession(session);
  const offlineEnds = new Map(lagging.map(({ source, offlineEnd }) => [source.partition, offlineEnd]));
  for (const cursor of cursors) cursor.offlineEnd = offlineEnds.get(cursor.source.partition) ?? 0;
  const current = dispatchers.storedSubscriptions(session, [...session.subscriptions.keys()]);
  const remaining = queues.ofStored(
    clientId,
    { subscriptions: current, cursors: positions },
    principal,
  ).subscriber;
  const kept = session.remainders.filter((remainder) => !dropped.includes(remainder));
  return {
    queue: { subscriber: ended.subscriber, cursors, limits },
    unacknowledged: [],
    replayEnds: session.replayEnds && new Map(session.replayEnds),
    isCurrent: true,
    keeps({ partition, offset, mqttTopic }) {
      const source = sources.get(partition)!;
      const isStarted = (subscription: StartedSubscription) => hasStarted(subscription, source, offset);
      return (
        matchRemainders(dropped, mqttTopic, source, offset).length === 0 ||
        matchRemainders(kept, mqttTopic, source, offset).length > 0 ||
        scanSubscriptions<unknown, StartedSubscription>(remaining, mqttTopic, isStarted) !== undefined
      );
    },
  };
}
