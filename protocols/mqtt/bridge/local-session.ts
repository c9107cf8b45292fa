// A bridge's outbound queue: a persistent session on this hub, connected only while the remote broker is.

import type { Duplex } from 'node:stream';
import type { Packet } from 'mqtt-packet';
import { inProcessPrincipal } from '../../access/principals.ts';
import { BRIDGE_CLIENT_ID_PREFIX, BRIDGE_LISTENER } from '../../mapping/bridge-names.ts';
import type {
  BridgeOptions,
  BridgePosition,
  BridgeView,
  MqttSubscriberAdmin,
  Principal,
  Span,
  SpanCount,
  SubscriberView,
} from '../../port/index.ts';
import { lagFrom } from '../../records/lag.ts';
import type { ConnectedClient, Context } from '../client.ts';
import { isFailure } from '../reason-codes.ts';
import { failureReason, LocalClient, MQTT_5 } from '../server/system/local-client.ts';
import type { Forwarder } from '../sessions/live/forwarder.ts';
import type { Session } from '../sessions/live/session.ts';
import { canStoreRemainder } from '../sessions/persistence/stored-remainders.ts';
import { mayHaveBeenSent, NEVER_EXPIRES } from '../sessions/state-records/session-records.ts';
import { PACKET_TYPE } from '../wire/packets/framing.ts';
import type { QoS } from '../wire/packets/publish.ts';
import type { Crossing } from './crossing.ts';
import { includeInFlight, moveCursors, skipDeleted } from './cursors.ts';
import { Exchanges } from './exchanges.ts';
import { decodePacket, PacketSplitter, type RawPacket } from './raw-packets.ts';
import { unmeasuredTime } from './record-time.ts';

export interface BridgeHost {
  readonly context: Context;
  readonly subscribers: MqttSubscriberAdmin;
  /** Attaches the broker to its end of an in-process connection. */
  serve(principal: Principal, stream: Duplex): void;
}

/** The connection of the local session that belongs to one remote connection. */
export interface LocalLink {
  readonly client: LocalClient;
  /** The packets after CONNACK, once `exchanges` has resolved. */
  readonly packets: AsyncGenerator<RawPacket, never>;
  readonly exchanges: Promise<Exchanges>;
  readonly receiveMaximum: number;
}

/** Subscription Identifier of a filter whose retained messages have not been requested. It is stored with the session. */
const RETAINED_PENDING = 1;
const RETAIN_HANDLING = { SEND: 0, OMIT: 2 } as const;
/** A subscription to this unused topic is stored with the session while inbound retained messages may be missing. */
const RETAINED_CHECK_FILTER = '$bridge/retained-check';
/** A subscription to this unused topic marks a bridge whose client ID depends on its prefix. It maps to no partition. */
const PREFIXED_ID_FILTER = '$SYS/bridge/prefixed-id';

/** A longer queue is counted from the index. */
const COUNT_READ_MAX = 1000;

export class LocalSession {
  readonly clientId: string;
  readonly principal = inProcessPrincipal(BRIDGE_LISTENER);
  readonly #host: BridgeHost;
  readonly #outboundFilters: readonly string[];
  readonly #qos: 0 | 1;
  readonly #forwarder: Forwarder;
  readonly #crossing: Crossing;
  /** The QoS 0 messages between the session and the relay. Undefined without a relay, since other clients discard them. */
  #unreadQos0Count: number | undefined;
  #retainedPendingFilters: readonly string[] = [];
  #hasBeenConnected = false;
  #hasPrefixedId: boolean | undefined;
  #isRetainedCheckDue = false;

