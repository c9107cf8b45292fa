// CONNECT (section 3.1) and CONNACK. CONNACK waits until a persistent session or a will is on disk.

import { ownerOf } from '../../owners.ts';
import { hasStaleSecurity, STALE_SECURITY_MESSAGE } from '../../stale-security.ts';
import { BRIDGE_CLIENT_ID_PREFIX, isBridgeStateTopic, isLocalBridge } from '../bridge-names.ts';
import type { AcceptedConnection, Client, Context } from '../client.ts';
import { NOTHING_ANNOUNCED, toRetainedContext } from '../client.ts';
import type { Attachment } from '../cluster/sessions/attachment.ts';
import type { Attachments } from '../cluster/sessions/attachments.ts';
import { abandonedError, MqttError, malformed, notAuthorized, unavailableError } from '../errors.ts';
import { cacheEntriesPerClient } from '../limits/client-caches.ts';
import type { MqttOptions } from '../options.ts';
import type { ConnackProperties } from '../packets/cold-packets.ts';
import { encodeConnack } from '../packets/cold-packets.ts';
import type { ConnectPacket, ConnectProgress } from '../packets/connect.ts';
import { readConnect, UnsupportedVersion } from '../packets/connect.ts';
import { hasValidFlags, PACKET_TYPE } from '../packets/framing.ts';
import type { StoredRecords } from '../persistence/session-store.ts';
import { type PublishCallbacks, PublishFlow } from '../publish/publish-flow.ts';
import { CONNACK_3, REASON, REASON_BY_ERROR } from '../reason-codes.ts';
import { isReservedTopic } from '../records/record-mapping.ts';
import { resumeRetained } from '../retained/retained-delivery.ts';
import { type Identified, identify } from '../security/identify.ts';
import { checkOwner, ownerToStore, withGeneration } from '../security/session-owner.ts';
import { authorizePublish } from '../security/topic-access.ts';
import { Session } from '../session/session.ts';
import type { Sessions } from '../standalone/local-sessions.ts';
import type { StoredWill } from '../state-records/session-records.ts';
import { NEVER_EXPIRES } from '../state-records/session-records.ts';
import { subscriptionBytesMax } from '../subscriptions/subscription-tree.ts';
import { type ReleaseWill, toStoredWill } from '../system/will.ts';
import { connectRejectionError } from '../transports/rejection.ts';

/** Milliseconds of idle timeout per second of Keep Alive: the timeout is 1.5 times as long [MQTT-3.1.2-22]. */
const KEEP_ALIVE_MS_PER_SECOND = 1500;
/** An outbound topic alias takes about a quarter of the memory of a cached route. */
const ALIASES_PER_CACHE_ENTRY = 4;

export function handleConnect(
  client: Client,
  callbacks: PublishCallbacks,
  firstByte: number,
  bytes: Buffer,
  start: number,
  end: number,
): undefined | Promise<void> {
  const progress: ConnectProgress = { version: undefined, packetBytesMax: Number.MAX_SAFE_INTEGER };
  const reject = (error: unknown): void => {
    if (!(error instanceof MqttError)) throw error;
    const isSilent = isTemporary(error) && client.authentication.principal?.inProcess !== true;
    client.reject(isSilent ? undefined : encodeRejection(error, progress), error.message);
  };
  try {
    const packet = readConnect(bytes, start, end, progress);
    if (!hasValidFlags(firstByte, packet.version))
      throw malformed('Invalid fixed header flags in CONNECT [MQTT-2.1.3-1]');
    checkPacket(client, packet);
    const identity = identify(client, packet);
    if (!(identity instanceof Promise)) return accept(client, callbacks, packet, identity)?.catch(reject);
    return identity
      .then((result) => (client.isAwaitingConnect ? accept(client, callbacks, packet, result) : undefined))
      .catch(reject);
  } catch (error) {
    reject(error);
    return undefined;
  }
}

/**
 * Some clients, such as MQTT.js by default, never reconnect after a failing CONNACK, but do after a lost connection.
 * A reason code that a hook chose is always sent.
 */
