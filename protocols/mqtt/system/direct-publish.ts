// Publishes a will or an admin API message, with the same routing, access rules and limits as a client's PUBLISH.

import { OVERFLOW_TOPIC } from '../../overflow-topic.ts';
import { ownerOf } from '../../owners.ts';
import type { AppendRejected, Hub, Partition, Principal, Published } from '../../port/index.ts';
import type { PublishOrder } from '../order/publish-order.ts';
import { withStampAttribute } from '../order/stamp.ts';
import type { WillPacket } from '../packets/connect.ts';
import type { Route, Routes } from '../publish/routes.ts';
import { REASON, REASON_BY_ERROR } from '../reason-codes.ts';
import { PublishRecordWriter } from '../records/publish-record-writer.ts';
import { encodeAttributes } from '../records/record-mapping.ts';
import type { RetainedMessages } from '../retained/retained-messages.ts';
import { authorizeAutoCreate, authorizePublish } from '../security/topic-access.ts';

export interface DirectPublishContext {
  readonly hub: Hub;
  readonly routes: Routes;
  readonly order: PublishOrder;
  readonly retained: RetainedMessages;
}

export interface Author {
  readonly clientId: string;
  readonly principal: Principal;
}

interface DirectRejection {
  readonly reasonCode: number;
  readonly message: string;
  /** Distinguishes an oversized message from other causes of Quota exceeded. */
  readonly isTooLarge?: boolean;
  /** The Kafka topic could not be created for a reason that may pass, such as a full disk. */
  readonly isRetriable?: boolean;
}

interface DirectlyPublished {
  readonly reasonCode?: undefined;
  readonly partition: Partition;
  /** In a cluster, relative to the `baseOffset` of the write's result. */
  readonly offset: number;
  /** Resolves when the log write has succeeded or failed. Never rejects. */
  readonly logWritten: Promise<Published | AppendRejected>;
  /** Like `logWritten`, but also waits for the retained table if the message is retained. */
  readonly allWritten: Promise<Published | AppendRejected>;
}

type Outcome = DirectlyPublished | DirectRejection;

/**
 * Appends synchronously, preserving call order, unless the Kafka topic has to be created first.
 * @throws MqttError if the topic name is invalid.
 */
export function publishDirectly(
  context: DirectPublishContext,
  author: Author,
  message: WillPacket,
): Outcome | Promise<Outcome> {
  const { hub } = context;
  const route = resolveRoute(context, author, message.topic);
  if (route.rejectionCode !== 0)
    return rejection(
      route.rejectionCode,
      `Topic "${message.topic}" is reserved, too long or has no inbound mapping`,
    );
  if (!authorizePublish(hub, author.principal, route)) {
    return rejection(
      REASON.NOT_AUTHORIZED,
      `${author.principal.name} is not authorized to publish to "${message.topic}"`,
    );
  }
  const partition = route.partition(ownerOf(hub.access, author.principal));
  if (partition !== undefined) return publishTo(context, author, message, route, partition);
  return autoCreatePartition(hub, route, author).then((result) =>
    'reasonCode' in result ? result : publishTo(context, author, message, route, result),
  );
}

function publishTo(
  { hub, order, retained, routes }: DirectPublishContext,
  author: Author,
  message: WillPacket,
  route: Route,
  partition: Partition,
): Outcome {
  const { payload, bytes } = message;
  if (bytes.length + payload.length > route.messageBytesMax) {
    const reason = `Message exceeds max.message.bytes of topic "${partition.topic}"`;
    return { ...rejection(REASON_BY_ERROR['too-large'], reason), isTooLarge: true };
  }
  if (partition.topic === OVERFLOW_TOPIC) routes.reportOverflow(route, ownerOf(hub.access, author.principal));
  const record = buildRecord(hub, author, message, route);
  if (order.isEnabled) {
    record.attributes = withStampAttribute(record.attributes);
    order.stamp(record.attributes, partition, undefined);
  }
  if (!message.retain || route.ignoresRetain) {
    const stored = hub.publish(partition, record.fill);
    order.noteAppended(partition, stored);
    return { partition, offset: record.offset, logWritten: stored, allWritten: stored };
  }
  const publish = {
    topic: message.topic,
    principal: author.principal,
    clientIdBytes: Buffer.byteLength(author.clientId),
    propertyBytes: bytes.length,
    payloadBytes: payload.length,
  };
  const appended = retained.append(publish, partition, record.fill);
  if (typeof appended === 'string')
    return rejection(REASON.QUOTA_EXCEEDED, `Retained message limit exceeded: ${appended}`);
  order.noteAppended(partition, appended.stored);
  return { partition, offset: record.offset, logWritten: appended.stored, allWritten: appended.retained };
}

function rejection(reasonCode: number, message: string): DirectRejection {
  return { reasonCode, message };
}

function resolveRoute({ routes }: DirectPublishContext, { clientId }: Author, name: string): Route {
  const topic = Buffer.from(name);
  const route = routes.find(topic, 0, topic.length);
  return route.usesClientId ? route.forClient(new Map(), clientId) : route;
}

async function autoCreatePartition(
  hub: Hub,
  route: Route,
  author: Author,
): Promise<Partition | DirectRejection> {
  if (!authorizeAutoCreate(hub, author.principal, route)) {
    return rejection(REASON.NOT_AUTHORIZED, `Not authorized to create topic "${route.kafkaTopic}"`);
  }
  const result = await route.ensureTopic(author.principal);
  if ('error' in result) {
    const reasonCode = REASON_BY_ERROR[result.error];
    return { reasonCode, message: result.message, isRetriable: reasonCode !== REASON.TOPIC_NAME_INVALID };
  }
  return (
    route.partition(ownerOf(hub.access, author.principal)) ??
    rejection(REASON_BY_ERROR['unknown-topic'], `Topic "${route.kafkaTopic}" was deleted`)
  );
}

function buildRecord(hub: Hub, author: Author, message: WillPacket, route: Route): PublishRecordWriter {
  const record = new PublishRecordWriter();
  record.key = route.recordKey;
  record.timestampMs = hub.clock.now();
  record.payload = message.payload;
  record.payloadStart = 0;
  record.payloadEnd = message.payload.length;
  record.properties = message.properties;
  record.propertyBytes = message.bytes;
  record.attributes = encodeAttributes(
    {
      topic: route.key,
      clientId: Buffer.from(author.clientId),
      qos: message.qos,
      retain: message.retain && !route.ignoresRetain,
      owner: ownerOf(hub.access, author.principal),
      packetId: 0,
    },
    { bytes: message.bytes, values: message.properties },
  );
  return record;
}
