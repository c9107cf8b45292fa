// SUBSCRIBE (section 3.8). Unless it requests a replay, a subscription receives exactly the records that become
// readable after this packet is handled.

import { deviceTopicsOf } from '../../../mapping/device-topics.ts';
import { mappingOf } from '../../../mapping/hub-mapping.ts';
import type { Scope } from '../../../mapping/scopes.ts';
import {
  isShared,
  levelCount,
  parseQueueFilter,
  QUEUE_PREFIX,
  stripSharePrefix,
  wildcardCount,
} from '../../../mapping/topic-filter.ts';
import type { Partition } from '../../../port/index.ts';
import { isRetriableAppend } from '../../../writes/error-classes.ts';
import { checkTopicFilter } from '../../check-topic-filter.ts';
import type { ConnectedClient, Context, PacketHandler } from '../../client.ts';
import { toHookClient, toRetainedContext } from '../../client.ts';
import { readableEndOf } from '../../delivery/backlog/log-reads.ts';
import type { NewSubscription } from '../../delivery/dispatch/dispatchers.ts';
import { LAST_PREFIX, stripLastPrefix } from '../../delivery/last/last-filter.ts';
import { ensureRetainedDelivery } from '../../delivery/retained/retained-delivery.ts';
import { mayHaveMatch } from '../../delivery/retained/scan-choice.ts';
import type { JoinRefusal } from '../../delivery/share/shares.ts';
import type { QueueRefusal } from '../../delivery/work-queues/queue-subscriptions.ts';
import { busyError, closeDelayMs, protocolError } from '../../errors.ts';
import type { MqttOptions } from '../../options.ts';
import { isFailure, REASON, REASON_BY_ERROR, SUBACK_FAILURE_3 } from '../../reason-codes.ts';
import type { ReplayStart } from '../../replay.ts';
import { invalidStartReason, parseReplayStart, replayOffsets, splitReplayFilter } from '../../replay.ts';
import type { RetainedRequest, Session } from '../../sessions/live/session.ts';
import { subscriptionBytesMax } from '../../sessions/subscriptions/subscription-tree.ts';
import { PACKET_TYPE } from '../../wire/packets/framing.ts';
import { encodeSuback } from '../../wire/packets/responses.ts';
import type { SubscribePacket, SubscriptionRequest } from '../../wire/packets/subscribe.ts';
import { readSubscribe } from '../../wire/packets/subscribe.ts';
import { awaitTurn, nextPortion } from '../pacing/packet-turns.ts';
import { awaitQueuedMessages } from '../pacing/queue-before-suback.ts';
import { isExpectedDenial } from '../security/expected-denials.ts';
import { undecidedStandIn } from './stand-in.ts';

/** Marks a filter that a later SUBSCRIBE may get. It is never sent in a SUBACK. */
const TEMPORARY_FAILURE = REASON.SERVER_BUSY;
/** A memory shortage stops new connections. One that was admitted this recently still gets this many subscriptions. */
const ADMISSION = { durationMs: 60_000, subscriptions: 16, filterBytes: 8192 } as const;