function isTemporary({ code, reasonCode }: MqttError): boolean {
  return code !== 'policy' && TEMPORARY_REASONS.includes(reasonCode);
}

const TEMPORARY_REASONS: readonly number[] = [
  REASON.SERVER_UNAVAILABLE,
  REASON.SERVER_BUSY,
  REASON.CONNECTION_RATE_EXCEEDED,
];

/** Encodes the CONNACK for an error. Returns undefined if there is none: MQTT 3 has no return code for most errors. */
function encodeRejection(error: MqttError, { version, packetBytesMax }: ConnectProgress): Buffer | undefined {
  // Use the 3.1.1 format, which clients of every version can read [MQTT-3.1.2-2].
  if (error instanceof UnsupportedVersion) {
    return encodeConnack(4, CONNACK_3.UNACCEPTABLE_PROTOCOL_VERSION, false);
  }
  if (version === 5) {
    const packet = encodeConnack(5, error.reasonCode, false, { reasonString: error.message });
    // Omit the reason string if it would exceed the client's Maximum Packet Size [MQTT-3.2.2-19].
    return packet.length <= packetBytesMax ? packet : encodeConnack(5, error.reasonCode, false);
  }
  const code = RETURN_CODE_3.get(error.reasonCode);
  return version === undefined || code === undefined ? undefined : encodeConnack(version, code, false);
}

/** MQTT 3 return codes by MQTT 5 reason code. */
const RETURN_CODE_3: ReadonlyMap<number, number> = new Map([
  [REASON.CLIENT_IDENTIFIER_NOT_VALID, CONNACK_3.IDENTIFIER_REJECTED],
  [REASON.SERVER_UNAVAILABLE, CONNACK_3.SERVER_UNAVAILABLE],
  [REASON.QUOTA_EXCEEDED, CONNACK_3.SERVER_UNAVAILABLE],
  [REASON.SERVER_BUSY, CONNACK_3.SERVER_UNAVAILABLE],
  [REASON.CONNECTION_RATE_EXCEEDED, CONNACK_3.SERVER_UNAVAILABLE],
  [REASON.BAD_USER_NAME_OR_PASSWORD, CONNACK_3.BAD_USER_NAME_OR_PASSWORD],
  [REASON.NOT_AUTHORIZED, CONNACK_3.NOT_AUTHORIZED],
]);

function checkPacket({ context, rejection }: Client, packet: ConnectPacket): void {
  const { version, clientId, will } = packet;
  if (rejection !== undefined) throw connectRejectionError(rejection, context.counters);
  if (hasStaleSecurity(context.hub))
    throw new MqttError('unavailable', REASON.SERVER_UNAVAILABLE, STALE_SECURITY_MESSAGE);
  // [MQTT-3.1.3-8] in 3.1.1. MQTT 3.1 never allows an empty client ID.
  if (clientId === '' && (version === 3 || (version === 4 && !packet.clean))) {
    throw badClientId('An empty client ID requires MQTT 5, or 3.1.1 with a clean session');
  }
  if (Buffer.byteLength(clientId) > context.options.clientIdBytesMax) {
    throw badClientId(`Client ID exceeds ${context.options.clientIdBytesMax} bytes`);
  }
  if (will === undefined) return;
  if (isReservedTopic(will.topic)) {
    throw new MqttError('topic-name', REASON.TOPIC_NAME_INVALID, 'Will topic is reserved');
  }
  const { userPropertiesMax, userPropertyBytesMax } = context.options;
  const { userPropertyCount, userPropertyBytes } = will.properties;
  if (userPropertyCount > userPropertiesMax || userPropertyBytes > userPropertyBytesMax) {
    context.counters.userPropertiesRefused++;
    throw new MqttError('user-properties', REASON.QUOTA_EXCEEDED, 'Will user properties exceed the limit');
  }
}

function badClientId(message: string): MqttError {
  return new MqttError('client-id', REASON.CLIENT_IDENTIFIER_NOT_VALID, message);
}

export function grantedExpirySeconds(
  requestedSeconds: number,
  { sessionExpiryMaxSeconds }: MqttOptions,
): number {
  return Math.min(requestedSeconds, sessionExpiryMaxSeconds);
}

