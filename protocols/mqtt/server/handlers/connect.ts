// CONNECT (section 3.1) and CONNACK. CONNACK waits until a persistent session or a will is on disk.

import { assert } from '../../../../storage/base/assert.ts';
import { hasWaiting, nextSlice } from '../../../../storage/base/scheduler.ts';
import {
  customerOfUser,
  isQualified,
  qualify,
  qualifyingCustomer,
  unqualify,
} from '../../../access/customers.ts';
import { ownerOf } from '../../../access/owners.ts';
import { extendPrincipal } from '../../../access/principals.ts';
import { hasStaleSecurity, STALE_SECURITY_MESSAGE } from '../../../access/stale-security.ts';
import {
  isBridgeSession,
  isBridgeStateTopic,
  isLocalBridge,
  UNRELEASED_PROPERTY,
} from '../../../mapping/bridge-names.ts';
import { isReservedTopic } from '../../../mapping/default-mapping.ts';
import { SHORT_MEMORY } from '../../../net/connection-slots.ts';
import type { AcceptedConnection, Client, Context } from '../../client.ts';
import { NOTHING_ANNOUNCED, toRetainedContext } from '../../client.ts';
import { resumeRetained } from '../../delivery/retained/retained-delivery.ts';
import { rejoinGroups } from '../../delivery/share/shares.ts';
import { abandonedError, MqttError, malformed, notAuthorized, unavailableError } from '../../errors.ts';
import { keepsCommands } from '../../fleet/commands/command-filters.ts';
import { shortened, userOf, VERSION_NAMES } from '../../fleet/devices/departure.ts';
import { chargeClientEvents } from '../../fleet/devices/event-quota.ts';
import { CONNACK_3, REASON, REFUSALS_PROPERTY } from '../../reason-codes.ts';
import { Session } from '../../sessions/live/session.ts';
import { withGeneration } from '../../sessions/persistence/session-owner.ts';
import { grantedExpirySeconds, requestedExpirySeconds } from '../../sessions/persistence/session-rules.ts';
import type { StoredRecords } from '../../sessions/persistence/session-store.ts';
import { PublishFlow } from '../../sessions/publish/publish-flow.ts';
import type { StoredWill } from '../../sessions/state-records/session-records.ts';
import { subscriptionBytesMax } from '../../sessions/subscriptions/subscription-tree.ts';
import { cacheEntriesPerClient } from '../../wire/limits/client-caches.ts';
import { assignClientId } from '../../wire/packets/assigned-client-id.ts';
import type { ConnectPacket, ConnectProgress } from '../../wire/packets/connect.ts';
import { readConnect, UnsupportedVersion } from '../../wire/packets/connect.ts';
import { hasValidFlags, PACKET_TYPE } from '../../wire/packets/framing.ts';
import type { ConnackProperties } from '../../wire/packets/responses.ts';
import { encodeConnack } from '../../wire/packets/responses.ts';
import { hasOwnTime, keptTime } from '../../wire/records/arrival-time.ts';
import { findCustomerClientId } from '../security/customer-client-ids.ts';
import { type Identified, identify } from '../security/identify.ts';
import { authorizeFlags, authorizePublish } from '../security/topic-access.ts';
import type { Attachment, Grant } from '../sessions.ts';
import { toStoredWill } from '../system/will.ts';
import { checkWill } from '../system/will-check.ts';
import { connectRejectionError } from '../transports/rejection.ts';
import { StandIn } from './stand-in.ts';

/** This many packet identifiers fit in one MQTT string. */
const UNRELEASED_LISTED_MAX = 10_000;

/** Milliseconds of idle timeout per second of Keep Alive: the timeout is 1.5 times as long [MQTT-3.1.2-22]. */
const KEEP_ALIVE_MS_PER_SECOND = 1500;
/** An outbound topic alias takes about a quarter of the memory of a cached route. */
const ALIASES_PER_CACHE_ENTRY = 4;