export const subscribeHandler: PacketHandler = {
  type: PACKET_TYPE.SUBSCRIBE,
  name: 'SUBSCRIBE',
  handle(client, _firstByte, bytes, start, end) {
    const turn = awaitTurn(client);
    if (turn !== undefined) return turn;
    const { session } = client;
    const progress =
      progressByClient.get(client) ?? begin(client, readSubscribe(bytes, start, end, session.version));
    const { requests: all, packetId } = progress.packet;
    const portion = { ...progress.packet, requests: nextPortion(all, progress.codes.length) };
    const limited = parseRequests(portion, client.context);
    const packet = client.isBridge ? withBridgeOptions(limited) : limited;
    if (client.publishes.delaysSubscribe) return client.publishes.settled();
    const standIn = undecidedStandIn(client);
    if (standIn !== undefined && asksForCommands(client, packet)) return standIn.takeQueue();
    const repeated = repeatedFilters(client, packet);
    const preparing =
      refreshOffsets(client, packet, repeated.size > 0) ??
      awaitQueuedMessages(client) ??
      prepare(client, packet);
    if (preparing !== undefined) return preparing;
    const added: AddedFilters = {
      filters: new Set(),
      bytes: 0,
      lastCount: 0,
      countMax: client.context.subscriptionLimits.remainingCount(session),
    };
    const codes = packet.requests.map((request) => decideSubackCode(client, request, added));
    const changed = grantedSubscriptions(client, packet, codes).filter(({ filter }) => !repeated.has(filter));
    const requests = retainedRequests(client, packet, codes);
    const filters = changed.map(({ filter }) => filter);
    // MQTT queued nothing for a subscription at QoS 0, so raising that counts as subscribing anew.
    const newFilters = changed.flatMap(({ filter, qos }) => {
      const oldQos = session.commands?.isUnclaimed(filter)
        ? undefined
        : session.subscriptions.get(filter)?.qos;
      return oldQos === undefined || (oldQos === 0 && qos > 0) ? filter : [];
    });
    client.context.dispatchers.subscribe(changed);
    client.context.subscriptionLimits.noteChanged(session);
    joinGroups(client, packet, codes);
    warnOfDisabledPrefixes(client, packet);
    progress.reason ??= settleQueues(client, packet);
    if (packet.requests.some((request) => isLastMisplaced(client, request)))
      progress.reason ??= '$last/ cannot be combined with another prefix or a replay';
    for (const { from } of packet.requests) progress.reason ??= invalidStartReason(from, client.receivedAtMs);
    preparationByClient.delete(client);
    refreshedClients.delete(client);
    if (changed.length > 0) session.durable?.recordSubscribed(filters);
    progress.codes.push(...codes);
    const isComplete = progress.codes.length === all.length;
    if (isComplete) {
      progressByClient.delete(client);
      if (progress.codes.includes(TEMPORARY_FAILURE)) closeInsteadOfSuback(client, progress);
      else session.sendDurably(buildSuback(session, packetId, progress));
    }
    // The retained messages wait for the commands that this makes due.
    session.commands?.claim(filters, newFilters);
    if (requests.length > 0) sendRetained(client, requests, repeated);
    return isComplete ? undefined : Promise.resolve();
  },
};

function asksForCommands(client: ConnectedClient, { requests }: ReplayablePacket): boolean {
  const { hub, options } = client.context;
  const topics = deviceTopicsOf(hub.settings);
  return requests.some(
    (request) =>
      !exceedsLimits(request.filter, options) &&
      topics.mayMatchCommands(request.filter) &&
      maySubscribe(client, request),
  );
}

/** Clients do not repeat a refused subscription, and would look online without receiving anything. */
function closeInsteadOfSuback(client: ConnectedClient, { reason }: Progress): void {
  const { random } = client.context.hub;
  const error = busyError(reason ?? 'Cannot subscribe now: memory is short, or a partition is unavailable');
  if (client.session.principal.inProcess) throw error;
  client.failAfter(closeDelayMs(random), error);
}

/** The filters that a persistent session already has with the same options. They need no write. */
function repeatedFilters(
  { session }: ConnectedClient,
  { requests, identifier }: ReplayablePacket,
): Set<string> {
  if (session.durable === undefined) return new Set();
  const repeated = new Set(requests.map(({ filter }) => filter));
  for (const { filter, from, isLast, qos, noLocal, retainAsPublished } of requests) {
    const current = session.subscriptions.get(filter);
    const isSame =
      current?.qos === qos &&
      current.noLocal === noLocal &&
      current.retainAsPublished === retainAsPublished &&
      current.identifier === identifier;
    if (!isSame || isLast || current.isLast || from !== undefined || session.commands?.isUnclaimed(filter))
      repeated.delete(filter);
  }
  return repeated;
}

function sendRetained(
  { session, context }: ConnectedClient,
  requests: readonly RetainedRequest[],
  repeated: ReadonlySet<string>,
): void {
  context.sys.sendCurrent(session, requests);
  const isSettled = context.retained.isSettled(scopeOf(context, requests));
  // For a repeated filter, the index has every message from before this packet, and later ones come from the log.
  const due = requests.filter(
    ({ filter, isLast }) =>
      isLast || !(isSettled || repeated.has(filter)) || mayHaveMatch(filter, context.retained),
  );
  if (due.length === 0) return;
  ensureRetainedDelivery(session, toRetainedContext(context)).add(due);
  // SUBACK waits for this write, so that the messages are still sent after a crash.
  for (const { filter, qos } of due)
    if (qos > 0 && repeated.has(filter)) session.durable?.recordRetainedProgress(filter);
}