/** MQTT 3 has no expiry interval: a clean session gets 0, any other the configured maximum (3.1.1 section 3.1.2.4). */
function negotiateExpirySeconds(
  { version, clean, sessionExpirySeconds }: ConnectPacket,
  options: MqttOptions,
): number {
  const requestedSeconds = version === 5 ? sessionExpirySeconds : clean ? 0 : NEVER_EXPIRES;
  return grantedExpirySeconds(requestedSeconds, options);
}

function accept(
  client: Client,
  callbacks: PublishCallbacks,
  packet: ConnectPacket,
  { principal, authenticationData }: Identified,
): undefined | Promise<void> {
  const { context } = client;
  const clientId = packet.clientId === '' ? `auto-${context.hub.random.uuid()}` : packet.clientId;
  const connect = withoutForbiddenWill({
    client,
    callbacks,
    packet,
    clientId,
    principal: withGeneration(context.hub.users, { ...principal, clientId }),
    authenticationData,
    expirySeconds: negotiateExpirySeconds(packet, context.options),
  });
  client.authentication.claimClientId(connect.principal);
  const isReserved = context.options.bridges.some(({ name }) => clientId === BRIDGE_CLIENT_ID_PREFIX + name);
  if (isReserved && !isLocalBridge(principal))
    throw badClientId('The client ID is reserved for a bridge of this server');
  claimSlot(connect);
  const { will } = connect.packet;
  const quotaWait = will && context.willLimits.admit(connect.principal, will, client.closed);
  if (quotaWait === undefined) return startSession(connect);
  return quotaWait.then(() => (client.isAwaitingConnect ? startSession(connect) : undefined));
}

function claimSlot({ client, clientId, principal }: ConnectAttempt): void {
  const { hub, clients, counters } = client.context;
  const isTakeover = clients.get(clientId)?.session?.principal.name === principal.name;
  const refusal = client.slot?.claim(hub.quotas, principal, isTakeover);
  if (refusal === undefined) return;
  counters.userConnectionsRefused++;
  throw new MqttError('connections', REASON.QUOTA_EXCEEDED, refusal);
}

function startSession(connect: ConnectAttempt): undefined | Promise<void> {
  const { client, clientId } = connect;
  const { context } = client;
  // The client may have connected again during a slow login or hook.
  checkNotAbandoned(connect);
  const { sessions } = context;
  if (sessions.isClustered) return acceptInCluster(connect, sessions.attachments);
  const storesWill = connect.packet.will !== undefined && sessions.isServing(clientId);
  if (connect.expirySeconds === 0 && !storesWill && sessions.hasNoState(clientId)) {
    takeOver(connect);
    if (!context.wills.isDue(clientId)) {
      if (checkConnack(connect)) completeConnect(connect, undefined, false);
      return undefined;
    }
  }
  return sessions.exclusively(clientId, () => acceptPersistent(connect, sessions));
}

interface ConnectAttempt extends Identified {
  readonly client: Client;
  readonly callbacks: PublishCallbacks;
  readonly packet: ConnectPacket;
  readonly clientId: string;
  readonly expirySeconds: number;
  readonly releaseWill?: ReleaseWill | undefined;
  readonly attachment?: Attachment;
}

/** Discards a will that the client may not publish, or throws. The check is repeated when the will is published. */
function withoutForbiddenWill(connect: ConnectAttempt): ConnectAttempt {
  const { client, packet, principal } = connect;
  const { hub, routes, options } = client.context;
  if (packet.will === undefined || !hub.access.enforced) return connect;
  const topic = Buffer.from(packet.will.topic);
  if (authorizePublish(hub, principal, routes.find(topic, 0, topic.length))) return connect;
  // A bridge sets its state as a will by default, and must be able to connect without access to it.
  if (options.deniedAction === 'disconnect' && !isBridgeStateTopic(packet.will.topic))
    throw notAuthorized('Not authorized to publish to the will topic');
  return { ...connect, packet: { ...packet, will: undefined } };
}

