// PUBLISH (section 3.3): appends the message to the log and acknowledges it once it is durable.
//
// The append is synchronous. If it has to wait, for example for topic creation, the packet is deferred and the
// connection stops reading, so a client's publishes are never reordered. After a temporary failure, QoS 1 and 2
// publishes wait in `WaitingPublishes` instead, and reading continues.

import { Slabs } from '../../../../storage/base/slabs.ts';
import { isBridgeStateTopic } from '../../../mapping/bridge-names.ts';
import { OVERFLOW_TOPIC } from '../../../mapping/overflow-topic.ts';
import type { AppendRejected, DelayedPublish, Partition, Published } from '../../../port/index.ts';
import { DELAY_TOPIC } from '../../../records/delay-topic.ts';
import { chargeAddedFields } from '../../../writes/quota.ts';
import type { ConnectedClient, HandlerResult, PacketHandler } from '../../client.ts';
import { toHookClient } from '../../client.ts';
import { type RetainedPublish, retainedRejection } from '../../delivery/retained/retained-messages.ts';
import { MqttError, protocolError } from '../../errors.ts';
import type { HookPublish } from '../../hooks.ts';
import { REASON } from '../../reason-codes.ts';
import { rememberTopic } from '../../sessions/live/last-topic.ts';
import { addMessages, secondOf } from '../../sessions/live/message-counts.ts';
import { Publish } from '../../sessions/publish/publish.ts';
import type { PublishRejection, Route } from '../../sessions/publish/routes.ts';
import { chosenTimestamp, statedTimestamp } from '../../sessions/publish/timestamp.ts';
import type { InboundPublish } from '../../sessions/publish/waiting-publishes.ts';
import { PACKET_TYPE } from '../../wire/packets/framing.ts';
import { notePublishedRequest } from '../../wire/records/receipt-request.ts';
import { encodeAttributes, patchPacketId } from '../../wire/records/record-mapping.ts';
import { orderNextPublish } from '../pacing/next-publish.ts';
import { authorizeFlags } from '../security/topic-access.ts';
import { storeDelayed } from '../system/delayed-publish.ts';
import { checkMessage, checkTopic, createTopic } from '../system/publish-checks.ts';
import { checkSchema, refuseBySchema } from '../system/schema-check.ts';

/** Longer attributes are not kept with their route. They include the topic and the client ID. */
const KEPT_ATTRIBUTE_BYTES_MAX = 640;
/** Approximate memory of a route with its attributes, apart from the copies of its topic. */
const ROUTE_BYTES = 768;

const BEHIND_WAITING: PublishRejection = {
  reasonCode: REASON.IMPLEMENTATION_SPECIFIC_ERROR,
  message: 'A QoS 0 message was dropped, because an earlier message to its topic is waiting to be stored',
};

const attributeSlabs = new Slabs();

export const publishHandler: PacketHandler = {
  type: PACKET_TYPE.PUBLISH,
  name: 'PUBLISH',
  handle(client, firstByte, bytes, start, end) {
    const publish = Publish.read(client.session.version, firstByte, bytes, start, end, client.receivedAtMs);
    const result = receive(client, publish);
    publish.release();
    return result;
  },
};

/** Handles a waiting publish again, with the current mapping and access rules. */
export function retryPublish(client: ConnectedClient, inbound: InboundPublish): HandlerResult {
  const { firstByte, bytes, start, end, receivedAtMs } = inbound;
  const publish = Publish.read(client.session.version, firstByte, bytes, start, end, receivedAtMs);
  publish.inbound = inbound;
  const topic = Buffer.from(inbound.topic);
  const route = client.context.routes.find(topic, 0, topic.length).forClient(client.session);
  const result = store(client, publish, route);
  publish.release();
  return result;
}

function receive(client: ConnectedClient, publish: Publish): HandlerResult {
  const hasAlias = client.session.version === 5 && publish.properties.topicAlias >= 0;
  const namedRoute = hasAlias ? resolveAlias(client, publish) : resolveRoute(client, publish);
  const topic = namedRoute.mqttTopic;
  publish.inbound = publish.toInbound(topic);
  if (publish.qos === 2 && isDuplicate(client, publish)) return undefined;
  const { blocking } = client.publishes;
  // QoS 0 never waits, so that a failed partition does not stop it on other topics.
  if (blocking === undefined || (publish.qos === 0 && !blocking.hasTopic(topic)))
    return store(client, publish, namedRoute);
  client.topicError = undefined;
  if (publish.inbound === undefined) return reject(client, publish, namedRoute, BEHIND_WAITING);
  blocking.add(publish.inbound, 'waiting');
  return undefined;
}