export function handleConnect(
  client: Client,
  firstByte: number,
  bytes: Buffer,
  start: number,
  end: number,
): undefined | Promise<void> {
  const progress: ConnectProgress = { version: undefined, packetBytesMax: Number.MAX_SAFE_INTEGER };
  let clientId = '';
  let claimedUser: string | undefined;
  const reject = (error: unknown): Promise<void> | undefined => {
    if (!(error instanceof MqttError)) throw error;
    recordRefusal(client, clientId, claimedUser, progress, error);
    const isSilent = isTemporary(error) && client.authentication.principal?.inProcess !== true;
    const close = () =>
      void client.reject(isSilent ? undefined : encodeRejection(error, progress), error.message);
    const isFault =
      isSilent && error.code === 'unavailable' && client.isAwaitingConnect && !client.isAbandoned;
    const pause = isFault ? client.context.refusalPacer.pace(clientId) : undefined;
    return pause === undefined ? close() : pause.then(close);
  };
  try {
    const packet = readConnect(bytes, start, end, progress);
    clientId = packet.clientId;
    claimedUser = packet.userName;
    if (!hasValidFlags(firstByte, packet.version))
      throw malformed('Invalid fixed header flags in CONNECT [MQTT-2.1.3-1]');
    checkPacket(client, packet);
    const identity = identify(client, packet);
    if (!(identity instanceof Promise)) return accept(client, packet, identity)?.catch(reject);
    return identity
      .then((result) => (client.isAwaitingConnect ? accept(client, packet, result) : undefined))
      .catch(reject);
  } catch (error) {
    return reject(error);
  }
}