/** Resuming a session loads its subscriptions, which took no part of their memory limit while it was offline. */
function checkResumption(
  { client: { context }, principal }: ConnectAttempt,
  records: StoredRecords | undefined,
): void {
  const boundBytes =
    records?.subscriptions.reduce((sum, { filter }) => sum + subscriptionBytesMax(filter), 0) ?? 0;
  // The bound ignores shared levels, and must not lock out a session that once fitted.
  const bytes = Math.min(boundBytes, context.options.subscriptionBytesTotalMax / 2);
  if (
    isLocalBridge(principal) ||
    context.subscriptionLimits.hasMemoryFor(ownerOf(context.hub.access, principal), bytes, 0)
  )
    return;
  const message = 'The session cannot be resumed now: its subscriptions exceed the memory for subscriptions';
  throw new MqttError('subscriptions', REASON.QUOTA_EXCEEDED, message);
}

/** Throws if an abandoned CONNECT would displace a connection of this node. */
function checkNotAbandoned({ client, clientId }: ConnectAttempt): void {
  if (client.context.clients.has(clientId) && client.isAbandoned) throw abandonedError();
}

/** Disconnects the same user's previous connection with this client ID [MQTT-3.1.4-3]. */
function takeOver({ client: { context }, clientId, principal }: ConnectAttempt): void {
  const previous = context.clients.get(clientId);
  checkOwner(context.hub.access, principal, previous?.session?.principal);
  previous?.takeOver();
}

/** Accepts a client that has or needs stored state: a persistent session or a will. */
async function acceptPersistent(connect: ConnectAttempt, sessions: Sessions): Promise<void> {
  const { client, packet, clientId, principal, expirySeconds } = connect;
  const { hub, wills } = client.context;
  if (!sessions.isServing(clientId)) throw unavailableError('Session state is unavailable');
  takeOver(connect);
  await sessions.waitForDetach(clientId);
  // Check the CONNACK size first, so that a rejection leaves the stored session unchanged.
  if (!client.isAwaitingConnect || !checkConnack(connect)) return;
  const rejection = packet.clean ? undefined : await sessions.qos2Recovery.applyRecovered(clientId);
  if (rejection !== undefined) throw unavailableError(rejection.message);
  const previousRecords = await sessions.load(clientId);
  checkOwner(hub.access, principal, previousRecords?.session.owner);
  const resumedRecords = packet.clean ? undefined : previousRecords;
  if (
    previousRecords !== undefined &&
    resumedRecords === undefined &&
    (await sessions.end(clientId)) !== undefined
  ) {
    throw unavailableError('The previous session could not be discarded');
  }
  if (wills.isDue(clientId) && !(await wills.publishDue(clientId)))
    throw unavailableError('The will of the previous connection could not be stored');
  if (packet.will !== undefined && wills.isFullFor(principal))
    throw unavailableError('Too many wills of this user are waiting to be stored');
  if (!client.isAwaitingConnect) return;
  if (expirySeconds === 0 && resumedRecords === undefined) return acceptTransient(connect, sessions);
  checkResumption(connect, resumedRecords);
  const owner = ownerToStore(hub.access, principal, resumedRecords?.session);
  const begin = () =>
    sessions.begin(clientId, { expirySeconds, will: willOf(connect), owner }, resumedRecords);
  const records = await (previousRecords === undefined
    ? sessions.limits.admit(principal, clientId, begin)
    : begin());
  if ('refused' in records) throw unavailableError(records.message);
  try {
    if (client.isAwaitingConnect) completeConnect(connect, records, resumedRecords !== undefined);
  } finally {
    if (client.session === undefined) await sessions.abortConnect(clientId, records);
  }
}

/** Accepts a client whose session ends with its connection. Only its will is stored. */
async function acceptTransient(connect: ConnectAttempt, sessions: Sessions): Promise<void> {
  const { client, clientId } = connect;
  const { wills } = client.context;
  const will = willOf(connect);
  const releaseWill = will && (await wills.store(sessions.wills, clientId, will));
  if (client.isAwaitingConnect) completeConnect({ ...connect, releaseWill }, undefined, false);
  else releaseWill?.();
}