function store(client: ConnectedClient, publish: Publish, namedRoute: Route): HandlerResult {
  const { properties } = publish;
  const { version } = client.session;
  const { delay } = namedRoute;
  const route = delay === undefined ? namedRoute : namedRoute.target;
  if (route.rejectionCode !== 0) client.context.counters.topicsRefused++;
  const payloadLength = publish.payloadEnd - publish.payloadStart;
  const refused = checkTopic(client.context.hub, client.session.principal, namedRoute, payloadLength > 0);
  if (refused !== undefined) return reject(client, publish, route, refused);
  if (!authorizeFlags(client.context.hub, client.session.principal, namedRoute, publish)) {
    const message = `Not authorized to publish to "${namedRoute.key}" with this QoS and retain flag`;
    return reject(client, publish, route, { reasonCode: REASON.NOT_AUTHORIZED, message });
  }
  if (version === 5 && properties.userPropertyCount > 0 && hasTooManyProperties(client, publish, route))
    return undefined;
  if (client.context.hooks.authorizePublish !== undefined && !isAuthorized(client, publish, route))
    return undefined;
  if (typeof delay === 'object') return publishDelayed(client, publish, route, delay.seconds);
  return append(client, publish, route);
}

/** Stores a publish that is authorized. */
function append(client: ConnectedClient, publish: Publish, route: Route): HandlerResult {
  const { bytes, start, end, properties, record, inbound, receivedAtMs } = publish;
  const { version } = client.session;
  const payloadLength = publish.payloadEnd - publish.payloadStart;
  const partition = route.partition(client.session.owner);
  if (partition === undefined) return awaitTopic(client, publish, route);
  if (partition.reopening !== undefined) return partition.reopening;
  if (partition.topic === OVERFLOW_TOPIC) client.context.routes.reportOverflow(route, client.session.owner);
  const brokenRule = checkMessage(route, end - start);
  if (brokenRule !== undefined) return reject(client, publish, route, brokenRule);
  let statedMs: number | undefined;
  if (version === 5 && properties.userPropertyCount > 0) {
    const chosen = chosenTimestamp(client.context, client.session, route, properties, bytes, receivedAtMs);
    if (typeof chosen === 'object') return reject(client, publish, route, chosen);
    publish.chosenMs = chosen;
    statedMs = chosen ?? statedTimestamp(client.context.hub, properties, bytes);
  }
  const withheld = client.context.routes.withheld(route, statedMs, publish);
  if (withheld !== undefined) {
    publish.retain = false;
    return append(client, publish, withheld);
  }
  if (publish.qos === 2 && client.session.durable !== undefined) {
    const checkpointWrite = client.session.durable.received.prepare(partition);
    if (checkpointWrite !== undefined) return checkpointWrite;
  }
  if (route.validatedTopic !== undefined) {
    const isValid = validatePayload(client, publish, route);
    if (isValid !== true) return isValid;
  }
  publish.retain = publish.retain && !route.ignoresRetain;
  prepareRecord(client, publish, route, partition);
  let logWrite: Promise<Published | AppendRejected>;
  if (publish.retain) {
    const appended = client.context.retained.append(
      toRetainedPublish(client, publish, route),
      partition,
      record.fill,
    );
    if (typeof appended === 'string')
      return reject(client, publish, route, retainedRejection(route.mqttTopic, appended));
    logWrite = appended.retained;
  } else {
    logWrite = client.context.hub.publish(partition, record.fill);
  }
  if (client.context.hub.quotas.active && inbound?.partition === undefined)
    chargeRecord(client, publish, end - start - payloadLength);
  if (version === 5 && properties.userPropertyCount > 0 && inbound?.partition === undefined)
    notePublishedRequest(client.context.hub, client.session.principal, route, properties, bytes);
  // A publish that was refused at once must not hide its predecessor from the next one.
  if (record.offset >= 0) {
    const { session, context } = client;
    session.lastPublishedTo = partition;
    session.lastPublishedTopic = rememberTopic(session.lastPublishedTopic, route.mqttTopic, client.pauseMs);
    context.hub.quotas.noteWrite(session.principal, session.clientId, end - start + record.attributes.length);
  }
  countAppend(client, publish, partition);
  if (publish.qos === 2) client.session.durable?.recordQos2Append(publish.packetId, partition, record.offset);
  const heldBytes = client.context.unstored.sizeOf(end - start, record.attributes.length);
  client.publishes.add(logWrite, inbound, heldBytes);
  // The client cannot send more until these are stored.
  if (client.publishes.isFull) partition.endLinger?.();
  // A later subscription must not get the client's retained message, or a device's own command, as a live one.
  const { commands } = client.session;
  if (publish.retain || (commands?.awaitsSubscription && commands.includes({ topicName: route.mqttTopic })))
    client.publishes.delaySubscribe();
  if (client.context.hooks.published !== undefined) callPublishedHook(client, publish, route, logWrite);
  return undefined;
}