/**
 * A large packet is handled in portions, as if they were separate packets with one SUBACK [MQTT-3.8.4-5]. Messages for the
 * earlier portions can precede it (section 3.8.4).
 */
interface Progress {
  readonly packet: SubscribePacket;
  readonly codes: number[];
  /** Why the first queue, `$last/` filter or replay was refused. */
  reason?: string | undefined;
}
const progressByClient = new WeakMap<ConnectedClient, Progress>();

function begin(client: ConnectedClient, packet: SubscribePacket): Progress {
  // Validate every filter first, so that an invalid packet has no partial effect.
  for (const { filter, noLocal } of packet.requests) checkRequest(splitReplayFilter(filter).filter, noLocal);
  const progress = { packet, codes: [] };
  progressByClient.set(client, progress);
  return progress;
}

/** A filter and its optional replay start. */
interface ReplayableRequest extends SubscriptionRequest {
  readonly from: string | undefined;
  /** The filter had the prefix `$last/`. */
  readonly isLast: boolean;
  /** Access rules refer to this, because `qos` may be lowered. */
  readonly requestedQos: number;
}

interface ReplayablePacket extends SubscribePacket {
  readonly requests: readonly ReplayableRequest[];
}

const OPTIONAL_PREFIXES = [
  { prefix: QUEUE_PREFIX, option: 'queues', key: 'mqtt.queues' },
  { prefix: LAST_PREFIX, option: 'lastValues', key: 'mqtt.last_values' },
] as const;

function warnOfDisabledPrefixes({ context, session }: ConnectedClient, { requests }: SubscribePacket): void {
  for (const { prefix, option, key } of OPTIONAL_PREFIXES)
    if (!context.options[option] && requests.some(({ filter }) => filter.startsWith(prefix)))
      context.hub.log.warn('mqtt-prefix-disabled', { prefix, key, clientId: session.clientId });
}

function parseRequests(packet: SubscribePacket, { shared, queues, options }: Context): ReplayablePacket {
  const requests = packet.requests.map((request) => {
    const lastFilter = stripLastPrefix(request.filter, options);
    const { filter, from } = splitReplayFilter(lastFilter ?? request.filter);
    const qosMax = queues.isQueue(filter) ? 1 : isShared(filter) ? shared.qosMax : 2;
    const qos = Math.min(request.qos, qosMax) as SubscriptionRequest['qos'];
    return {
      filter,
      qos,
      noLocal: request.noLocal,
      retainAsPublished: request.retainAsPublished,
      retainHandling: request.retainHandling,
      requestedQos: request.qos,
      from: from ?? packet.from,
      isLast: lastFilter !== undefined,
    };
  });
  return { ...packet, requests };
}

/** MQTT 3 has no subscription options, so the bridge flag in CONNECT implies the two that a bridge needs. */
function withBridgeOptions(packet: ReplayablePacket): ReplayablePacket {
  const requests = packet.requests.map((request) => ({
    ...request,
    noLocal: !isShared(request.filter),
    retainAsPublished: true,
  }));
  return { ...packet, requests };
}

function scopeOf({ hub, options }: Context, requests: readonly { readonly filter: string }[]): Scope {
  return mappingOf(hub).scopes.of(
    requests.flatMap(({ filter }) => (exceedsLimits(filter, options) ? [] : filter)),
  );
}

/** The values are {@link RetainedRequest.indexVersion}. */
const refreshedClients = new WeakMap<ConnectedClient, number>();

/**
 * In a cluster, defers the packet until this node knows of every acknowledged message in its scope, so that none counts as new.
 * A single node waits only for the retained index, and only if `needsIndex` is set.
 */
function refreshOffsets(
  client: ConnectedClient,
  { requests }: SubscribePacket,
  needsIndex: boolean,
): undefined | Promise<void> {
  if (refreshedClients.has(client)) return undefined;
  const { retained } = client.context;
  const scope = scopeOf(client.context, requests);
  const { indexVersion } = retained;
  const refresh = retained.prepareSubscription(scope) ?? (needsIndex ? retained.settled(scope) : undefined);
  return refresh?.then(() => void refreshedClients.set(client, indexVersion));
}

