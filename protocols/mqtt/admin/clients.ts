// Admin API view of connected clients.

import type { ClientView, MqttClientAdmin, SubscriptionView } from '../../port/index.ts';
import { lagFrom } from '../../records/lag.ts';
import type { Client, Context } from '../client.ts';
import { disconnectedByAdmin } from '../errors.ts';
import { VERSION_NAMES } from '../fleet/devices/departure.ts';
import type { Session } from '../sessions/live/session.ts';
import { NEVER_EXPIRES } from '../sessions/state-records/session-records.ts';
import { nameMatcher, pageOfNames } from './name-page.ts';
import type { QueueSizes } from './queue-sizes.ts';
import { liveSubscriptions } from './subscriptions.ts';

export function createClientAdmin(
  { hub, clients, sessions, dispatchers }: Context,
  sizes: QueueSizes,
): MqttClientAdmin {
  const node = hub.cluster.multiNode && { nodeId: hub.cluster.nodeId };
  /** The dashboard's history asks every few seconds, and a visit to every client would delay messages. */
  function* laggingClients(): Iterable<Client> {
    for (const session of dispatchers.lagging) {
      const client = clients.get(session.clientId);
      if (client?.session === session) yield client;
    }
  }
  return {
    get count() {
      return clients.size;
    },
    ids: (query) => pageOfNames(clients.keys(), query),
    get(clientId): ClientView | undefined {
      const client = clients.get(clientId);
      return client?.session === undefined
        ? undefined
        : { ...toClientView(client, client.session, sizes), ...node };
    },
    top(by, query): readonly ClientView[] {
      const matches = nameMatcher(query);
      const ranked: { client: Client; session: Session; value: number }[] = [];
      for (const client of by === 'backlog' ? laggingClients() : clients.values()) {
        const { session } = client;
        if (session === undefined) continue;
        const value = by === 'backlog' ? countBacklog(session) : session.dropped;
        if (value > 0 && matches(session.clientId)) ranked.push({ client, session, value });
      }
      ranked.sort((left, right) => right.value - left.value);
      return ranked
        .slice(0, query.limit)
        .map(({ client, session }) => ({ ...toClientView(client, session, sizes), ...node }));
    },
    subscriptions(clientId): readonly SubscriptionView[] {
      const session = clients.get(clientId)?.session;
      return session === undefined ? [] : liveSubscriptions(session);
    },
    async disconnect(clientId): Promise<boolean> {
      const client = clients.get(clientId);
      if (client === undefined) return false;
      client.fail(disconnectedByAdmin());
      await sessions.settled(clientId);
      return true;
    },
  };
}

function toClientView(
  { listener, remoteAddress, output }: Client,
  session: Session,
  sizes: QueueSizes,
): ClientView {
  const { queued, queuedIsEstimate } = sizes.estimateLive(session);
  const { clientId, version, connectInfo, durable, lag } = session;
  return {
    clientId,
    listener,
    remoteAddress,
    protocolVersion: VERSION_NAMES[version],
    connectedAtMs: connectInfo?.atMs ?? 0,
    keepaliveSeconds: connectInfo?.keepAliveSeconds ?? 0,
    cleanStart: connectInfo?.clean ?? true,
    expirySeconds: reportedExpirySeconds(durable?.expirySeconds ?? 0),
    subscriptions: session.subscriptions.size,
    inflight: session.inflightCount,
    partitionsBehind: lag?.queueCursors().length ?? 0,
    pendingBytes: output.pendingBytes + (durable?.heldBytes ?? 0),
    backlog: countBacklog(session),
    queued,
    queuedIsEstimate,
    dropped: session.dropped,
  };
}

function countBacklog({ lag }: Session): number {
  return (
    lag
      ?.queueCursors()
      .reduce((sum, { source, offset }) => sum + lagFrom(source.partition, offset, source.position), 0) ?? 0
  );
}

/** Converts the protocol's "never expires" value to Infinity (section 3.1.2.11.2). */
export function reportedExpirySeconds(seconds: number): number {
  return seconds >= NEVER_EXPIRES ? Number.POSITIVE_INFINITY : seconds;
}
