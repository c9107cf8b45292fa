// Resends a resumed session's in-flight messages in their original order (section 4.4), before catch-up starts.
// On a single node, those of a failed partition are postponed, and the other partitions overtake them.

import { backOffMs } from '../../../../storage/base/retry-timer.ts';
import { yieldIfDue } from '../../../../storage/base/scheduler.ts';
import { delay } from '../../../../storage/base/timeout.ts';
import type { Hub, Partition, ReadResult } from '../../../port/index.ts';
import { isStateClosed } from '../../errors.ts';
import type { Session } from '../../sessions/live/session.ts';
import type { StoredInFlight } from '../../sessions/state-records/delivery-record.ts';
import type { LogPosition } from '../../sessions/state-records/log-positions.ts';
import type { Delivery } from '../../sessions/subscriptions/deliveries.ts';
import { scanSubscriptions } from '../../sessions/subscriptions/deliveries.ts';
import type { LogSource } from '../../sessions/subscriptions/log-source.ts';
import type { MessageView } from '../../wire/records/message-view.ts';
import type { Queues } from '../backlog/queues.ts';
import type { DeliveryReader } from '../backlog/record-reader.ts';
import { ResendBatches } from './resend-batches.ts';

export interface InFlightCopies {
  /** Returns undefined unless the message is still retained. Rejects if the retained table cannot be read. */
  read(position: LogPosition): Promise<{ message: MessageView; kafkaTopic: string } | undefined>;
}

export interface ResumptionOptions {
  readonly hub: Hub;
  readonly reader: DeliveryReader;
  readonly queues: Queues;
  copiesOf(session: Session, inFlight: readonly LogPosition[]): InFlightCopies;
  sourceOf(position: LogPosition): LogSource | undefined;
}

/** A limit of one byte reads exactly one batch, because the first batch is always returned whole. */
const READ_BYTES = 1;
const BACK_OFF = { minMs: 2, maxMs: 500 };

export interface Postponed {
  readonly entries: StoredInFlight[];
  readonly partitions: Set<Partition>;
}

/** Resolves when every message has been resent or postponed, or the session has closed. */
export async function resendInFlight(
  session: Session,
  inFlight: readonly StoredInFlight[],
  options: ResumptionOptions,
): Promise<Postponed> {
  const copies = options.copiesOf(session, inFlight);
  const postponed: Postponed = { entries: [], partitions: new Set() };
  const batches = new ResendBatches(inFlight);
  try {
    for (const entry of inFlight) {
      const { packetId, awaited } = entry;
      if (!session.inFlight.awaitsResend(packetId)) continue;
      if (awaited === 'pubcomp') {
        if (session.inFlight.reactivate(packetId) === 'pubcomp') session.resendPubrel(packetId);
        continue;
      }
      const partition = options.sourceOf(entry)?.partition;
      const followsPostponed = partition !== undefined && postponed.partitions.has(partition);
      if (
        followsPostponed ||
        (await resendWhenAllowed(session, entry, copies, batches, options)) === 'failed'
      ) {
        session.inFlight.postpone(packetId);
        postponed.entries.push(entry);
        if (partition !== undefined) postponed.partitions.add(partition);
      }
      if (session.closed) break;
    }
  } finally {
    batches.clear();
  }
  return postponed;
}

async function resendWhenAllowed(
  session: Session,
  entry: StoredInFlight,
  copies: InFlightCopies,
  batches: ResendBatches,
  options: ResumptionOptions,
): Promise<'failed' | undefined> {
  // Other messages must not fill the window while the record is read.
  session.inFlight.endPostponement(entry.packetId);
  const turn = yieldIfDue('backlog', session.owner);
  if (turn !== undefined) await turn;
  for (;;) {
    // A stalled client must not hold the memory that all sessions share.
    if (!session.canResend) batches.clear();
    while (!session.canResend && !session.closed) await session.waitForCapacity();
    if (session.closed) return undefined;
    const result = await resendPublish(session, entry, copies, batches, options);
    if (result !== 'blocked') return result;
  }
}

async function resendPublish(
  session: Session,
  entry: StoredInFlight,
  copies: InFlightCopies,
  batches: ResendBatches,
  { hub, reader, queues, sourceOf }: ResumptionOptions,
): Promise<'blocked' | 'failed' | undefined> {
  const { offset } = entry;
  const source = sourceOf(entry);
  const read = async (log: Partition) => {
    const result = await readOnce(hub, session, log, offset);
    if (result === 'unavailable') batches.clear();
    return result;
  };
  const range: ReadResult | undefined =
    source &&
    (batches.get(source.partition, offset) ?? (await untilAvailable(hub, () => read(source.partition))));
  if (source && range && isPartitionFailure(range, source.partition, offset)) return 'failed';
  if (source !== undefined && range !== undefined && range.refused === undefined) {
    try {
      reader.open(range);
      if (reader.next(offset) && reader.offset === offset) {
        const match = reader.matchName(source, reader.queuedName(source));
        const message = reader.readForResend(match, session.version === 5);
        // A retained message is the topic's current state, whatever its age.
        const isTooOld = !entry.retain && queues.isTooOld(session, reader);
        return resend(hub, session, entry, message, source.partition.topic, isTooOld, reader);
      }
    } finally {
      batches.release(source.partition, entry, range);
    }
  }
  try {
    const copy = await copies.read(entry);
    if (copy !== undefined) return resend(hub, session, entry, copy.message, copy.kafkaTopic);
  } catch (error) {
    if (isStateClosed(error)) return delay(hub.clock, BACK_OFF.maxMs).then(() => 'blocked');
    hub.log.error('mqtt-retained-not-sent', { clientId: session.clientId, error });
  }
  dropUnavailableMessage(hub, session, entry);
  return undefined;
}