/** Results of the asynchronous work for the deferred packet. */
interface PreparationResult {
  /** The first offset per partition for each requested `from` value; undefined if the lookup failed. */
  readonly offsets: ReadonlyMap<string, ReadonlyMap<Partition, number> | undefined>;
  /** Refusals by shared filter. */
  readonly refused: ReadonlyMap<string, JoinRefusal>;
  readonly queueRefusals: ReadonlyMap<string, QueueRefusal | undefined>;
}
const preparationByClient = new WeakMap<ConnectedClient, PreparationResult>();

/** Distinct replay starts in one portion of a packet. Each is looked up in every partition of its scope. */
const REPLAY_STARTS_MAX = 64;

/** Defers the packet to look up replay offsets and to store shared groups, which must be on disk before SUBACK. */
function prepare(client: ConnectedClient, { requests }: ReplayablePacket): undefined | Promise<void> {
  if (preparationByClient.has(client)) return undefined;
  const { hub, options, shared } = client.context;
  const starts = new Map<string, ReplayStart>();
  const groupWrites: Promise<readonly [string, JoinRefusal | undefined]>[] = [];
  const queueJoins = new Map<string, Promise<readonly [string, QueueRefusal | undefined]>>();
  for (const request of requests) {
    const { filter, from } = request;
    const isQueue = client.context.queues.isQueue(filter);
    if (!isQueue && !isShared(filter) && from === undefined) continue;
    if (!maySubscribe(client, request) || isLastMisplaced(client, request)) continue;
    if (isQueue) {
      if (!queueJoins.has(filter))
        queueJoins.set(
          filter,
          joinQueue(client, request).then((refusal) => [filter, refusal]),
        );
      continue;
    }
    const isGroup =
      isShared(filter) &&
      from === undefined &&
      !exceedsLimits(filter, options) &&
      !shared.isFull(filter, client.session);
    const groupWrite = isGroup ? shared.prepare(filter, client.session) : undefined;
    if (groupWrite !== undefined) groupWrites.push(groupWrite.then((refused) => [filter, refused] as const));
    const start = from === undefined ? undefined : parseReplayStart(from, client.receivedAtMs);
    if (from !== undefined && start !== undefined && !('message' in start) && starts.size < REPLAY_STARTS_MAX)
      starts.set(from, start);
  }
  if (starts.size === 0 && groupWrites.length === 0 && queueJoins.size === 0) return undefined;
  const offsetLookups = [...starts].map(async ([from, start]) => {
    const scope = scopeOf(
      client.context,
      requests.filter((request) => request.from === from),
    );
    const offsets = await replayOffsets(hub, start, scope).catch((error: unknown) => {
      hub.log.error('mqtt-replay-failed', { clientId: client.session.clientId, error });
      return undefined;
    });
    return [from, offsets] as const;
  });
  return Promise.all([
    Promise.all(offsetLookups),
    Promise.all(groupWrites),
    Promise.all(queueJoins.values()),
  ]).then(([offsetEntries, writeResults, queueResults]) => {
    const refused = writeResults.flatMap(([filter, error]) =>
      error === undefined ? [] : [[filter, error] as const],
    );
    preparationByClient.set(client, {
      offsets: new Map(offsetEntries),
      refused: new Map(refused),
      queueRefusals: new Map(queueResults),
    });
  });
}

async function joinQueue(
  client: ConnectedClient,
  request: ReplayableRequest,
): Promise<QueueRefusal | undefined> {
  const { session, context } = client;
  const { filter, qos, from } = request;
  if (from !== undefined || exceedsLimits(filter, context.options)) return undefined; // refused by the later checks
  if (parseQueueFilter(filter) === undefined)
    return { reasonCode: REASON.TOPIC_FILTER_INVALID, message: 'Expected $queue/<group>/<filter>' };
  if (qos === 0)
    return { reasonCode: REASON.IMPLEMENTATION_SPECIFIC_ERROR, message: 'A queue requires QoS 1' };
  // Before the join, so that a refused client cannot set the queue's filter.
  const reasonCode = checkHook(client, request);
  if (reasonCode !== REASON.SUCCESS) return { reasonCode, message: 'Subscription refused' };
  return context.queues.prepare(session, filter);
}

