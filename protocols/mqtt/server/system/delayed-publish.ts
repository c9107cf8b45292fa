// Stores a publish to `$delayed/<seconds>/<topic>` in the delay queue, for a client's PUBLISH and a direct publish.

import { ownerOf } from '../../../access/owners.ts';
import type {
  AppendRejected,
  DelayedPublish,
  DelayRefusal,
  Hub,
  Partition,
  Published,
  SourceAttributes,
} from '../../../port/index.ts';
import { writeDelayRecord } from '../../../records/delay-topic.ts';
import { chargeDelayed } from '../../../writes/quota.ts';
import { REASON } from '../../reason-codes.ts';
import type { PublishRejection, Route } from '../../sessions/publish/routes.ts';
import type { WillPacket } from '../../wire/packets/connect.ts';
import { MessageProperties } from '../../wire/packets/message-properties.ts';
import { PROPERTY_SCOPE } from '../../wire/packets/properties.ts';
import { notePublishedRequest } from '../../wire/records/receipt-request.ts';
import { checkMessage, createTopic } from './publish-checks.ts';
import { checkSchema, refuseBySchema } from './schema-check.ts';

const REASON_BY_REFUSAL: Readonly<Record<DelayRefusal['refused'], number>> = {
  invalid: REASON.TOPIC_NAME_INVALID,
  forbidden: REASON.NOT_AUTHORIZED,
  'too-large': REASON.QUOTA_EXCEEDED,
  limit: REASON.QUOTA_EXCEEDED,
  unavailable: REASON.IMPLEMENTATION_SPECIFIC_ERROR,
};
const NO_QUEUE: DelayRefusal = { refused: 'invalid', message: 'This hub has no delay queue' };

export interface StoredDelayed {
  readonly reasonCode?: undefined;
  readonly partition: Partition;
  /** In a cluster, relative to the `baseOffset` of the write's result. */
  readonly offset: number;
  readonly bytes: number;
  readonly logWritten: Promise<Published | AppendRejected>;
}

/**
 * Call once the sender may publish to `target`. A promise means that nothing was stored; unless it resolves with a
 * rejection, call again.
 */
export function storeDelayed(
  hub: Hub,
  target: Route,
  message: DelayedPublish,
  attributes: SourceAttributes | null,
  receivedAtMs: number,
): StoredDelayed | PublishRejection | Promise<PublishRejection | undefined> {
  // The target is created now, so that the sender learns if that is impossible.
  const targetPartition = target.partition(ownerOf(hub.access, message.principal));
  if (targetPartition === undefined) return createTopic(hub, message.principal, target);
  const brokenRule = checkMessage(target, message.properties.length + message.value.length);
  if (brokenRule !== undefined) return brokenRule;
  if (target.validatedTopic !== undefined) {
    const packet = toPacket(message);
    const verdict = checkSchema(hub, target, packet, receivedAtMs);
    if (verdict instanceof Promise) return verdict.then(() => undefined);
    if (verdict.refused !== undefined) return refuseBySchema(hub, target, message, packet, verdict);
  }
  const queue = hub.delays?.queue;
  if (queue === undefined) return hub.delays?.open().then(toVerdict) ?? toRejection(NO_QUEUE);
  if (queue.partition.reopening) return queue.partition.reopening.then(() => undefined);
  const admission = queue.admit([message]);
  if (admission.refused === 'unavailable') return queue.requestRoom(message).then(toVerdict);
  if (admission.refused !== undefined)
    return { ...toRejection(admission), isInvalidDelay: admission.refused === 'invalid' };
  const record = admission.records[0]!;
  let offset = -1;
  const logWritten = hub.publish(queue.partition, (writer) => {
    offset = writer.nextOffset;
    writeDelayRecord(writer, hub.clock.now(), record, attributes);
  });
  admission.holdUntil(logWritten);
  chargeDelayed(hub.quotas, { principal: message.principal }, admission.records);
  if (message.properties.length > 0)
    notePublishedRequest(hub, message.principal, target, toPacket(message).properties, message.properties);
  return { partition: queue.partition, offset, bytes: record.key.length + record.value.length, logWritten };
}

export function toPacket({
  topic,
  qos,
  retain,
  properties: bytes,
  value: payload,
}: DelayedPublish): WillPacket {
  const properties = new MessageProperties();
  properties.read(bytes, 0, bytes.length, PROPERTY_SCOPE.PUBLISH | PROPERTY_SCOPE.WILL);
  return { topic, payload, qos, retain, bytes, properties };
}

function toVerdict(refusal: DelayRefusal | undefined): PublishRejection | undefined {
  return refusal && toRejection(refusal);
}

function toRejection({ refused, message }: DelayRefusal): PublishRejection {
  return { reasonCode: REASON_BY_REFUSAL[refused], message, isRetriable: refused === 'unavailable' };
}

export function toDelayRefusal({ reasonCode, message, isRetriable, kept }: PublishRejection): DelayRefusal {
  if (isRetriable) return { refused: 'unavailable', message };
  return { refused: reasonCode === REASON.NOT_AUTHORIZED ? 'forbidden' : 'invalid', message, kept };
}
