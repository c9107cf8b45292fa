// Publishes a will, an admin API message or a delayed message, with the same routing, access rules and limits as a client's PUBLISH.

import { KeyedMutex } from '../../../../storage/base/keyed-mutex.ts';
import { ownerOf } from '../../../access/owners.ts';
import { OVERFLOW_TOPIC } from '../../../mapping/overflow-topic.ts';
import type {
  AppendRejected,
  DelayedPublish,
  DelayResolution,
  Hub,
  LeaderAppend,
  Partition,
  Principal,
  Published,
  ValueVerdict,
} from '../../../port/index.ts';
import { chargeAddedFields } from '../../../writes/quota.ts';
import type { MqttCounters } from '../../counters.ts';
import { type RetainedMessages, retainedRejection } from '../../delivery/retained/retained-messages.ts';
import { REASON_BY_ERROR } from '../../reason-codes.ts';
import type { DeviceClocks } from '../../sessions/publish/device-clocks.ts';
import type { PublishRejection, Route, Routes } from '../../sessions/publish/routes.ts';
import { chosenTimestamp, statedTimestamp } from '../../sessions/publish/timestamp.ts';
import type { WillPacket } from '../../wire/packets/connect.ts';
import { PublishRecordWriter } from '../../wire/records/publish-record-writer.ts';
import { notePublishedRequest } from '../../wire/records/receipt-request.ts';
import { encodeAttributes } from '../../wire/records/record-mapping.ts';
import { storeDelayed, toDelayRefusal, toPacket } from './delayed-publish.ts';
import { checkMessage, checkTopic, createTopic } from './publish-checks.ts';
import { checkSchema, refuseBySchema } from './schema-check.ts';

export interface DirectPublishContext {
  readonly hub: Hub;
  readonly routes: Routes;
  readonly counters: MqttCounters;
  readonly deviceClocks: DeviceClocks;
  readonly retained: RetainedMessages;
}

export interface Author {
  readonly clientId: string;
  readonly principal: Principal;
  readonly isWill?: boolean;
  /** Set if nobody awaits the result of the author's QoS 0 messages. */
  readonly isBridge?: boolean;
  /** The partition of the author's previous message, if that may be uncommitted. */
  lastPublishedTo?: Partition | undefined;
  readonly asLeader?: LeaderAppend | undefined;
  readonly origin?: Buffer | undefined;
}

/** Ties a record to the QoS 2 exchange of a persistent session; see `ReceivedTracker`. */
export interface Exchange {
  readonly packetId: number;
  readonly sessionNumber: number;
  /** Call directly before the append. After a promise, call it again. Throws if the session has ended. */
  prepare(partition: Partition | undefined): undefined | Promise<unknown>;
  onAppended(partition: Partition, offset: number, logWritten: Promise<Published | AppendRejected>): void;
}