/** Only a verified user name is recorded, because a wrong one can be a misplaced password. */
function recordRefusal(
  client: Client,
  clientId: string,
  claimedUser: string | undefined,
  { version }: ConnectProgress,
  error: MqttError,
): void {
  const { hub, options, directory } = client.context;
  const { principal } = client.authentication;
  const isDevice = clientId !== '' && clientId.length <= options.clientIdBytesMax && !principal?.inProcess;
  if (!isDevice || !client.isAwaitingConnect) return;
  const customer = principal && qualifyingCustomer(hub, principal);
  if (customer === undefined && hub.access.enforced && isQualified(clientId)) return;
  // Only the device's history names the removal. The CONNACK reports invalid credentials.
  const isRemoved = error.code === 'authentication' && hub.users.devices.removed.has(clientId);
  const refusal = {
    atMs: hub.clock.now(),
    reason: isRemoved ? 'The device was removed' : shortened(error.message),
    user: userOf(principal),
    address: client.remoteAddress,
    listener: client.listener,
    protocol: version && VERSION_NAMES[version],
    nodeId: undefined,
  };
  const deviceId = customer === undefined ? clientId : qualify(customer, clientId);
  directory.refused(deviceId, refusal, claimedUser && shortened(claimedUser));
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
  [REASON.PAYLOAD_FORMAT_INVALID, CONNACK_3.NOT_AUTHORIZED],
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
  if (isReservedTopic(will.topic) || context.mappings.isClientEvent(will.topic)) {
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

function accept(client: Client, packet: ConnectPacket, identified: Identified): undefined | Promise<void> {
  const { context } = client;
  const { principal } = identified;
  const clientId = packet.clientId === '' ? assignClientId(context.hub) : packet.clientId;
  const customer = qualifyingCustomer(context.hub, principal);
  if (customer === undefined) {
    if (context.hub.access.enforced && isQualified(clientId))
      throw badClientId('A client ID of the form ~NAME~ID is reserved for the customer NAME');
    return acceptAs(client, packet, identified, clientId);
  }
  if (packet.clientId === '') return acceptAs(client, packet, identified, qualify(customer, clientId));
  return findCustomerClientId(context, principal, customer, clientId).then((ownId) =>
    client.isAwaitingConnect ? acceptAs(client, packet, identified, ownId) : undefined,
  );
}

function acceptAs(
  client: Client,
  packet: ConnectPacket,
  { principal, authenticationData }: Identified,
  clientId: string,
): undefined | Promise<void> {
  const { context } = client;
  const identity = withGeneration(context.hub.users, extendPrincipal(principal, { clientId }));
  const connect = withoutForbiddenWill({
    client,
    packet,
    clientId,
    principal: identity,
    will: packet.will && toStoredWill(packet.will, identity),
    authenticationData,
    expirySeconds: grantedExpirySeconds(requestedExpirySeconds(packet), context.options),
  });
  client.authentication.claimClientId(connect.principal);
  if (isBridgeSession(context.options.bridges, clientId) && !isLocalBridge(principal))
    throw badClientId('The client ID is reserved for a bridge of this server');
  const customers = context.hub.users.deviceLogins?.customers;
  if (customers?.laterChangeOf(principal.name) !== undefined)
    throw unavailableError("The device's move or erasure is being repeated after a restore");
  // The session would skip its queued messages, because it may not read them yet.
  if (!packet.clean && customers?.awaitsConfirmation(customerOfUser(principal)))
    throw unavailableError('The session can resume after "polylog devices assign --confirm"');
  const previous = context.clients.get(clientId);
  previous?.finishDeparture();
  claimSlot(connect);
  const owner = ownerOf(context.hub.access, principal);
  context.loginRuleLimits.admit(owner, principal, client.buffers);
  chargeClientEvents(context.hub, connect.principal, clientId);
  const { will } = connect.packet;
  const quotaWait = will && context.willLimits.admit(connect.principal, will, client.buffers);
  const check = (): Promise<void> | undefined =>
    will && client.isAwaitingConnect ? checkWill(context, connect, will) : undefined;
  // A gateway can upload at QoS 0, disconnect and return before the hub has read the upload.
  const uploaded = previous?.session?.principal.name === principal.name ? previous.finishInput() : undefined;
  if (uploaded !== undefined) client.extendConnectDeadline();
  // A device can return under a new client ID, and its old will must precede its new messages.
  const departed = hasWaiting('connections', owner)
    ? nextSlice('connections', owner).then(() => uploaded)
    : uploaded;
  const wait = (quotaWait?.then(() => departed) ?? departed)?.then(check) ?? check();
  const start = () => startSession(connect);
  const admit = () => (principal.inProcess ? start() : context.arrivals.admit(owner, client, start));
  if (wait === undefined) return admit();
  return wait.then(() => (client.isAwaitingConnect ? admit() : undefined));
}

function claimSlot({ client, clientId, principal }: ConnectAttempt): void {
  const { hub, clients, counters } = client.context;
  const isTakeover = clients.get(clientId)?.session?.principal.name === principal.name;
  const refusal = client.slot?.claim(hub.quotas, principal, isTakeover);
  if (refusal === undefined) return;
  if (refusal === SHORT_MEMORY) throw unavailableError(refusal);
  counters.userConnectionsRefused++;
  throw new MqttError('connections', REASON.QUOTA_EXCEEDED, refusal);
}

function startSession(connect: ConnectAttempt): undefined | Promise<void> {
  const { client, clientId, principal, expirySeconds, packet } = connect;
  // The client may have connected again during a slow login or hook.
  checkNotAbandoned(connect);
  checkNotSuperseded(connect);
  const grant = client.context.sessions.connect({
    client,
    clientId,
    principal,
    expirySeconds,
    clean: packet.clean,
    keepsCommands: keepsCommands(client.context.hub, client.context.options, clientId, principal),
    protocol: VERSION_NAMES[packet.version],
    will: connect.will,
    checkConnack: () => checkConnack(connect),
    checkResumption: (records) => checkResumption(connect, records),
  });
  if (grant instanceof Promise) return trackStart(connect, awaitGrant(connect, grant));
  if (grant !== undefined) completeConnect(connect, grant);
  return undefined;
}

function startKey({ clientId, principal }: ConnectAttempt): string {
  return `${clientId}\0${principal.name}`;
}

/** Makes a start visible to {@link checkNotSuperseded} until it has finished. */
function trackStart(connect: ConnectAttempt, started: Promise<void>): Promise<void> {
  const { connectNumber, context } = connect.client;
  const { startingConnects } = context.arrivals;
  const key = startKey(connect);
  startingConnects.set(key, Math.max(connectNumber, startingConnects.get(key) ?? 0));
  const finish = (): void => {
    if (startingConnects.get(key) === connectNumber) startingConnects.delete(key);
  };
  started.then(finish, finish);
  return started;
}

async function awaitGrant(connect: ConnectAttempt, pending: Promise<Grant | undefined>): Promise<void> {
  const { client, clientId } = connect;
  const { clients } = client.context;
  client.extendConnectDeadline();
  const grant = await pending;
  if (grant === undefined) return;
  try {
    // A revocation can be lost, so either this connection or another of this node may have been fenced unnoticed.
    if (clients.has(clientId)) await client.pollInput();
    if (!client.isAwaitingConnect) return;
    checkNotAbandoned(connect);
    clients.get(clientId)?.takeOver();
    completeConnect(connect, grant);
  } finally {
    if (client.session === undefined) grant.attachment.release(false);
  }
}

interface ConnectAttempt extends Identified {
  readonly client: Client;
  readonly packet: ConnectPacket;
  readonly clientId: string;
  readonly expirySeconds: number;
  readonly will: StoredWill | undefined;
}

/** Discards a will that the client may not publish, or throws. The check is repeated when the will is published. */
function withoutForbiddenWill(connect: ConnectAttempt): ConnectAttempt {
  const { client, packet, principal } = connect;
  const { hub, routes, options } = client.context;
  if (packet.will === undefined || !hub.access.enforced) return connect;
  const route = routes.resolve(packet.will.topic);
  if (authorizePublish(hub, principal, route) && authorizeFlags(hub, principal, route, packet.will))
    return connect;
  // A bridge sets its state as a will by default, and must be able to connect without access to it.
  if (options.deniedAction === 'disconnect' && !isBridgeStateTopic(packet.will.topic))
    throw notAuthorized('Not authorized to publish to the will topic');
  return { ...connect, will: undefined, packet: { ...packet, will: undefined } };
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

/**
 * Throws if a later CONNECT of the same user has overtaken this one. The EOF of the earlier attempt may have been lost, and
 * a takeover would publish the will of a device that is online.
 */
function checkNotSuperseded(connect: ConnectAttempt): void {
  const { client, clientId, principal } = connect;
  const holder = client.context.clients.get(clientId);
  const newestNumber = Math.max(
    holder?.session?.principal.name === principal.name ? holder.connectNumber : 0,
    client.context.arrivals.startingConnects.get(startKey(connect)) ?? 0,
  );
  if (newestNumber > client.connectNumber && !client.hasPipelinedWork)
    throw unavailableError('A later connection uses the same client ID');
}

/** Encodes the CONNACK for an accepted client. Session Present is never set for MQTT 3.1, which lacks the flag. */
function encodeSuccessConnack(
  connect: ConnectAttempt,
  isSessionPresent: boolean,
  records?: StoredRecords,
): Buffer {
  const { version } = connect.packet;
  if (version < 5) return encodeConnack(version, REASON.SUCCESS, isSessionPresent && version > 3);
  return encodeConnack(version, REASON.SUCCESS, isSessionPresent, withUnreleased(connect, records));
}

/** Tells another hub's bridge which QoS 2 packet identifiers the session holds; see bridge/releases.ts. */
function withUnreleased(connect: ConnectAttempt, records: StoredRecords | undefined): ConnackProperties {
  const properties = capabilities(connect);
  const held =
    connect.packet.isHubBridge && properties.userProperties ? records?.received.publishes : undefined;
  if (!held?.length) return properties;
  const list = held.slice(0, UNRELEASED_LISTED_MAX).map(({ packetId }) => packetId);
  return {
    ...properties,
    userProperties: { ...properties.userProperties, [UNRELEASED_PROPERTY]: list.join() },
  };
}

/** Rejects the client and returns false if CONNACK would exceed its Maximum Packet Size. */
function checkConnack(connect: ConnectAttempt): boolean {
  const { client, packet } = connect;
  if (packet.packetBytesMax === Number.MAX_SAFE_INTEGER) return true;
  if (encodeSuccessConnack(connect, false).length <= packet.packetBytesMax) return true;
  client.reject(undefined, 'CONNACK is larger than the Maximum Packet Size [MQTT-3.1.2-24]');
  return false;
}

/** Sends CONNACK and starts the session. `isResumed` is the Session Present flag [MQTT-3.2.2-3]. */
function completeConnect(connect: ConnectAttempt, grant: Grant): void {
  const { client, clientId } = connect;
  const { records, isResumed } = grant;
  const attachment = mayStandIn(connect) ? new StandIn(client, clientId, grant.attachment) : grant.attachment;
  assert(!client.context.clients.has(clientId), 'the previous connection is closed before CONNACK');
  checkResumption(connect, records);
  client.context.counters.sent[PACKET_TYPE.CONNACK]!++;
  client.output.write(encodeSuccessConnack(connect, isResumed, records));
  const accepted = newSession(connect, attachment);
  client.accept(accepted);
  client.authentication.onAccepted();
  attachment.restore(accepted.session, records);
  if (records === undefined) return;
  accepted.session.isJustResumed = isResumed;
  rejoinGroups(client.context.shared, accepted.session);
  client.context.queues.rejoin(accepted.session);
  resumeRetained(accepted.session, records.subscriptions, toRetainedContext(client.context));
}

function mayStandIn({ client: { context }, packet, principal, expirySeconds }: ConnectAttempt): boolean {
  if (packet.clientId !== '' || expirySeconds > 0) return false;
  return keepsCommands(context.hub, context.options, principal.name, principal);
}

function capabilities({
  client: { context },
  packet,
  clientId,
  expirySeconds,
  authenticationData,
}: ConnectAttempt): ConnackProperties {
  const { options } = context;
  // Bridges ask in this way. The property must not make CONNACK too large for a client [MQTT-3.2.2-20].
  const namesRefusals = packet.wantsProblemInformation && packet.packetBytesMax === Number.MAX_SAFE_INTEGER;
  // [MQTT-4.12.0-5]
  const hasAuthentication = packet.authenticationMethod && authenticationData;
  return {
    receiveMaximum: options.receiveMaximum,
    topicAliasMaximum: options.topicAliasMaximum || undefined,
    retainAvailable: true,
    maximumPacketSize: options.packetBytesMax,
    sharedSubscriptionAvailable: true,
    sessionExpiryInterval: packet.sessionExpirySeconds === expirySeconds ? undefined : expirySeconds,
    responseInformation: packet.wantsResponseInformation ? responseTopicPrefix(clientId) : undefined,
    userProperties: namesRefusals ? { [REFUSALS_PROPERTY]: 'explicit' } : undefined,
    assignedClientIdentifier: packet.clientId === '' ? unqualify(clientId) : undefined,
    serverKeepAlive: effectiveKeepAlive(context, packet).keepAliveMaxSeconds,
    authenticationMethod: hasAuthentication ? packet.authenticationMethod : undefined,
    authenticationData: hasAuthentication ? authenticationData : undefined,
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

function newSession(connect: ConnectAttempt, attachment: Attachment): AcceptedConnection {
  const { client, packet, clientId, principal } = connect;
  const { context, listener, remoteAddress } = client;
  const hookClient = { clientId, listener, remoteAddress };
  const { hub, options, counters } = context;
  const { keepAliveSeconds } = effectiveKeepAlive(context, packet);
  const session = new Session({
    clientId,
    version: packet.version,
    principal,
    connectInfo: {
      receiveMaximum: packet.receiveMaximum,
      atMs: hub.clock.now(),
      keepAliveSeconds,
      clean: packet.clean,
    },
    access: hub.access,
    log: hub.log,
    metering: hub,
    forwarder: isLocalBridge(principal) ? context.forwarders.get(clientId) : undefined,
    recordTimeOf: packet.isHubBridge
      ? (message) => keptTime(hub.clock, message.timestampMs, hasOwnTime(hub, message))
      : undefined,
    mappings: principal.inProcess === true ? undefined : context.mappings,
    output: client.output,
    allowance: client.buffers,
    outcomes: context.outcomes,
    counters,
    inflightMax: Math.min(packet.receiveMaximum, options.inflightMax),
    packetBytesMax: packet.packetBytesMax,
    outputBytesMax: hub.memory.scale(options.outputBytesMax),
    wantsProblemInformation: packet.wantsProblemInformation ?? true,
    topicAliasMaximum: Math.min(
      packet.topicAliasMaximum,
      ALIASES_PER_CACHE_ENTRY * cacheEntriesPerClient(options, context.clients.size),
    ),
    ...(context.hooks.authorizeForward && {
      mayForward: (topic) => context.hooks.authorizeForward?.(hookClient, topic) !== false,
    }),
  });
  session.lag = context.dispatchers.createLag(session);
  const publishes = new PublishFlow({
    session,
    context,
    publishesMax: options.receiveMaximum,
    bytesMax: options.unstoredBytesMax,
    callbacks: client,
  });
  const { packetBytesMax, topicAliasMaximum } = options;
  return {
    announced: packet.version === 5 ? { packetBytesMax, topicAliasMaximum } : NOTHING_ANNOUNCED,
    receiveMaximum: packet.receiveMaximum,
    session,
    publishes,
    will: connect.will,
    attachment,
    isBridge: packet.isBridge,
    keepAliveMs: keepAliveSeconds * KEEP_ALIVE_MS_PER_SECOND,
    sessionExpiryRequested: packet.sessionExpirySeconds > 0,
  };
}
