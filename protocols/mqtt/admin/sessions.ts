// Admin API view of persistent sessions. Lists come from memory; details of an offline session are read from the log.
import type {
  MqttSessionAdmin,
  QueueSize,
  SessionDetail,
  SessionView,
  SubscriptionView,
  Topics,
} from '../../port/index.ts';
import type { Context } from '../client.ts';
import type { Losses } from '../delivery/backlog/queues.ts';
import type { Session } from '../sessions/live/session.ts';
import type { LogPosition } from '../sessions/state-records/log-positions.ts';
import { topicPartitionKey } from '../sessions/state-records/log-positions.ts';
import { reportedExpirySeconds } from './clients.ts';
import { pageOfNames } from './name-page.ts';
import type { QueueSizes } from './queue-sizes.ts';
import { liveSubscriptions, storedSubscriptions } from './subscriptions.ts';

export function createSessionAdmin(context: Context, sizes: QueueSizes): MqttSessionAdmin {
  const { clients, dispatchers, hub, sessions } = context;
  const { queues } = dispatchers;

  function getSessionView(clientId: string): SessionView | undefined {
    const session = liveSession(context, clientId);
    if (session?.durable !== undefined) {
      return {
        clientId,
        connected: true,
        expirySeconds: reportedExpirySeconds(session.durable.expirySeconds),
        expiresAtMs: Number.POSITIVE_INFINITY,
        subscriptions: session.subscriptions.size,
        inflight: session.inflightCount,
      };
    }
    const summary = sessions.summaryOf(clientId);
    if (summary === undefined) return undefined;
    return {
      clientId,
      connected: false,
      expirySeconds: reportedExpirySeconds(summary.expirySeconds),
      expiresAtMs: summary.expiresAtMs,
      subscriptions: summary.subscriptionCount,
      inflight: summary.inFlightCount,
    };
  }

  /** The sessions that this node coordinates, and those of its connections. An ID can appear twice. */
  function* clientIds(): Generator<string> {
    yield* sessions.clientIds();
    for (const [clientId, { session }] of clients) if (session?.durable !== undefined) yield clientId;
  }

  async function read(clientId: string): Promise<SessionDetail | undefined> {
    await sizes.refreshLive([clientId]);
    const view = getSessionView(clientId);
    if (view === undefined) return undefined;
    const connectedSession = liveSession(context, clientId);
    if (connectedSession !== undefined) {
      const { lostToRetention, hasUnknownLoss } = connectedSession;
      const cursors = dispatchers.cursorPositions(connectedSession);
      const unreached = await queues.countDeleted(queues.ofSession(connectedSession));
      const size = await sizes.ofLive(connectedSession);
      const filters = liveSubscriptions(connectedSession);
      // A session that has closed meanwhile has lost its subscriptions and cursors.
      if (liveSession(context, clientId) === connectedSession)
        return toSessionDetail(
          view,
          size,
          filters,
          cursors,
          [{ lostToRetention, hasUnknownLoss }, unreached],
          hub.topics,
        );
    }
    const storedSession = await sessions.peek(clientId);
    if (storedSession === undefined) return undefined;
    const { subscriptions, cursors } = storedSession;
    await sizes.refresh(subscriptions);
    const unreached = await queues.countDeleted(queues.ofStored(clientId, storedSession));
    return toSessionDetail(
      getSessionView(clientId) ?? view,
      await sizes.ofStored(clientId, storedSession),
      storedSubscriptions(clientId, subscriptions),
      cursors,
      [storedSession, unreached],
      hub.topics,
    );
  }

  return {
    get count() {
      return sessions.count;
    },
    ids: (query) => pageOfNames(clientIds(), query),
    get: getSessionView,
    connectedNodeOf(clientId) {
      const nodeId = sessions.connectedNodeOf(clientId);
      return hub.cluster.nodes().find((node) => node.nodeId === nodeId)?.nodeId;
    },
    read,
    end: (clientId) => sessions.terminate(clientId),
  };
}

/** Returns the client's session if it is connected and persistent. */
function liveSession({ clients }: Pick<Context, 'clients'>, clientId: string): Session | undefined {
  const session = clients.get(clientId)?.session;
  return session?.durable === undefined ? undefined : session;
}

function toSessionDetail(
  view: SessionView,
  { queued, queuedIsEstimate }: QueueSize,
  filters: readonly SubscriptionView[],
  cursors: readonly LogPosition[],
  [past, unreached]: readonly [Losses, Losses],
  topics: Topics,
): SessionDetail {
  return {
    ...view,
    queued,
    queuedIsEstimate,
    filters,
    lostToRetention: past.lostToRetention + unreached.lostToRetention,
    hasUnknownLoss: past.hasUnknownLoss === true || unreached.hasUnknownLoss === true,
    cursors: filters.length === 0 ? [] : cursorViews(cursors, topics),
  };
}

/** A partition without a cursor is newer than the stored state, so delivery starts at its log start offset. */
function cursorViews(cursors: readonly LogPosition[], topics: Topics): SessionDetail['cursors'] {
  const offsets = new Map(cursors.map((cursor) => [topicPartitionKey(cursor), cursor.offset]));
  return topics
    .list()
    .filter(({ internal }) => !internal)
    .flatMap(({ name, partitions }) =>
      partitions.map((handle) => ({
        topic: name,
        partition: handle.partition,
        offset: offsets.get(topicPartitionKey(handle)) ?? handle.logStartOffset,
      })),
    );
}
