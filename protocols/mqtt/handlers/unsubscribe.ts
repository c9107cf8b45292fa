// UNSUBSCRIBE (section 3.10).

import { delay } from '../../../storage/base/timeout.ts';
import type { ConnectedClient, PacketHandler } from '../client.ts';
import { awaitTurn } from '../limits/packet-turns.ts';
import { encodeUnsuback } from '../packets/cold-packets.ts';
import { PACKET_TYPE } from '../packets/framing.ts';
import { readUnsubscribe } from '../packets/unsubscribe.ts';
import { REASON } from '../reason-codes.ts';
import { splitReplayFilter } from '../replay.ts';
import type { Session } from '../session/session.ts';
import { checkTopicFilter, isShared } from '../topic-filter.ts';

const DELIVERY_WAIT_MS = 1000;
const DELIVERY_CHECK_MS = 5;

export const unsubscribeHandler: PacketHandler = {
  type: PACKET_TYPE.UNSUBSCRIBE,
  name: 'UNSUBSCRIBE',
  handle(client, _firstByte, bytes, start, end) {
    const turn = awaitTurn(client, end - start);
    if (turn !== undefined) return turn;
    const { session, context } = client;
    if (context.hub.cluster.multiNode !== undefined && !preparedClients.delete(client))
      return prepareInCluster(client);
    const packet = readUnsubscribe(bytes, start, end, session.version);
    const filters = packet.filters.map((filter) => splitReplayFilter(filter).filter);
    for (const filter of filters) checkTopicFilter(filter);
    const codes = context.dispatchers
      .unsubscribe(session, filters)
      .map((existed) => (existed ? REASON.SUCCESS : REASON.NO_SUBSCRIPTION_EXISTED));
    for (const filter of filters) if (isShared(filter)) context.shared.leave(session, filter);
    context.subscriptionLimits.noteChanged(session);
    session.durable?.recordUnsubscribed(filters);
    session.sendDurably(encodeUnsuback(session.version, packet.packetId, codes));
    return undefined;
  },
};

/** The clients whose deferred UNSUBSCRIBE can now be handled. */
const preparedClients = new WeakSet<ConnectedClient>();

async function prepareInCluster(client: ConnectedClient): Promise<void> {
  const { clock } = client.context.hub;
  // The subscription ends after this client's earlier publishes, whose offsets a cluster knows only once they commit.
  await client.publishes.settled();
  const deadlineMs = clock.monotonic() + DELIVERY_WAIT_MS;
  while (isDeliveryDelayed(client.session) && clock.monotonic() < deadlineMs)
    await delay(clock, DELIVERY_CHECK_MS);
  preparedClients.add(client);
}

/**
 * UNSUBSCRIBE discards a backlog. In a cluster even a fast client has one, while a new subscription waits for the
 * retained index. A session without capacity cannot progress, because its acknowledgements are not read meanwhile.
 */
function isDeliveryDelayed({ closed, hasCapacity, retained, lag }: Session): boolean {
  if (closed || !hasCapacity) return false;
  return retained?.isSending === true || (lag?.laggingPartitions().length ?? 0) > 0;
}