/** Starts the granted queue subscriptions and undoes the others. Returns the reason of the first refusal. */
function settleQueues(client: ConnectedClient, { requests }: ReplayablePacket): string | undefined {
  const { session, context } = client;
  let firstReason: string | undefined;
  for (const { filter } of requests) {
    if (session.queues !== undefined) context.queues.settle(session, filter);
    const reason = preparationByClient.get(client)?.queueRefusals.get(filter)?.message;
    if (reason !== undefined)
      context.hub.log.warn('mqtt-queue-refused', { clientId: session.clientId, filter, reason });
    firstReason ??= reason;
  }
  return firstReason;
}

/** The closest reason code in section 3.9.3 to "unsupported kind of subscription". */
const REPLAY_FORBIDDEN = REASON.SHARED_SUBSCRIPTIONS_NOT_SUPPORTED;

/** Adds a reason string if the client wants one and it fits the Maximum Packet Size [MQTT-3.9.2-1]. */
function buildSuback(session: Session, packetId: number, { codes, reason: queueReason }: Progress): Buffer {
  const failure = codes.find(isFailure);
  const reason =
    failure === undefined || !session.wantsReasons ? undefined : (queueReason ?? REASON_STRINGS[failure]);
  const packet = encodeSuback(session.version, packetId, codes, reason);
  return packet.length <= session.packetBytesMax ? packet : encodeSuback(session.version, packetId, codes);
}

const REASON_STRINGS: Readonly<Record<number, string>> = {
  [REASON.IMPLEMENTATION_SPECIFIC_ERROR]: 'Invalid replay start',
  [REASON.NOT_AUTHORIZED]: 'Not authorized to subscribe',
  [REASON.TOPIC_FILTER_INVALID]: 'Topic filter exceeds the level, length or wildcard limit',
  [REASON.QUOTA_EXCEEDED]: 'Subscription limit reached',
  [REPLAY_FORBIDDEN]: 'Replay is not allowed for these topics or for shared subscriptions',
};

/** The new filters in one packet, and an upper bound on their memory. */
interface AddedFilters {
  readonly filters: Set<string>;
  bytes: number;
  lastCount: number;
  readonly countMax: number;
}

function checkRequest(filter: string, noLocal: boolean): void {
  checkTopicFilter(filter);
  if (noLocal && isShared(filter))
    throw protocolError('Shared subscriptions cannot set No Local [MQTT-3.8.3-4]');
}

/** The code that SUBACK gives for one filter [MQTT-3.8.4-5]. */
function decideSubackCode(client: ConnectedClient, request: ReplayableRequest, added: AddedFilters): number {
  if (isLastMisplaced(client, request)) return REASON.TOPIC_FILTER_INVALID;
  const reasonCode =
    checkAccess(client, request) ||
    checkLast(client, request, added) ||
    checkGroup(client, request) ||
    checkReplay(client, request) ||
    checkLimits(client, request, added) ||
    (client.context.queues.isQueue(request.filter) ? REASON.SUCCESS : checkHook(client, request));
  if (!isFailure(reasonCode)) return request.qos;
  client.context.counters.subscriptionsRefused++;
  return client.session.version === 5 || reasonCode === TEMPORARY_FAILURE ? reasonCode : SUBACK_FAILURE_3;
}

function maySubscribe(
  { session, context }: ConnectedClient,
  { filter, requestedQos }: ReplayableRequest,
): boolean {
  const { access } = context.hub;
  // `checkLimits` rejects an oversized filter, so it is never matched against the rules.
  if (!access.enforced || exceedsLimits(filter, context.options)) return true;
  const target = context.queues.isQueue(filter) ? parseQueueFilter(filter) : undefined;
  if (target !== undefined)
    return (
      access.allows(session.principal, 'read', 'group', target.queue) &&
      access.allowsSubscription(session.principal, target.filter, requestedQos)
    );
  if (isShared(filter) && !context.shared.names.createMembershipCheck(filter)(session.principal))
    return false;
  return access.allowsSubscription(session.principal, filter, requestedQos);
}