/** Obtains the client ID from its coordinator, which applies the rules of {@link acceptPersistent}. */
async function acceptInCluster(connect: ConnectAttempt, attachments: Attachments): Promise<void> {
  const { client, packet, clientId, principal, expirySeconds } = connect;
  const { clients, options, retained } = client.context;
  if (!checkConnack(connect)) return;
  const attachment = attachments.add(client, clientId, principal);
  try {
    const will = isWillDeniedByHook(connect) ? undefined : willOf(connect);
    const fields = { clientId, principal, expirySeconds, clean: packet.clean, will };
    // Leaves time to send a refusal before the CONNECT timeout closes the connection.
    const { records, isResumed } = await attachment.attach(fields, options.connectTimeoutMs / 2);
    // A revocation can be lost, so either this connection or another of this node may have been fenced unnoticed.
    if (clients.has(clientId)) await client.pollInput();
    if (!client.isAwaitingConnect) return;
    checkNotAbandoned(connect);
    clients.get(clientId)?.takeOver();
    // The session may have been on another node since this progress was saved.
    retained.pending.take(clientId);
    completeConnect({ ...connect, attachment }, records, isResumed);
  } finally {
    if (client.session === undefined) attachment.release(false);
  }
}

/** The coordinator publishes the will, and may not have this node's hooks. */
function isWillDeniedByHook({ client, packet: { will }, clientId }: ConnectAttempt): boolean {
  if (will === undefined) return false;
  const { context, listener, remoteAddress } = client;
  const { topic, qos, retain } = will;
  const reasonCode = context.hooks.authorizePublish?.(
    { clientId, listener, remoteAddress },
    { topic, qos, retain },
  );
  if (reasonCode !== undefined) context.hub.log.warn('mqtt-will-refused', { clientId, reasonCode });
  return reasonCode !== undefined;
}

function willOf({ packet: { will }, principal }: ConnectAttempt): StoredWill | undefined {
  return will && toStoredWill(will, principal);
}

/** Encodes the CONNACK for an accepted client. Session Present is never set for MQTT 3.1, which lacks the flag. */
function encodeSuccessConnack(
  { client, packet, clientId, expirySeconds, authenticationData }: ConnectAttempt,
  isSessionPresent: boolean,
): Buffer {
  const { authenticationMethod } = packet;
  const properties = {
    ...capabilities(client.context, packet, clientId, expirySeconds),
    // [MQTT-4.12.0-5]
    ...(authenticationMethod && authenticationData ? { authenticationMethod, authenticationData } : {}),
  };
  return encodeConnack(packet.version, REASON.SUCCESS, isSessionPresent && packet.version > 3, properties);
}

/** Rejects the client and returns false if CONNACK would exceed its Maximum Packet Size. */
function checkConnack(connect: ConnectAttempt): boolean {
  const { client, packet } = connect;
  if (encodeSuccessConnack(connect, false).length <= packet.packetBytesMax) return true;
  client.reject(undefined, 'CONNACK is larger than the Maximum Packet Size [MQTT-3.1.2-24]');
  return false;
}

/** Sends CONNACK and starts the session. `isSessionPresent` is the Session Present flag [MQTT-3.2.2-3]. */
function completeConnect(
  connect: ConnectAttempt,
  records: StoredRecords | undefined,
  isSessionPresent: boolean,
): void {
  const { client } = connect;
  checkResumption(connect, records);
  client.context.counters.sent[PACKET_TYPE.CONNACK]!++;
  client.output.write(encodeSuccessConnack(connect, isSessionPresent));
  const accepted = newSession(connect);
  client.accept(accepted);
  if (records === undefined) return;
  const { sessions } = client.context;
  if (sessions.isClustered) connect.attachment?.restore(accepted.session, records);
  else
    sessions.attach(accepted.session, records, (rejection) =>
      client.fail(new MqttError('unstorable', REASON_BY_ERROR[rejection.refused], rejection.message)),
    );
  client.context.shared.rejoin(accepted.session);
  resumeRetained(accepted.session, records.subscriptions, toRetainedContext(client.context));
}