/** A retry of an append is not counted again. */
function countAppend({ context, session }: ConnectedClient, publish: Publish, partition: Partition): void {
  const { inbound } = publish;
  const isRetry = inbound?.partition !== undefined;
  if (inbound !== undefined) inbound.partition = partition;
  if (isRetry) return;
  context.counters.publishesReceived++;
  context.counters.publishBytesReceived += publish.payloadEnd - publish.payloadStart;
  session.published++;
  addMessages(session, secondOf(publish.receivedAtMs), 1);
}

/** The packet has been charged. The record also has the client ID, and a topic that an alias may have stood for. */
function chargeRecord({ context, session }: ConnectedClient, publish: Publish, headerBytes: number): void {
  const { record } = publish;
  const sentBytes = headerBytes - (record.properties?.userPropertyBytes ?? 0);
  chargeAddedFields(
    context.hub.quotas,
    session.principal,
    record.key.length + record.attributes.length - sentBytes,
  );
}

/** Sets `publish.schemaId` and returns true, or else the result of the handler. */
function validatePayload(client: ConnectedClient, publish: Publish, route: Route): true | HandlerResult {
  const { session, context } = client;
  const { bytes, payloadStart, payloadEnd, retain, receivedAtMs } = publish;
  const properties = session.version === 5 ? publish.properties : undefined;
  const message = { payload: bytes, payloadStart, payloadEnd, retain, properties, bytes };
  const verdict = checkSchema(context.hub, route, message, receivedAtMs);
  if (verdict instanceof Promise) return verdict;
  if (verdict.refused !== undefined)
    return reject(client, publish, route, refuseBySchema(context.hub, route, session, message, verdict));
  context.hub.validation.count(route.validatedTopic!, 'valid', 1);
  publish.schemaId = verdict.schemaId;
  return true;
}

/** Appends to the delay topic instead. QoS 2 duplicates are detected there, like in any other partition. */
function publishDelayed(
  client: ConnectedClient,
  publish: Publish,
  target: Route,
  seconds: number,
): HandlerResult {
  const { session, context, topicError } = client;
  const { hub } = context;
  const { qos, retain, packetId, bytes, inbound, receivedAtMs } = publish;
  client.topicError = undefined;
  if (topicError !== undefined) return reject(client, publish, target, topicError);
  const queue = hub.delays?.queue;
  const checkpointWrite = qos === 2 && queue ? session.durable?.received.prepare(queue.partition) : undefined;
  if (checkpointWrite !== undefined) return checkpointWrite;
  const message: DelayedPublish = {
    protocol: 'mqtt',
    topic: target.mqttTopic,
    dueMs: hub.clock.now() + seconds * 1000,
    principal: session.principal,
    clientId: session.clientId,
    qos,
    retain,
    properties: bytes.subarray(publish.propertiesStart, publish.propertiesEnd),
    value: bytes.subarray(publish.payloadStart, publish.payloadEnd),
  };
  const attributes = qos === 2 ? publishAttributes(client, publish, target) : null;
  const stored = storeDelayed(hub, target, message, attributes, receivedAtMs);
  if (stored instanceof Promise)
    return stored.then((failure) => {
      client.topicError = failure;
    });
  if (stored.reasonCode !== undefined) return reject(client, publish, target, stored);
  countAppend(client, publish, stored.partition);
  hub.quotas.noteWrite(session.principal, session.clientId, stored.bytes);
  if (qos === 2) session.durable?.recordQos2Append(packetId, stored.partition, stored.offset);
  client.publishes.add(stored.logWritten, inbound, context.unstored.sizeOf(stored.bytes, target.key.length));
  return undefined;
}

function toRetainedPublish({ session }: ConnectedClient, publish: Publish, route: Route): RetainedPublish {
  return {
    topic: route.mqttTopic,
    principal: session.principal,
    clientIdBytes: session.clientIdBytes.length,
    propertyBytes: publish.propertiesEnd - publish.propertiesStart,
    payloadBytes: publish.payloadEnd - publish.payloadStart,
  };
}