function checkAccess(client: ConnectedClient, request: ReplayableRequest): number {
  if (maySubscribe(client, request)) return REASON.SUCCESS;
  const { hub, queues, shared } = client.context;
  const { principal } = client.session;
  const { filter } = request;
  // The denial names the resource that a rule would have to allow.
  const target = queues.isQueue(filter) ? parseQueueFilter(filter) : undefined;
  const details = { isExpected: isExpectedDenial(client, filter) };
  if (target !== undefined && !hub.access.allows(principal, 'read', 'group', target.queue))
    hub.access.denied(principal, 'read', 'group', target.queue, details);
  else if (!isShared(filter)) hub.access.denied(principal, 'read', 'mqtt', target?.filter ?? filter, details);
  else if (shared.names.createMembershipCheck(filter)(principal))
    hub.access.denied(principal, 'read', 'mqtt', stripSharePrefix(filter), details);
  else hub.access.denied(principal, 'read', 'group', filter.split('/', 2).join('/'), details);
  return REASON.NOT_AUTHORIZED;
}

function checkGroup(client: ConnectedClient, { filter }: ReplayableRequest): number {
  if (client.context.queues.isQueue(filter)) {
    const refusals = preparationByClient.get(client)?.queueRefusals;
    // The rules or the settings may have changed since the preparation.
    return refusals?.has(filter) ? (refusals.get(filter)?.reasonCode ?? REASON.SUCCESS) : TEMPORARY_FAILURE;
  }
  const rejection = preparationByClient.get(client)?.refused.get(filter);
  if (rejection === 'full') return REASON.QUOTA_EXCEEDED;
  if (rejection === undefined) return REASON.SUCCESS;
  return isRetriableAppend(rejection.refused) ? TEMPORARY_FAILURE : REASON_BY_ERROR[rejection.refused];
}

/** Joins the granted shared subscriptions and undoes the preparation of rejected ones. */
function joinGroups(
  { session, context }: ConnectedClient,
  { requests }: ReplayablePacket,
  codes: readonly number[],
): void {
  for (const [index, { filter }] of requests.entries()) {
    if (!isShared(filter)) continue;
    const subscription = session.subscriptions.get(filter);
    if (subscription === undefined) context.shared.leave(session, filter);
    else if (!isFailure(codes[index]!)) context.shared.join(session, subscription);
  }
}

/** `$last/` combines with no other prefix, and with no replay start. */
function isLastMisplaced({ context }: ConnectedClient, { filter, from, isLast }: ReplayableRequest): boolean {
  if (!isLast) return stripLastPrefix(filter, context.options) !== undefined;
  const hasPrefix =
    isShared(filter) ||
    context.queues.isQueue(filter) ||
    stripLastPrefix(filter, context.options) !== undefined;
  return hasPrefix || from !== undefined;
}

function checkLast(client: ConnectedClient, request: ReplayableRequest, added: AddedFilters): number {
  const { mappings, lastValues } = client.context;
  if (!request.isLast) return REASON.SUCCESS;
  if (!mappings.allowsReplay(request.filter)) return REPLAY_FORBIDDEN;
  return lastValues.mayOpenCuts(client.session.owner, ++added.lastCount)
    ? REASON.SUCCESS
    : REASON.QUOTA_EXCEEDED;
}

/**
 * Last values end before any open transaction. If a mapping rule starts subscriptions after it, a new `$last/`
 * subscription replays the records in between.
 */
function lastValueStarts(
  { session, context }: ConnectedClient,
  filter: string,
): Map<Partition, number> | undefined {
  if (session.subscriptions.has(filter) || context.mappings.rules.length === 0) return undefined;
  const open = scopeOf(context, [{ filter }]).partitions.filter(
    (partition) => partition.lastStableOffset < readableEndOf(partition, context.mappings),
  );
  return open.length === 0
    ? undefined
    : new Map(open.map((partition) => [partition, partition.lastStableOffset]));
}