function capabilities(
  context: Context,
  packet: ConnectPacket,
  clientId: string,
  expirySeconds: number,
): ConnackProperties {
  const { options } = context;
  const { keepAliveMaxSeconds } = effectiveKeepAlive(context, packet);
  return {
    receiveMaximum: options.receiveMaximum,
    ...(options.topicAliasMaximum > 0 ? { topicAliasMaximum: options.topicAliasMaximum } : {}),
    retainAvailable: true,
    maximumPacketSize: options.packetBytesMax,
    sharedSubscriptionAvailable: true,
    ...(packet.sessionExpirySeconds === expirySeconds ? {} : { sessionExpiryInterval: expirySeconds }),
    ...(packet.wantsResponseInformation ? { responseInformation: responseTopicPrefix(clientId) } : {}),
    ...(packet.clientId === '' ? { assignedClientIdentifier: clientId } : {}),
    ...(keepAliveMaxSeconds === undefined ? {} : { serverKeepAlive: keepAliveMaxSeconds }),
  };
}

/** The client's response topic prefix (section 4.10.1). */
function responseTopicPrefix(clientId: string): string {
  return `response/${clientId.replaceAll(/[+#/]/g, '_')}/`;
}

/** Caps Keep Alive for MQTT 5 clients. MQTT 3 has no Server Keep Alive, so those clients keep their value. */
function effectiveKeepAlive(
  { options }: Context,
  { version, keepAliveSeconds }: ConnectPacket,
): { readonly keepAliveSeconds: number; readonly keepAliveMaxSeconds: number | undefined } {
  const maxSeconds = options.keepaliveMaxSeconds;
  const isWithinLimit = keepAliveSeconds > 0 && keepAliveSeconds <= maxSeconds;
  if (version < 5 || maxSeconds === 0 || isWithinLimit)
    return { keepAliveSeconds, keepAliveMaxSeconds: undefined };
  return { keepAliveSeconds: maxSeconds, keepAliveMaxSeconds: maxSeconds };
}

function newSession({
  client,
  callbacks,
  packet,
  clientId,
  principal,
  releaseWill,
  attachment,
}: ConnectAttempt): AcceptedConnection {
  const { context, listener, remoteAddress } = client;
  const hookClient = { clientId, listener, remoteAddress };
  const { hub, options, counters } = context;
  const { keepAliveSeconds } = effectiveKeepAlive(context, packet);
  const session = new Session({
    clientId,
    version: packet.version,
    principal,
    connectInfo: { atMs: hub.clock.now(), keepAliveSeconds, clean: packet.clean },
    access: hub.access,
    log: hub.log,
    metering: hub,
    output: client.output,
    allowance: client.buffers,
    counters,
    inflightMax: Math.min(packet.receiveMaximum, options.inflightMax),
    packetBytesMax: packet.packetBytesMax,
    outputBytesMax: options.outputBytesMax,
    wantsProblemInformation: packet.wantsProblemInformation,
    topicAliasMaximum: Math.min(
      packet.topicAliasMaximum,
      ALIASES_PER_CACHE_ENTRY * cacheEntriesPerClient(options, context.clients.size),
    ),
    ...(context.hooks.authorizeForward && {
      mayForward: (topic) => context.hooks.authorizeForward?.(hookClient, topic) !== false,
    }),
  });
  session.lag = context.dispatchers.createLag(session, context.queueLimits);
  const publishes = new PublishFlow({
    session,
    counters,
    unstored: context.unstored,
    publishesMax: options.receiveMaximum,
    bytesMax: options.unstoredBytesMax,
    ...callbacks,
  });
  const { packetBytesMax, receiveMaximum, topicAliasMaximum } = options;
  return {
    announced:
      packet.version === 5 ? { packetBytesMax, receiveMaximum, topicAliasMaximum } : NOTHING_ANNOUNCED,
    receiveMaximum: packet.receiveMaximum,
    session,
    publishes,
    will: packet.will,
    releaseWill,
    attachment,
    isBridge: packet.isBridge,
    keepAliveMs: keepAliveSeconds * KEEP_ALIVE_MS_PER_SECOND,
    sessionExpiryRequested: packet.sessionExpirySeconds > 0,
  };
}