function hasTooManyProperties(client: ConnectedClient, publish: Publish, route: Route): boolean {
  const { options, counters } = client.context;
  const { userPropertyCount, userPropertyBytes } = publish.properties;
  if (userPropertyCount <= options.userPropertiesMax && userPropertyBytes <= options.userPropertyBytesMax) {
    return false;
  }
  counters.userPropertiesRefused++;
  const message = `User properties exceed the limit of ${options.userPropertiesMax} properties or ${options.userPropertyBytesMax} bytes`;
  reject(client, publish, route, { reasonCode: REASON.QUOTA_EXCEEDED, message });
  return true;
}

function isAuthorized(client: ConnectedClient, publish: Publish, route: Route): boolean {
  const { hooks, counters, options, inputLosses } = client.context;
  const reasonCode = hooks.authorizePublish?.(toHookClient(client), toHookPublish(publish, route));
  if (reasonCode === undefined) return true;
  counters.hookRefusals++;
  const { clientId, owner, version } = client.session;
  const isUnnoticed = publish.qos === 0 || (version < 5 && options.deniedAction === 'drop');
  // The access rules report their own denials, but do not know the hook's.
  if (reasonCode === REASON.NOT_AUTHORIZED && isUnnoticed)
    inputLosses.add({ clientId, owner, count: 1, mayBeMore: false, cause: 'denied' });
  reject(client, publish, route, {
    reasonCode,
    message: `Publishing to "${route.key}" is denied by the access policy`,
  });
  return false;
}

function callPublishedHook(
  client: ConnectedClient,
  publish: Publish,
  route: Route,
  logWrite: Promise<Published | AppendRejected>,
): void {
  const message = toHookPublish(publish, route);
  void logWrite.then((result) => {
    if (result.refused === undefined) client.context.hooks.published?.(toHookClient(client), message);
  });
}

function toHookPublish(publish: Publish, route: Route): HookPublish {
  return { topic: route.mqttTopic, qos: publish.qos, retain: publish.retain };
}

function resolveRoute(client: ConnectedClient, { bytes, topicStart, topicEnd }: Publish): Route {
  return client.context.routes.find(bytes, topicStart, topicEnd, client).forClient(client.session);
}

/** Sets or resolves a topic alias (section 3.3.2.3.4). */
function resolveAlias(client: ConnectedClient, publish: Publish): Route {
  const alias = publish.properties.topicAlias;
  // [MQTT-3.3.2-8] [MQTT-3.3.2-9]
  if (
    alias === 0 ||
    alias > Math.max(client.announced.topicAliasMaximum, client.context.options.topicAliasMaximum)
  ) {
    throw new MqttError('topic-alias', REASON.TOPIC_ALIAS_INVALID, `Topic alias ${alias} is out of range`);
  }
  if (publish.topicEnd === publish.topicStart) {
    const aliasedRoute = client.aliases.get(alias);
    if (aliasedRoute === undefined) throw protocolError(`Topic alias ${alias} has not been set`);
    return aliasedRoute;
  }
  const route = resolveRoute(client, publish);
  const replaced = client.aliases.get(alias);
  client.aliasBytes +=
    3 * route.key.length + (replaced === undefined ? ROUTE_BYTES : -3 * replaced.key.length);
  client.aliases.set(alias, route);
  route.isKept = true;
  return route;
}

/**
 * Detects QoS 2 duplicates by packet ID until PUBREL, regardless of the DUP flag [MQTT-4.3.3-10]. The input budget bounds
 * these IDs. Receive Maximum does not, because a Mosquitto bridge exceeds it, and loses messages if it is disconnected.
 */
function isDuplicate(client: ConnectedClient, { packetId, retain, inbound }: Publish): boolean {
  if (!client.session.received.has(packetId)) return false;
  client.publishes.acknowledgeDuplicate(
    inbound!,
    retain ? () => confirmRetained(client, packetId) : undefined,
  );
  return true;
}

/** The original of a repeated QoS 2 publish is in the log, but may not have reached the retained table yet. */
export function confirmRetained(
  { session, context }: ConnectedClient,
  packetId: number,
): Promise<Published | AppendRejected> | undefined {
  const original = session.durable?.received.positionOf?.(packetId);
  const partition = original && context.hub.topics.getById(original.topicId)?.partitions[original.partition];
  return partition && partition.topic !== DELAY_TOPIC ? context.retained.confirmCopied(partition) : undefined;
}