  constructor(host: BridgeHost, { name, qos, storeAndForward = false }: BridgeOptions, crossing: Crossing) {
    const { filters } = crossing;
    this.clientId = BRIDGE_CLIENT_ID_PREFIX + name;
    this.#host = host;
    this.#outboundFilters = filters;
    this.#qos = qos === 0 ? 0 : 1;
    this.#crossing = crossing;
    this.#forwarder = {
      storeAndForward,
      qosMax: 1,
      onDropped(reason, count, stamp) {
        const isUncertain = reason === 'offline' && mayHaveBeenSent(this.interruptedStamp, stamp);
        if (filters.length > 0) crossing.drop(isUncertain ? 'uncertain' : reason, count);
      },
      onSentAtQos0: () => {
        if (this.#unreadQos0Count === undefined) crossing.drop('offline');
        else this.#unreadQos0Count++;
      },
      onUnknownLoss: () => crossing.lose({ unknown: 1 }),
    };
    host.context.forwarders.set(this.clientId, this.#forwarder);
  }

  /** Whether the remote client ID depends on the prefix. It is decided when {@link prepare} creates the session. */
  get hasPrefixedId(): boolean {
    return this.#hasPrefixedId === true;
  }

  get #filters(): readonly string[] {
    return this.hasPrefixedId ? [...this.#outboundFilters, PREFIXED_ID_FILTER] : this.#outboundFilters;
  }

  /** Whether the bridge had reached its remote broker, possibly before a restart, when {@link prepare} last ran. */
  get hasBeenConnected(): boolean {
    return this.#hasBeenConnected;
  }

  get isRetainedCheckDue(): boolean {
    return this.#isRetainedCheckDue;
  }

  setRetainedCheckDue(client: LocalClient, isDue: boolean): void {
    if (isDue === this.#isRetainedCheckDue) return;
    this.#isRetainedCheckDue = isDue;
    const topic = RETAINED_CHECK_FILTER;
    if (isDue) client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic, qos: 0 }] });
    else client.send({ cmd: 'unsubscribe', messageId: 1, unsubscriptions: [topic] });
  }

  /**
   * Makes the stored subscriptions equal the filters, so that messages queue even if the remote broker is down. The
   * messages of a removed filter stay queued, and {@link Crossing} drops those that no current filter matches.
   */
  async prepare(): Promise<void> {
    const { sessions } = this.#host.context;
    await sessions.settled(this.clientId);
    const { subscriptions: stored, isConnected } = (await sessions.peek(this.clientId)) ?? {};
    this.#hasBeenConnected =
      stored?.length === 0 || stored?.some(({ identifier }) => identifier !== RETAINED_PENDING) === true;
    const storedByFilter = new Map(stored?.map((subscription) => [subscription.filter, subscription]));
    this.#isRetainedCheckDue = storedByFilter.delete(RETAINED_CHECK_FILTER);
    this.#hasPrefixedId ??= stored === undefined || storedByFilter.has(PREFIXED_ID_FILTER);
    const added = this.#filters.filter((filter) => storedByFilter.get(filter)?.qos !== this.#qos);
    const removed = [...storedByFilter.keys()].filter((filter) => !this.#filters.includes(filter));
    this.#retainedPendingFilters = this.#filters.filter(
      (filter) => added.includes(filter) || storedByFilter.get(filter)?.identifier === RETAINED_PENDING,
    );
    // After a crash, a connection stores the stamp that separates the uncertain messages from those of an outage.
    if (added.length + removed.length === 0 && !isConnected) return;
    const client = this.#connect(1);
    try {
      await skipUntil(client, 'connack');
      if (added.length > 0) {
        this.#subscribe(client, added, RETAIN_HANDLING.OMIT);
        await skipUntil(client, 'suback');
      }
      // Otherwise the filters stay subscribed until a later connection.
      if (removed.length > 0 && canStoreRemainder(this.#requireSession(), removed)) {
        client.send({ cmd: 'unsubscribe', messageId: 1, unsubscriptions: removed });
        await skipUntil(client, 'unsuback');
      }
    } finally {
      await this.disconnect(client);
    }
  }

  /** Connects the session. Its QoS 1 and 2 messages wait for {@link startDelivery}. */
  resume(receiveMaximum: number): LocalLink {
    this.#unreadQos0Count = 0;
    const client = this.#connect(receiveMaximum);
    const packets = localPackets(client);
    // The first packet is CONNACK.
    const exchanges = packets.next().then(() => {
      this.#requireSession();
      return new Exchanges(this.#host.context.clients.get(this.clientId) as ConnectedClient);
    });
    return { client, packets, exchanges, receiveMaximum };
  }

  /** Includes the retained messages of new filters. */
  startDelivery({ client, receiveMaximum }: LocalLink, qosMax: QoS, addsRecordTimes: boolean): void {
    const session = this.#requireSession();
    this.#forwarder.qosMax = qosMax === 2 ? 2 : 1;
    if (addsRecordTimes)
      session.perClient.recordTimeOf = (message) => unmeasuredTime(this.#host.context.hub, message);
    session.openWindow(Math.min(receiveMaximum, this.#host.context.options.inflightMax));
    if (this.#retainedPendingFilters.length > 0)
      this.#subscribe(client, this.#retainedPendingFilters, RETAIN_HANDLING.SEND);
  }

  /** The relay has read a QoS 0 message, and will count its outcome. */
  onQos0Read(): void {
    if (this.#unreadQos0Count) this.#unreadQos0Count--;
  }

  /** Delivers the retained messages of the filters that {@link startDelivery} left out. */
  repeatRetained(client: LocalClient): void {
    const filters = this.#filters.filter((filter) => !this.#retainedPendingFilters.includes(filter));
    if (filters.length > 0) this.#subscribe(client, filters, RETAIN_HANDLING.SEND);
  }

  /** Resolves when the session's position is on disk. */
  async disconnect(client: LocalClient): Promise<void> {
    this.#crossing.drop('offline', this.#unreadQos0Count ?? 0);
    this.#unreadQos0Count = undefined;
    const stream = client.brokerStream;
    if (!stream.destroyed) await new Promise((resolve) => stream.once('close', resolve).destroy());
    await this.#host.context.sessions.settled(this.clientId);
  }

  /** The first offset that the remote broker may lack in each partition. Undefined while the session is offline. */
  async positions(): Promise<BridgePosition[] | undefined> {
    const { connected, positions = [] } = (await this.#host.subscribers.read(this.clientId)) ?? {};
    const session = this.#liveSession();
    return connected && session ? includeInFlight(session, positions) : undefined;
  }

  /** The messages in each span, as the difference between the queues of offline sessions at its two ends. */
  async count(spans: readonly Span[]): Promise<SpanCount[]> {
    const { queues } = this.#host.context.dispatchers;
    const options = { qos: this.#qos, noLocal: true, retainAsPublished: true, identifier: 0, starts: [] };
    const subscriptions = this.#outboundFilters.map((filter) => ({ filter, ...options }));
    const queueFrom = (end: 'offset' | 'endOffset') => {
      const cursors = spans.map((span) => {
        const { topicId, partition } = span.partition;
        return { topicId, partition, offset: span[end] };
      });
      return queues.count(queues.ofStored(this.clientId, { subscriptions, cursors }), COUNT_READ_MAX);
    };
    const [whole, rest] = await Promise.all([queueFrom('offset'), queueFrom('endOffset')]);
    return spans.map(({ partition, offset, endOffset }) => {
      // Subtracting an upper bound could give too few.
      const later = rest.isExact ? (rest.byPartition.get(partition) ?? 0) : 0;
      const records = Math.max(0, (whole.byPartition.get(partition) ?? 0) - later);
      return {
        records: Math.min(records, lagFrom(partition, offset, endOffset)),
        isEstimate: !(whole.isExact && rest.isExact),
      };
    });
  }

  /** Durably moves the offline session's cursors, and returns all its positions. */
  move(positions: readonly BridgePosition[]): Promise<BridgePosition[]> {
    return this.#change((session) => moveCursors(this.#host.context.dispatchers, session, positions));
  }

  /** Durably moves the offline session's cursors past the deleted records. */
  async skipDeleted(): Promise<void> {
    await this.#change(skipDeleted);
  }

  async #change(change: (session: Session) => void): Promise<BridgePosition[]> {
    await this.prepare();
    const client = this.#connect(1);
    try {
      await skipUntil(client, 'connack');
      change(this.#requireSession());
      // UNSUBACK follows the write of the session's state, even if there is no such subscription.
      client.send({ cmd: 'unsubscribe', messageId: 1, unsubscriptions: ['$bridge/reset'] });
      await skipUntil(client, 'unsuback');
      const moved = await this.positions();
      if (moved === undefined) throw sessionFailure(undefined);
      return moved;
    } finally {
      await this.disconnect(client);
    }
  }

  #liveSession(): Session | undefined {
    const session = this.#host.context.clients.get(this.clientId)?.session;
    return session?.durable === undefined || session.closed ? undefined : session;
  }

  #requireSession(): Session {
    const session = this.#liveSession();
    if (session === undefined) throw sessionFailure(undefined);
    return session;
  }

  /** @param onRead called with the session's queue, unless there is no session */
  async measureLag(
    onRead: (view: SubscriberView) => void,
  ): Promise<Pick<BridgeView, 'lag' | 'queued' | 'queuedIsEstimate'>> {
    const { context, subscribers } = this.#host;
    await context.sessions.settled(this.clientId);
    const view = await subscribers.read(this.clientId);
    if (view !== undefined) onRead(view);
    const { positions = [], queued = 0, queuedIsEstimate = false } = view ?? {};
    const inflight =
      context.clients.get(this.clientId)?.session?.inflightCount ??
      context.sessions.summaryOf(this.clientId)?.inFlightCount ??
      0;
    const lag = positions.reduce((sum, { partition, offset }) => sum + lagFrom(partition, offset), inflight);
    return { lag, queued, queuedIsEstimate };
  }

  #connect(receiveMaximum: number): LocalClient {
    const client = new LocalClient();
    this.#host.serve(this.principal, client.brokerStream);
    const properties = { sessionExpiryInterval: NEVER_EXPIRES, receiveMaximum };
    client.send({
      cmd: 'connect',
      clientId: this.clientId,
      clean: false,
      keepalive: 0,
      properties,
      ...MQTT_5,
    });
    return client;
  }

  #subscribe(client: LocalClient, filters: readonly string[], retainHandling: number): void {
    client.send({
      cmd: 'subscribe',
      messageId: 1,
      subscriptions: filters.map((topic) => ({
        topic,
        qos: this.#qos,
        nl: true,
        rap: true,
        rh: retainHandling,
      })),
      properties: retainHandling === RETAIN_HANDLING.OMIT ? { subscriptionIdentifier: RETAINED_PENDING } : {},
    });
  }
}

/** Yields the hub's packets. Throws on a refusal, or when the connection has ended. */
async function* localPackets(client: LocalClient): AsyncGenerator<RawPacket, never> {
  const splitter = new PacketSplitter(() => Number.POSITIVE_INFINITY);
  for await (const chunk of client.chunks) {
    for (const packet of splitter.split(chunk)) {
      if (packet.type !== PACKET_TYPE.PUBLISH) rejectRefusal(decodePacket(packet, 5));
      yield packet;
    }
  }
  throw sessionFailure(undefined);
}

function sessionFailure(packet: Packet | undefined): Error {
  return new Error(`The local session failed: ${failureReason(packet)}`);
}

function rejectRefusal(packet: Packet | undefined): asserts packet is Packet {
  if (
    packet === undefined ||
    packet.cmd === 'disconnect' ||
    (packet.cmd === 'connack' && isFailure(packet.reasonCode ?? 0)) ||
    (packet.cmd === 'suback' && packet.granted.some((code) => isFailure(Number(code))))
  )
    throw sessionFailure(packet);
}

/** The session has no window, so only QoS 0 messages are lost. */
async function skipUntil(client: LocalClient, command: Packet['cmd']): Promise<void> {
  for (;;) {
    const packet = await client.receive();
    rejectRefusal(packet);
    if (packet.cmd === command) return;
  }
}
