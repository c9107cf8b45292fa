// UNSUBSCRIBE (section 3.10).

import { isShared } from '../../mapping/topic-filter.ts';
import { checkTopicFilter } from '../check-topic-filter.ts';
import type { ConnectedClient, HandlerResult, PacketHandler } from '../client.ts';
import { stripLastPrefix } from '../last/last-filter.ts';
import { awaitTurn } from '../limits/packet-turns.ts';
import { PACKET_TYPE } from '../packets/framing.ts';
import { encodeUnsuback } from '../packets/responses.ts';
import { readUnsubscribe } from '../packets/unsubscribe.ts';
import { unsubscribedBacklog } from '../persistence/unsubscribed-backlog.ts';
import { REASON } from '../reason-codes.ts';
import { splitReplayFilter } from '../replay.ts';

export const unsubscribeHandler: PacketHandler = {
  type: PACKET_TYPE.UNSUBSCRIBE,
  name: 'UNSUBSCRIBE',
  handle(client, _firstByte, bytes, start, end) {
    const turn = pendingDrops.get(client) ?? awaitDelivery(client);
    if (turn !== undefined) return turn;
    const { session, context } = client;
    const preparing = preparedClients.delete(client)
      ? undefined
      : context.sessions.prepareUnsubscribe(session, client.publishes);
    if (preparing !== undefined) return preparing.then(() => preparedClients.add(client));
    waitedClients.delete(client);
    const packet = readUnsubscribe(bytes, start, end, session.version);
    const filters = packet.filters.map((filter) => {
      // The subscription may predate `mqtt.last_values`, and so have the prefix in its name.
      const lastFilter = session.subscriptions.has(filter)
        ? undefined
        : stripLastPrefix(filter, context.options);
      return lastFilter ?? splitReplayFilter(filter).filter;
    });
    for (const filter of filters) checkTopicFilter(filter);
    dropBacklog(client, filters);
    const codes = context.dispatchers
      .unsubscribe(session, filters)
      .map((existed) => (existed ? REASON.SUCCESS : REASON.NO_SUBSCRIPTION_EXISTED));
    for (const filter of filters) if (isShared(filter)) context.shared.leave(session, filter);
    if (session.queues !== undefined) for (const filter of filters) context.queues.settle(session, filter);
    context.subscriptionLimits.noteChanged(session);
    session.durable?.recordUnsubscribed(filters);
    session.sendDurably(encodeUnsuback(session.version, packet.packetId, codes));
    return undefined;
  },
};

/** The clients whose deferred UNSUBSCRIBE can now be handled. */
const preparedClients = new WeakSet<ConnectedClient>();
/** The clients whose UNSUBSCRIBE has had its turn, and its wait for a hand-over. */
const waitedClients = new WeakSet<ConnectedClient>();
/** A client has one scan at a time. */
const pendingDrops = new WeakMap<ConnectedClient, Promise<void>>();

function awaitDelivery(client: ConnectedClient): HandlerResult {
  if (waitedClients.has(client)) return undefined;
  const turn = awaitTurn(client);
  if (turn !== undefined) return turn;
  const delivered = client.context.dispatchers.awaitHandOver(client.session);
  if (delivered === undefined) return undefined;
  waitedClients.add(client);
  return client.deferWhileOpen(delivered);
}

function dropBacklog(client: ConnectedClient, filters: readonly string[]): void {
  const { session, context } = client;
  const backlog = unsubscribedBacklog(context.dispatchers, session, filters);
  if (backlog === undefined) return;
  const drops = context.ended.dropUnsubscribed(session.clientId, session.principal, backlog).then((count) => {
    session.dropped += count;
    pendingDrops.delete(client);
  });
  pendingDrops.set(client, drops);
  if (session.writesReceipts) session.durable?.writeAfter(drops);
}
