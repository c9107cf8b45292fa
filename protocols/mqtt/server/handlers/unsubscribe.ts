// UNSUBSCRIBE (section 3.10).

import { isShared } from '../../../mapping/topic-filter.ts';
import { checkTopicFilter } from '../../check-topic-filter.ts';
import type { ConnectedClient, PacketHandler } from '../../client.ts';
import { unsubscribedBacklog } from '../../delivery/durable/unsubscribed-backlog.ts';
import { stripLastPrefix } from '../../delivery/last/last-filter.ts';
import { REASON } from '../../reason-codes.ts';
import { splitReplayFilter } from '../../replay.ts';
import { storableRemainders } from '../../sessions/persistence/stored-remainders.ts';
import type { Remainder } from '../../sessions/subscriptions/log-source.ts';
import { PACKET_TYPE } from '../../wire/packets/framing.ts';
import { encodeUnsuback } from '../../wire/packets/responses.ts';
import { readUnsubscribe } from '../../wire/packets/unsubscribe.ts';
import { awaitTurn } from '../pacing/packet-turns.ts';

export const unsubscribeHandler: PacketHandler = {
  type: PACKET_TYPE.UNSUBSCRIBE,
  name: 'UNSUBSCRIBE',
  handle(client, _firstByte, bytes, start, end) {
    const turn = pendingDrops.get(client) ?? awaitTurn(client);
    if (turn !== undefined) return turn;
    const { session, context } = client;
    const preparing = preparedClients.delete(client)
      ? undefined
      : context.sessions.prepareUnsubscribe(session, client.publishes);
    if (preparing !== undefined) return preparing.then(() => preparedClients.add(client));
    const packet = readUnsubscribe(bytes, start, end, session.version);
    const filters = packet.filters.map((filter) => {
      // The subscription may predate `mqtt.last_values`, and so have the prefix in its name.
      const lastFilter = session.subscriptions.has(filter)
        ? undefined
        : stripLastPrefix(filter, context.options);
      return lastFilter ?? splitReplayFilter(filter).filter;
    });
    for (const filter of filters) checkTopicFilter(filter);
    const kept = filters.map((filter) => session.commands?.release(filter));
    const ended = filters.filter((_filter, index) => kept[index] === undefined);
    const existed = context.dispatchers.unsubscribe(session, ended, (remainder) => {
      const receipts = dropRemainders(client, [remainder]);
      if (receipts !== undefined && session.writesReceipts) session.durable?.writeAfter(receipts);
    });
    let endedIndex = 0;
    const codes = kept.map((wasOwn) =>
      (wasOwn ?? existed[endedIndex++]) ? REASON.SUCCESS : REASON.NO_SUBSCRIPTION_EXISTED,
    );
    for (const filter of filters) if (isShared(filter)) context.shared.leave(session, filter);
    if (session.queues !== undefined) for (const filter of filters) context.queues.settle(session, filter);
    context.subscriptionLimits.noteChanged(session);
    session.durable?.recordUnsubscribed(ended);
    session.sendDurably(encodeUnsuback(session.version, packet.packetId, codes));
    return undefined;
  },
};

/** The clients whose deferred UNSUBSCRIBE can now be handled. */
const preparedClients = new WeakSet<ConnectedClient>();
/** A client's next UNSUBSCRIBE waits for these, so that it cannot pile up scans. */
const pendingDrops = new WeakMap<ConnectedClient, Promise<void>>();

/** Call when the connection ends, before the session's final write. */
export function dropUnstoredRemainders(client: ConnectedClient): void {
  const { session } = client;
  const kept = storableRemainders(session);
  const dropped = session.remainders.filter((remainder) => !kept.includes(remainder));
  if (dropped.length === 0) return;
  void dropRemainders(client, dropped);
  session.remainders = kept;
}

/** Records the messages of ended subscriptions as dropped. If there can be any, resolves once their receipts are written. */
function dropRemainders(
  client: ConnectedClient,
  remainders: readonly Remainder[],
): Promise<void> | undefined {
  const { session, context } = client;
  const backlog = unsubscribedBacklog(context.dispatchers, session, remainders);
  if (backlog === undefined) return undefined;
  const { receipts, finished } = context.ended.dropUnsubscribed(session, backlog);
  pendingDrops.set(
    client,
    finished.then(() => void pendingDrops.delete(client)),
  );
  return receipts;
}