function reject(
  client: ConnectedClient,
  publish: Publish,
  route: Route,
  rejection: PublishRejection,
): undefined {
  const { kept, isRetriable } = rejection;
  const { inbound } = publish;
  if (kept !== undefined) client.publishes.addUnanswered(kept, publish.payloadEnd - publish.topicStart);
  if (
    client.session.version < 5 &&
    inbound !== undefined &&
    !isRetriable &&
    isDropped(client, publish, route, rejection)
  ) {
    // Rejected like a QoS 0 message, and then acknowledged.
    client.publishes.reject(rejection, undefined);
    client.publishes.acknowledgeDropped(inbound);
    return;
  }
  client.publishes.reject(rejection, inbound);
}

/** A client that is disconnected resends the message, and never gets past it. That includes a bridge's state. */
function isDropped(
  { context }: ConnectedClient,
  publish: Publish,
  route: Route,
  { reasonCode, isInvalidDelay }: PublishRejection,
): boolean {
  if (reasonCode === REASON.PAYLOAD_FORMAT_INVALID || isInvalidDelay) return true;
  if (reasonCode === REASON.NOT_AUTHORIZED && context.options.deniedAction === 'drop') return true;
  return publish.qos === 1 && isBridgeStateTopic(route.mqttTopic);
}

/** Creates the topic. The packet is handled again once creation has succeeded or failed. */
function awaitTopic(client: ConnectedClient, publish: Publish, route: Route): HandlerResult {
  const outcome = client.topicError ?? createTopic(client.context.hub, client.session.principal, route);
  client.topicError = undefined;
  if ('reasonCode' in outcome) return reject(client, publish, route, outcome);
  return outcome.then((failure) => {
    client.topicError = failure;
  });
}

function prepareRecord(client: ConnectedClient, publish: Publish, route: Route, partition: Partition): void {
  const { bytes, properties, record, chosenMs, receivedAtMs } = publish;
  const withProperties = publish.propertiesEnd > publish.propertiesStart;
  record.key = route.recordKey;
  record.timestampMs = chosenMs ?? receivedAtMs;
  record.clientPauseMs = client.pauseMs;
  record.isUnacknowledged = publish.qos === 0;
  record.payload = bytes;
  record.payloadStart = publish.payloadStart;
  record.payloadEnd = publish.payloadEnd;
  record.attributesAreMutable = publish.qos === 2;
  record.properties = withProperties ? properties : undefined;
  record.propertyBytes = bytes;
  record.attributes =
    withProperties && (properties.hasStandardProperties || chosenMs !== undefined)
      ? publishAttributes(client, publish, route, { bytes, values: properties })
      : cachedAttributes(client, publish, route);
  record.offset = -1;
  orderNextPublish(client, partition);
}

function publishAttributes(
  { session }: ConnectedClient,
  publish: Publish,
  route: Route,
  messageProperties?: Parameters<typeof encodeAttributes>[1],
): Uint8Array {
  const { qos, retain, packetId, schemaId, chosenMs, receivedAtMs } = publish;
  const sessionNumber = qos === 2 ? session.durable?.received.nextNumber : undefined;
  const { clientIdBytes: clientId, owner } = session;
  const fields = {
    topic: route.key,
    clientId,
    qos,
    retain,
    owner,
    packetId,
    sessionNumber,
    schemaId,
    receivedAtMs: chosenMs === undefined ? undefined : receivedAtMs,
  };
  return encodeAttributes(fields, messageProperties);
}

/** Attributes of a publish without properties. The route keeps them, since only the packet ID varies in a burst. */
function cachedAttributes(client: ConnectedClient, publish: Publish, route: Route): Uint8Array {
  const { qos, retain, schemaId } = publish;
  const { durable } = client.session;
  if (qos === 2 && durable?.received.nextNumber !== durable?.sessionNumber)
    return publishAttributes(client, publish, route);
  const kept = route.attributes;
  if (
    kept?.connectionId === client.id &&
    kept.qos === qos &&
    kept.retain === retain &&
    kept.schemaId === schemaId
  ) {
    if (qos === 2) patchPacketId(kept.bytes, publish.packetId);
    return kept.bytes;
  }
  const encoded = publishAttributes(client, publish, route);
  if (encoded.length > KEPT_ATTRIBUTE_BYTES_MAX) return encoded;
  const bytes = route.isKept ? attributeSlabs.copy(encoded) : encoded;
  route.attributes = { connectionId: client.id, qos, retain, schemaId, bytes };
  return bytes;
}
