// Resends a resumed session's in-flight messages in their original order (section 4.4), before catch-up starts.
import type { Hub } from '../../port/index.ts';
import type { MqttCounters } from '../counters.ts';
import type { RecordReader } from '../delivery/record-reader.ts';
import type { Session } from '../session/session.ts';
import type { StoredExchange } from '../state-records/delivery-record.ts';
import type { Place } from '../state-records/log-positions.ts';
import type { Delivery } from '../subscriptions/deliveries.ts';
import { deliveryOf } from '../subscriptions/deliveries.ts';
import type { LogSource } from '../subscriptions/log-source.ts';

export interface ResumptionOptions {
  readonly hub: Hub;
  readonly reader: RecordReader;
  readonly counters: MqttCounters;
  sourceOf(position: Place): LogSource | undefined;
}

/** A read always returns at least one whole batch. */
const READ_BYTES = 1;

/** Resolves when everything has been resent or the session has closed. Never rejects. */
export async function resendExchanges(
  session: Session,
  inFlight: readonly StoredExchange[],
  options: ResumptionOptions,
): Promise<void> {
  for (const entry of inFlight) {
    const { packetId, awaited } = entry;
    if (awaited === 'pubcomp') {
      if (session.exchanges.takeUp(packetId) === 'pubcomp') session.releaseAgain(packetId);
      continue;
    }
    while (!session.canTakeUp && !session.closed) await session.whenRoom();
    if (session.closed) return;
    await resendPublish(session, entry, options);
    if (session.closed) return;
  }
}

async function resendPublish(
  session: Session,
  entry: StoredExchange,
  { hub, reader, counters, sourceOf }: ResumptionOptions,
): Promise<void> {
  const { topicId, partition, offset, packetId } = entry;
  const source = sourceOf(entry);
  const log = hub.topics.getById(topicId)?.partitions[partition];
  const range = await log?.read({ offset, maxBytes: READ_BYTES, upTo: 'highWatermark' });
  if (session.closed || session.exchanges.takeUp(packetId) === undefined) return;
  if (range === undefined || range.refused !== undefined || source === undefined) {
    dropLost(session, entry, counters, hub);
    return;
  }
  reader.open(range);
  if (!reader.next(offset) || reader.offset !== offset || !session.mayRead(source.partition.topic)) {
    dropLost(session, entry, counters, hub);
  } else {
    const match = reader.match(source);
    const delivery = deliveryOf(match, session) ?? { ...WITHOUT_SUBSCRIPTION, subscriber: session };
    const message = reader.readAgain(match, session.version === 5);
    session.redeliver(message, packetId, entry.retain, delivery);
  }
  range.release?.();
}

/** The record is no longer available, for example after retention or topic deletion. */
function dropLost(session: Session, entry: StoredExchange, counters: MqttCounters, hub: Hub): void {
  counters.droppedRetention++;
  hub.log.warn('mqtt-exchange-lost', { clientId: session.clientId, ...entry });
  session.own.skipped++;
  session.abandon(entry.packetId);
}

/** Delivery options for an in-flight message whose subscription has ended. */
const WITHOUT_SUBSCRIPTION: Omit<Delivery<Session>, 'subscriber'> = {
  qos: 2,
  retainAsPublished: false,
  identifiers: [],
  own: undefined,
};