function checkReplay(client: ConnectedClient, { filter, from }: ReplayableRequest): number {
  if (from === undefined) return REASON.SUCCESS;
  // One member cannot rewind a shared subscription, because all members use the same cursor.
  const { mappings, queues } = client.context;
  if (isShared(filter) || queues.isQueue(filter) || !mappings.allowsReplay(filter)) return REPLAY_FORBIDDEN;
  const offsets = preparationByClient.get(client)?.offsets;
  if (!offsets?.has(from)) return REASON.IMPLEMENTATION_SPECIFIC_ERROR;
  return offsets.get(from) === undefined ? TEMPORARY_FAILURE : REASON.SUCCESS;
}

function checkHook(client: ConnectedClient, { filter, qos }: SubscriptionRequest): number {
  const { hooks, counters } = client.context;
  const reasonCode = hooks.authorizeSubscribe?.(toHookClient(client), { filter, qos });
  if (reasonCode === undefined) return REASON.SUCCESS;
  counters.hookRefusals++;
  return reasonCode;
}

function grantedSubscriptions(
  client: ConnectedClient,
  { requests, identifier }: ReplayablePacket,
  codes: readonly number[],
): NewSubscription[] {
  return requests
    .filter((_request, index) => !isFailure(codes[index]!))
    .map(({ filter, from, isLast, qos, noLocal, retainAsPublished }) => ({
      subscriber: client.session,
      from: isLast
        ? lastValueStarts(client, filter)
        : from === undefined
          ? undefined
          : preparationByClient.get(client)?.offsets.get(from),
      filter,
      qos,
      noLocal,
      retainAsPublished,
      identifier,
      isLast,
    }));
}

/** Applies Retain Handling (section 3.8.3.1), which is always 0 in MQTT 3. */
function retainedRequests(
  client: ConnectedClient,
  { requests, identifier }: ReplayablePacket,
  codes: readonly number[],
): RetainedRequest[] {
  const { session, context } = client;
  const indexVersion = refreshedClients.get(client);
  return requests
    .filter(({ filter, retainHandling }, index) => {
      // Shared subscriptions receive no retained messages [MQTT-4.8.2].
      if (isFailure(codes[index]!) || retainHandling === 2 || isShared(filter)) return false;
      if (context.queues.isQueue(filter)) return false;
      return (
        retainHandling === 0 || !session.subscriptions.has(filter) || session.commands?.isUnclaimed(filter)
      );
    })
    .map(({ filter, qos, noLocal, isLast, from }) => ({
      filter,
      qos,
      noLocal,
      identifier,
      isLast,
      isReplay: from !== undefined,
      indexVersion,
    }));
}

function checkLimits(
  { session, context }: ConnectedClient,
  { filter }: SubscriptionRequest,
  added: AddedFilters,
): number {
  if (isShared(filter) && context.shared.isFull(filter, session)) return REASON.QUOTA_EXCEEDED;
  if (exceedsLimits(filter, context.options)) {
    context.counters.topicsRefused++;
    return REASON.TOPIC_FILTER_INVALID;
  }
  if (session.subscriptions.has(filter) || added.filters.has(filter)) return REASON.SUCCESS;
  if (added.filters.size >= added.countMax) return REASON.QUOTA_EXCEEDED;
  const bytes = added.bytes + subscriptionBytesMax(filter);
  const storedCount = session.durable === undefined ? 0 : added.filters.size + 1;
  if (!context.subscriptionLimits.hasMemoryFor(session.owner, bytes, storedCount))
    return REASON.QUOTA_EXCEEDED;
  const isAdmitted =
    session.subscriptions.size + added.filters.size < ADMISSION.subscriptions &&
    bytes - added.bytes <= ADMISSION.filterBytes &&
    context.hub.clock.now() - (session.connectInfo?.atMs ?? 0) < ADMISSION.durationMs;
  const isShort = context.subscriptionLimits.isRefusedByShortage(session.owner, added.bytes);
  if (isShort && !isAdmitted && !session.principal.inProcess) return TEMPORARY_FAILURE;
  added.bytes = bytes;
  added.filters.add(filter);
  return REASON.SUCCESS;
}

function exceedsLimits(
  filter: string,
  { topicLevelsMax, topicBytesMax, wildcardsMax }: MqttOptions,
): boolean {
  if (levelCount(filter) > topicLevelsMax || Buffer.byteLength(filter) > topicBytesMax) return true;
  return wildcardCount(filter) > wildcardsMax;
}