export interface DirectMessage extends WillPacket {
  readonly exchange?: Exchange | undefined;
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

type Outcome = DirectlyPublished | PublishRejection;

const LEADER_APPEND_TIMEOUT_MS = 10_000;

const validatedPublishes = new KeyedMutex();

/**
 * Appends synchronously, preserving call order, unless the Kafka topic has to be created or validation has to wait.
 * @throws MqttError if the topic name is invalid.
 */
export function publishDirectly(
  context: DirectPublishContext,
  author: Author,
  message: DirectMessage,
): Outcome | Promise<Outcome> {
  const { hub } = context;
  const route = resolveRoute(context, author, message.topic);
  const refused = checkTopic(hub, author.principal, route, message.payload.length > 0, true);
  if (refused !== undefined) return refused;
  if (typeof route.delay === 'object') return publishDelayed(hub, author, message, route.delay);
  return publishOn(context, author, message, route);
}

/** Stores a message that is authorized. */
function publishOn(
  context: DirectPublishContext,
  author: Author,
  message: DirectMessage,
  route: Route,
): Outcome | Promise<Outcome> {
  const { hub } = context;
  const partition = route.partition(ownerOf(hub.access, author.principal));
  if (partition?.reopening)
    return partition.reopening.then(() => validateAndPublish(context, author, message, route));
  if (partition !== undefined) return validateAndPublish(context, author, message, route);
  return Promise.resolve(createTopic(hub, author.principal, route)).then(
    (failure) => failure ?? validateAndPublish(context, author, message, route),
  );
}

function publishDelayed(
  hub: Hub,
  author: Author,
  message: DirectMessage,
  delay: { readonly seconds: number; readonly target: Route },
  receivedAtMs = hub.clock.now(),
): Outcome | Promise<Outcome> {
  const { qos, retain, bytes: properties, payload: value, exchange } = message;
  const again = () => publishDelayed(hub, author, message, delay, receivedAtMs);
  const preparing = exchange?.prepare(hub.delays?.queue?.partition);
  if (preparing !== undefined) return preparing.then(again);
  const { principal, clientId } = author;
  const dueMs = hub.clock.now() + delay.seconds * 1000;
  const topic = delay.target.mqttTopic;
  const delayed = {
    protocol: 'mqtt',
    topic,
    dueMs,
    principal,
    clientId,
    qos,
    retain,
    properties,
    value,
  } as const;
  const attributes = exchange ? encodeAttributes(attributeFields(hub, author, message, delay.target)) : null;
  const stored = storeDelayed(hub, delay.target, delayed, attributes, receivedAtMs);
  if (stored instanceof Promise) return stored.then((failure) => failure ?? again());
  return stored.reasonCode === undefined
    ? onAppended(message, { ...stored, allWritten: stored.logWritten })
    : stored;
}

function onAppended({ exchange }: DirectMessage, published: DirectlyPublished): DirectlyPublished {
  exchange?.onAppended(published.partition, published.offset, published.logWritten);
  return published;
}

/** Routes and checks a delayed message that is due, with the current mapping and access rules. */
export function resolveDelayed(context: DirectPublishContext, delayed: DelayedPublish): DelayResolution {
  const { hub } = context;
  const { topic, principal } = delayed;
  const named = resolveRoute(context, delayed, topic);
  const refused = checkTopic(hub, principal, named, false, true);
  if (refused !== undefined) return toDelayRefusal(refused);
  const packet = toPacket(delayed);
  const withheld = withheldRoute(context, packet, named, undefined);
  const route = withheld ?? named;
  const partition = route.partition(ownerOf(hub.access, principal));
  if (partition === undefined)
    return Promise.resolve(createTopic(hub, principal, route)).then(
      (failure) => failure && toDelayRefusal(failure),
    );
  const message = withheld === undefined ? packet : { ...packet, retain: false };
  return {
    partition,
    check: route.validatedTopic && (() => checkSchema(hub, route, message, delayed.dueMs)),
    append(id, verdict) {
      const outcome = publishTo(context, delayed, message, route, verdict, undefined, id);
      return outcome.reasonCode === undefined ? outcome.logWritten : toDelayRefusal(outcome);
    },
  };
}

/** A message that waits for validation holds back its author's later ones. */
function validateAndPublish(
  context: DirectPublishContext,
  author: Author,
  message: DirectMessage,
  route: Route,
): Outcome | Promise<Outcome> {
  const { hub } = context;
  const owner = ownerOf(hub.access, author.principal);
  route.partition(owner);
  const topic = route.validatedTopic;
  if (topic === undefined && message.exchange === undefined)
    return dateAndPublish(context, author, message, route, undefined);
  const receivedAtMs = hub.clock.now();
  const attempt = (): Outcome | Promise<Outcome> => {
    const partition = route.partition(owner);
    const preparing = message.exchange?.prepare(partition);
    if (preparing !== undefined) return preparing.then(attempt);
    const verdict = route.validatedTopic && checkSchema(hub, route, message, receivedAtMs);
    return verdict instanceof Promise
      ? verdict.then(attempt)
      : dateAndPublish(context, author, message, route, verdict);
  };
  if (topic === undefined) return attempt();
  return validatedPublishes.run(`${topic.topicId}/${author.principal.name}/${author.clientId}`, attempt);
}

/** Applies the message's own timestamp, which a delayed message does not have. */
function dateAndPublish(
  context: DirectPublishContext,
  author: Author,
  message: DirectMessage,
  route: Route,
  verdict: ValueVerdict | undefined,
): Outcome | Promise<Outcome> {
  const { properties, bytes } = message;
  // The topic may have been deleted meanwhile.
  const chosenMs = route.rules && chosenTimestamp(context, author, route, properties, bytes);
  if (typeof chosenMs === 'object') return chosenMs;
  const withheld = withheldRoute(context, message, route, chosenMs);
  return withheld === undefined
    ? publishTo(context, author, message, route, verdict, chosenMs)
    : publishOn(context, author, { ...message, retain: false }, withheld);
}

function withheldRoute(
  { hub, routes }: DirectPublishContext,
  { properties, bytes, payload }: DirectMessage,
  route: Route,
  chosenMs: number | undefined,
): Route | undefined {
  const timestampMs = chosenMs ?? statedTimestamp(hub, properties, bytes);
  return routes.withheld(route, timestampMs, { bytes: payload, payloadStart: 0, payloadEnd: payload.length });
}

/** @param verdict undefined if the topic is not validated */
function publishTo(
  context: DirectPublishContext,
  author: Author,
  message: DirectMessage,
  route: Route,
  verdict: ValueVerdict | undefined,
  chosenMs: number | undefined,
  delayId?: string,
): Outcome {
  const { hub, retained, routes } = context;
  const { payload, bytes } = message;
  const owner = ownerOf(hub.access, author.principal);
  const partition = route.partition(owner);
  if (partition === undefined)
    return {
      reasonCode: REASON_BY_ERROR['unknown-topic'],
      message: `Topic "${route.kafkaTopic}" was deleted`,
    };
  const brokenRule = checkMessage(route, bytes.length + payload.length);
  if (brokenRule !== undefined) return brokenRule;
  if (verdict?.refused !== undefined) return refuseBySchema(hub, route, author, message, verdict);
  if (verdict !== undefined) hub.validation.count(route.validatedTopic!, 'valid', 1);
  if (partition.topic === OVERFLOW_TOPIC) routes.reportOverflow(route, owner);
  const record = buildRecord(hub, author, message, route, chosenMs, { delayId, schemaId: verdict?.schemaId });
  hub.arrivals.advance();
  // The delay queue orders its own messages.
  if (delayId === undefined && author.asLeader === undefined)
    hub.cluster.multiNode?.dataPlane.orderNext(author, partition, author.lastPublishedTo);
  // The caller has charged the topic, the properties and the payload.
  const sentBytes = route.key.length + bytes.length - message.properties.userPropertyBytes;
  chargeAddedFields(hub.quotas, author.principal, record.key.length + record.attributes.length - sentBytes);
  if (delayId === undefined) notePublishedRequest(hub, author.principal, route, message.properties, bytes);
  const fill: typeof record.fill = (writer) => {
    // The delay queue deletes its copy once this one is acknowledged.
    if (delayId !== undefined) writer.needsFlush = true;
    record.fill(writer);
  };
  if (!message.retain || route.ignoresRetain) {
    const stored = author.asLeader
      ? appendAsLeader(author.asLeader, partition, record)
      : hub.publish(partition, fill);
    return onAppended(message, { partition, offset: record.offset, logWritten: stored, allWritten: stored });
  }
  const publish = {
    topic: message.topic,
    principal: author.principal,
    clientIdBytes: Buffer.byteLength(author.clientId),
    propertyBytes: bytes.length,
    payloadBytes: payload.length,
    wasAccepted: author.isWill === true || delayId !== undefined,
  };
  const appended = retained.append(publish, partition, fill);
  if (typeof appended === 'string') return retainedRejection(message.topic, appended);
  return onAppended(message, {
    partition,
    offset: record.offset,
    logWritten: appended.stored,
    allWritten: appended.retained,
  });
}

/** Unlike `Hub.publish`, this never forwards the record to another leader. */
function appendAsLeader(
  { partition, leaderEpoch, timestampMs }: LeaderAppend,
  target: Partition,
  record: PublishRecordWriter,
): Promise<Published | AppendRejected> {
  if (target !== partition || !partition.isLeader || partition.leaderEpoch !== leaderEpoch)
    return Promise.resolve({
      refused: 'not-leader',
      message: "The message's partition or its leader has changed",
    });
  record.timestampMs = timestampMs;
  const appended = partition.append({ acks: 'flushed', timeoutMs: LEADER_APPEND_TIMEOUT_MS }, record.fill);
  return appended.refused === undefined ? appended.acknowledged : Promise.resolve(appended);
}

function resolveRoute({ routes }: DirectPublishContext, author: Author, name: string): Route {
  const topic = Buffer.from(name);
  const route = routes.find(topic, 0, topic.length);
  return route.forClient(author);
}

function attributeFields(hub: Hub, author: Author, { qos, retain, exchange }: DirectMessage, route: Route) {
  return {
    topic: route.key,
    clientId: Buffer.from(author.clientId),
    qos,
    retain: retain && !route.ignoresRetain,
    owner: ownerOf(hub.access, author.principal),
    isCommand: author.asLeader !== undefined,
    packetId: exchange?.packetId ?? 0,
    sessionNumber: exchange?.sessionNumber,
  };
}

function buildRecord(
  hub: Hub,
  author: Author,
  message: DirectMessage,
  route: Route,
  chosenMs: number | undefined,
  ids: { readonly delayId: string | undefined; readonly schemaId: Buffer | undefined },
): PublishRecordWriter {
  const record = new PublishRecordWriter();
  record.key = route.recordKey;
  record.timestampMs = chosenMs ?? hub.clock.now();
  record.isUnacknowledged = author.isBridge === true && message.qos === 0;
  record.payload = message.payload;
  record.payloadStart = 0;
  record.payloadEnd = message.payload.length;
  record.properties = message.properties;
  record.propertyBytes = message.bytes;
  record.attributes = encodeAttributes(
    {
      ...attributeFields(hub, author, message, route),
      origin: author.origin,
      receivedAtMs: chosenMs === undefined ? undefined : hub.clock.now(),
      ...ids,
    },
    { bytes: message.bytes, values: message.properties },
  );
  return record;
}