function resend(
  { access }: Hub,
  session: Session,
  { packetId, awaited, retain }: StoredInFlight,
  message: MessageView,
  kafkaTopic: string,
  isTooOld = false,
  record?: DeliveryReader,
): 'blocked' | undefined {
  const { topicName, propertiesLength, payloadStart, payloadEnd } = message;
  const bytes = message.topic.length + propertiesLength + payloadEnd - payloadStart;
  if (!session.reserveForResend(bytes) || (access.enforced && session.holdsDenied())) return 'blocked';
  if (!reactivatePublish(session, packetId)) return undefined;
  // A QoS 2 exchange is completed, because the client may hold its packet ID [MQTT-4.3.3-7].
  const mayDrop = awaited === 'puback';
  const isExpired = !retain && record !== undefined && session.commands?.sender.expiresInFlight(record);
  if (!session.mayRead(topicName, kafkaTopic, record?.stamp))
    session.abandon(packetId, 'not-authorized', message);
  else if (mayDrop && (isExpired || message.remainingMs <= 0)) session.abandon(packetId, 'expired', message);
  else if (mayDrop && isTooOld) {
    session.perClient.skippedOffsets++;
    session.abandon(packetId, 'queue-limit', message);
  } else {
    const delivery = scanSubscriptions(session, topicName) ?? {
      ...WITHOUT_SUBSCRIPTION,
      subscriber: session,
    };
    if (record !== undefined) session.commands?.sender.noteResending(record, packetId);
    session.redeliver(message, packetId, retain, delivery);
  }
  return undefined;
}

/** Returns false if the client has left or answered. After an answer, the packet ID may belong to another message. */
function reactivatePublish({ closed, inFlight }: Session, packetId: number): boolean {
  return !closed && inFlight.awaitsResend(packetId) && inFlight.reactivate(packetId) !== 'pubcomp';
}

/** Waits while the partition cannot be read, or this node is behind the one that sent the record. */
export function readDelivered(
  hub: Hub,
  session: Pick<Session, 'closed'>,
  log: Partition,
  offset: number,
  maxBytes = READ_BYTES,
): Promise<ReadResult> {
  return untilAvailable(hub, () => tryReadDelivered(hub, session, log, offset, maxBytes));
}

async function untilAvailable(
  hub: Hub,
  read: () => Promise<ReadResult | 'unavailable'>,
): Promise<ReadResult> {
  for (let retries = 0; ; retries++) {
    const range = await read();
    if (range !== 'unavailable') return range;
    await delay(hub.clock, backOffMs(BACK_OFF, retries));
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
  const range = await readOnce(hub, session, log, offset, maxBytes);
  if (range === 'unavailable' || session.closed) return range;
  return isPartitionFailure(range, log, offset) ? 'unavailable' : range;
}

/** Whether the record may be readable again when its volume returns or its partition is repaired. */
function isPartitionFailure({ refused }: ReadResult, log: Partition, offset: number): boolean {
  return (refused === 'storage' || refused === 'not-leader') && !log.deleted && offset >= log.logStartOffset;
}

/** On a single node, only a fault that ends without a repair counts as `unavailable`. */
async function readOnce(
  hub: Hub,
  session: Pick<Session, 'closed'>,
  log: Partition,
  offset: number,
  maxBytes = READ_BYTES,
): Promise<ReadResult | 'unavailable'> {
  const range = await log.read({ offset, maxBytes, upTo: 'highWatermark' });
  const isRemoved = log.deleted || offset < log.logStartOffset;
  if (isRemoved || session.closed) return range;
  const isTemporary = range.refused !== undefined && (range.isTemporary ?? range.refused === 'not-leader');
  if (hub.cluster.multiNode === undefined && !isTemporary) return range;
  if (range.refused === undefined) {
    if (range.nextOffset > offset) return range;
    range.release?.();
  }
  return 'unavailable';
}

/** The record is no longer available, for example after retention or topic deletion. */
function dropUnavailableMessage(hub: Hub, session: Session, entry: StoredInFlight): void {
  if (!reactivatePublish(session, entry.packetId)) return;
  session.lostToRetention++;
  hub.log.warn('mqtt-exchange-lost', { clientId: session.clientId, ...entry });
  session.perClient.skippedOffsets++;
  session.abandon(entry.packetId, 'retention');
}

/** Delivery options for an in-flight message whose subscription has ended. */
const WITHOUT_SUBSCRIPTION: Omit<Delivery<Session>, 'subscriber'> = {
  qos: 2,
  retainAsPublished: false,
  identifiers: [],
  noLocalOverride: undefined,
};
