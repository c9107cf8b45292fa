// Resends a resumed session's in-flight messages in their original order (section 4.4), before catch-up starts.

import { delay } from '../../../storage/base/timeout.ts';
import type { Hub, Partition, ReadResult } from '../../port/index.ts';
import type { MqttCounters } from '../counters.ts';
import type { RecordReader } from '../delivery/record-reader.ts';
import type { WorkTurns } from '../limits/work-turns.ts';
import type { Session } from '../session/session.ts';
import type { StoredInFlight } from '../state-records/delivery-record.ts';
import type { LogPosition } from '../state-records/log-positions.ts';
import type { Delivery } from '../subscriptions/deliveries.ts';
import { findDelivery, hasFewFilters, scanSubscriptions } from '../subscriptions/deliveries.ts';
import type { LogSource } from '../subscriptions/log-source.ts';

/** Allows for testing each filter of a session that has deferred ones. */
const STEPS_PER_SUBSCRIPTION = 16;

export interface ResumptionOptions {
  readonly turns: WorkTurns;
  readonly hub: Hub;
  readonly reader: RecordReader;
  readonly counters: MqttCounters;
  sourceOf(position: LogPosition): LogSource | undefined;
}

/** A limit of one byte reads exactly one batch, because the first batch is always returned whole. */
const READ_BYTES = 1;
const RETRY_DELAY_MAX_MS = 500;

/** Resolves when everything has been resent or the session has closed. Never rejects. */
export async function resendInFlight(
  session: Session,
  inFlight: readonly StoredInFlight[],
  options: ResumptionOptions,
): Promise<void> {
  for (const entry of inFlight) {
    const { packetId, awaited } = entry;
    if (awaited === 'pubcomp') {
      if (session.inFlight.reactivate(packetId) === 'pubcomp') session.resendPubrel(packetId);
      continue;
    }
    const turn = options.turns.take(session.owner, STEPS_PER_SUBSCRIPTION * session.subscriptions.size);
    if (turn !== undefined) await turn;
    do {
      while (!session.canResend && !session.closed) await session.waitForCapacity();
      if (session.closed) return;
    } while ((await resendPublish(session, entry, options)) === 'blocked');
    if (session.closed) return;
  }
}

async function resendPublish(
  session: Session,
  entry: StoredInFlight,
  { hub, reader, counters, sourceOf }: ResumptionOptions,
): Promise<'blocked' | undefined> {
  const { topicId, partition, offset, packetId } = entry;
  const source = sourceOf(entry);
  const log = hub.topics.getById(topicId)?.partitions[partition];
  const range = log && (await readDelivered(hub, session, log, offset));
  if (
    range !== undefined &&
    range.refused === undefined &&
    (!session.reserveForResend(range.end - range.start) || (hub.access.enforced && session.holdsDenied()))
  ) {
    range.release?.();
    return 'blocked';
  }
  if (session.closed || session.inFlight.reactivate(packetId) === undefined) return undefined;
  if (range === undefined || range.refused !== undefined || source === undefined) {
    dropUnavailableMessage(session, entry, counters, hub);
    return undefined;
  }
  reader.open(range);
  if (!reader.next(offset) || reader.offset !== offset) {
    dropUnavailableMessage(session, entry, counters, hub);
  } else {
    const isOwnMatch = hasFewFilters(session);
    const match = isOwnMatch ? reader.matchName(source) : reader.match(source);
    if (session.mayRead(match.topic, source.partition.topic)) {
      const matched =
        (isOwnMatch && match.delivers) || match.deferred?.has(session)
          ? scanSubscriptions(session, match.topic)
          : findDelivery(match, session);
      const delivery = matched ?? { ...WITHOUT_SUBSCRIPTION, subscriber: session };
      const message = reader.readForResend(match, session.version === 5);
      session.redeliver(message, packetId, entry.retain, delivery);
    } else session.abandon(packetId);
  }
  range.release?.();
  return undefined;
}

/** In a cluster, waits while this node is behind the one that sent the record, or cannot reach a replica. */
export async function readDelivered(
  hub: Hub,
  session: Pick<Session, 'closed'>,
  log: Partition,
  offset: number,
  maxBytes = READ_BYTES,
): Promise<ReadResult> {
  for (let delayMs = 2; ; delayMs = Math.min(delayMs * 2, RETRY_DELAY_MAX_MS)) {
    const range = await tryReadDelivered(hub, session, log, offset, maxBytes);
    if (range !== 'unavailable') return range;
    await delay(hub.clock, delayMs);
  }
}

/** One attempt of {@link readDelivered}. */
export async function tryReadDelivered(
  hub: Hub,
  session: Pick<Session, 'closed'>,
  log: Partition,
  offset: number,
  maxBytes = READ_BYTES,
): Promise<ReadResult | 'unavailable'> {
  const range = await log.read({ offset, maxBytes, upTo: 'highWatermark' });
  const isRemoved = log.deleted || offset < log.logStartOffset;
  if (hub.cluster.multiNode === undefined || isRemoved || session.closed) return range;
  if (range.refused === undefined) {
    if (range.nextOffset > offset) return range;
    range.release?.();
  }
  return 'unavailable';
}

/** The record is no longer available, for example after retention or topic deletion. */
function dropUnavailableMessage(
  session: Session,
  entry: StoredInFlight,
  counters: MqttCounters,
  hub: Hub,
): void {
  counters.droppedRetention++;
  session.lostToRetention++;
  session.forwarder?.onDropped('retention', 1);
  hub.log.warn('mqtt-exchange-lost', { clientId: session.clientId, ...entry });
  session.perClient.skippedOffsets++;
  session.abandon(entry.packetId);
}

/** Delivery options for an in-flight message whose subscription has ended. */
const WITHOUT_SUBSCRIPTION: Omit<Delivery<Session>, 'subscriber'> = {
  qos: 2,
  retainAsPublished: false,
  identifiers: [],
  noLocalOverride: undefined,
};
