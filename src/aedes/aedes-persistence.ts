// Implements the asynchronous aedes-persistence interface on the hub's store.
import { Readable } from 'node:stream';
import { setImmediate } from 'node:timers/promises';
import { matchesFilter } from '../../protocols/mapping/topic-filter.ts';
import type { StateRecord } from '../../protocols/port/index.ts';
import { type AedesState, AedesStoreError, type QueuedSubscription } from './aedes-state.ts';
import { type Connection, getConnectionState, isConnectedClient } from './connections.ts';
import { Deliveries, type Origin } from './deliveries.ts';
import { FilterTree } from './filter-tree.ts';
import type { QueueEntry } from './outgoing-queue.ts';
import { type AedesPacket, copyForQueue, encodePacket, withMessageId } from './packets.ts';
import { PublishPipeline, type Receipt } from './publish-pipeline.ts';
import { SessionExpiries } from './session-expiries.ts';
import {
  type AedesSubscription,
  KIND,
  messageKey,
  retainedKey,
  serializeSubscription,
  subscriptionKey,
  willKey,
} from './state-records.ts';

export interface AedesClient {
  readonly id: string;
}

/** The members of an aedes broker that the store uses. */
export interface AedesBroker {
  readonly id: string;
  publish(packet: AedesPacket, done: (error?: Error | null) => void): void;
}

export interface PersistenceOptions {
  /** Shared with the broker's emitter. */
  readonly deliveries?: Deliveries;
  readonly pipeline?: PublishPipeline;
  readonly onSetup?: (broker: AedesBroker) => Promise<void>;
}

type SubscriptionChange = AedesSubscription | null;

export class LogPersistence {
  readonly #state: AedesState;
  readonly #onSetup: PersistenceOptions['onSetup'];
  readonly #deliveries: Deliveries;
  readonly #pipeline: PublishPipeline;
  readonly #expiries: SessionExpiries;
  /** The last retained message of each topic that is being written. */
  readonly #pendingRetained = new Map<string, AedesPacket>();
  /** QoS 2 publishes that are being stored, by client and packet identifier. */
  readonly #pendingReceipts = new Map<string, Map<number, Promise<void>>>();
  /** Queue entries whose deletion has begun. */
  readonly #acknowledgedEntries = new WeakSet<QueueEntry>();
  #broker: AedesBroker | undefined;
  /** Subscription changes being written, by client and filter. Null is a removal. */
  readonly #pendingChanges = new Map<string, Map<string, SubscriptionChange>>();
  #isDestroyed = false;

  constructor(state: AedesState, { deliveries, pipeline, onSetup }: PersistenceOptions = {}) {
    this.#state = state;
    this.#deliveries = deliveries ?? new Deliveries();
    this.#pipeline = pipeline ?? new PublishPipeline();
    this.#onSetup = onSetup;
    this.#expiries = new SessionExpiries(state, (id) => this.#deleteSession(id));
  }

  get broker(): AedesBroker | undefined {
    return this.#broker;
  }

  async setup(broker: AedesBroker): Promise<void> {
    this.#broker = broker;
    await this.#expiries.attach(broker);
    await this.#onSetup?.(broker);
  }

  /** Marks this instance as destroyed. The stored state is left intact. */
  async destroy(): Promise<void> {
    if (this.#isDestroyed) throw new Error('destroyed called twice!');
    this.#isDestroyed = true;
  }

  async storeRetained(packet: AedesPacket): Promise<void> {
    const { topic = '', payload } = packet;
    const value = payload === undefined || payload.length === 0 ? null : encodePacket(packet);
    const write = () => {
      this.#pendingRetained.set(topic, packet);
      return this.#state.write(topic, [{ key: retainedKey(topic), value }]).finally(() => {
        if (this.#pendingRetained.get(topic) === packet) this.#pendingRetained.delete(topic);
      });
    };
    if (!this.#pipeline.deferWrite(packet, write)) await write();
  }

  createRetainedStream(pattern: string): Readable {
    return this.createRetainedStreamCombi([pattern]);
  }

  /** Yields each message once, even if several patterns match it. */
  createRetainedStreamCombi(patterns: readonly string[]): Readable {
    const tree = new FilterTree<string>();
    for (const pattern of patterns) tree.add(pattern, pattern);
    return Readable.from(this.#readRetained(tree));
  }

  /** Deletes expired messages itself, because aedes would also delete a newer one that is being written. */
  async *#readRetained(filters: FilterTree<string>) {
    const { retained, logFailure } = this.#state;
    for (const [topic, position] of retained) {
      const packet = filters.match(topic).length > 0 ? await this.#state.read(position) : undefined;
      if (packet === undefined) continue;
      if ((packet.messageExpiry ?? Number.POSITIVE_INFINITY) > Date.now()) yield packet;
      else if (retained.get(topic) === position && !this.#pendingRetained.has(topic))
        this.storeRetained({ topic }).catch(logFailure);
    }
  }

  /** Skips subscriptions that are already stored with the same options. */
  async addSubscriptions({ id }: AedesClient, subscriptions: readonly AedesSubscription[]): Promise<void> {
    const changes = new Map<string, SubscriptionChange>();
    for (const { topic, qos, rh, rap, nl, subscriptionIdentifier } of subscriptions) {
      const subscription = { topic, qos, rh, rap, nl, subscriptionIdentifier };
      if (this.#isStored(id, subscription)) changes.delete(topic);
      else changes.set(topic, subscription);
    }
    await this.#writeSubscriptions(id, changes);
  }

  async removeSubscriptions({ id }: AedesClient, topics: readonly string[]): Promise<void> {
    const subscribedFilters = this.#subscribedFilters(id);
    const removed = topics.filter((topic) => subscribedFilters.has(topic));
    await this.#writeSubscriptions(id, new Map(removed.map((topic) => [topic, null])));
  }

  /** aedes calls this with its client when a session ends, by expiry or by a clean start. */
  cleanSubscriptions(client: AedesClient): Promise<void> {
    if (!isConnectedClient(client)) return this.#deleteSubscriptions(client.id);
    return this.#logIfClosed(client, this.#expiries.end(client.id));
  }

  #deleteSubscriptions(id: string): Promise<void> {
    return this.#writeSubscriptions(
      id,
      new Map([...this.#subscribedFilters(id)].map((topic) => [topic, null])),
    );
  }

  /** Begins all writes at once. aedes would delete one message per flush, and the next session could get the others. */
  #deleteSession(id: string): Promise<unknown> {
    const queue = this.#state.outgoing.get(id);
    for (const entry of queue?.entries() ?? []) this.#acknowledgedEntries.add(entry);
    const deletions = (queue?.numbers() ?? []).map((number) => this.#deleteOutgoing(id, number));
    return Promise.all([...deletions, this.#deleteIncoming(id), this.#deleteSubscriptions(id)]);
  }

  #deleteOutgoing(id: string, number: number): Promise<void> {
    return this.#state.write(id, [{ key: messageKey(KIND.OUTGOING, id, number), value: null }]);
  }

  /** A failure can only be reported to a client that is still connected. */
  #logIfClosed(client: AedesClient, write: Promise<void>): Promise<void> {
    return isConnectedClient(client) && client.closed ? write.catch(this.#state.logFailure) : write;
  }

  async subscriptionsByClient({ id }: AedesClient): Promise<AedesSubscription[]> {
    if (this.#expiries.hasExpired(id)) await this.#expiries.end(id);
    return [...(this.#state.subscriptions.get(id)?.values() ?? [])].map((subscription) => ({
      ...subscription,
    }));
  }

  /** Returns the matching QoS 1 and 2 subscriptions. */
  async subscriptionsByTopic(topic: string): Promise<QueuedSubscription[]> {
    return this.#state.queued.match(topic).map((subscription) => ({ ...subscription }));
  }

  async countOffline(): Promise<{ readonly subsCount: number; readonly clientsCount: number }> {
    return { subsCount: this.#state.queuedSubscriptionCount, clientsCount: this.#state.subscriptions.size };
  }

  getClientList(topic: string): Readable {
    const { subscriptions } = this.#state;
    return Readable.from([...subscriptions].flatMap(([id, filters]) => (filters.has(topic) ? [id] : [])));
  }

  /**
   * Returns the client's filters, including those with a write in progress, because aedes can process two packets of
   * one client concurrently.
   */
  #subscribedFilters(id: string): ReadonlySet<string> {
    return new Set([
      ...(this.#state.subscriptions.get(id)?.keys() ?? []),
      ...(this.#pendingChanges.get(id)?.keys() ?? []),
    ]);
  }

  #isStored(id: string, subscription: AedesSubscription): boolean {
    const { topic } = subscription;
    if (this.#pendingChanges.get(id)?.has(topic) === true) return false;
    const stored = this.#state.subscriptions.get(id)?.get(topic);
    return stored !== undefined && serializeSubscription(stored) === serializeSubscription(subscription);
  }

  /** Writes the changes atomically. Writes for one client keep their order. */
  async #writeSubscriptions(id: string, changes: ReadonlyMap<string, SubscriptionChange>): Promise<void> {
    if (changes.size === 0) return;
    const pending = this.#pendingChanges.getOrInsertComputed(id, () => new Map<string, SubscriptionChange>());
    for (const [topic, change] of changes) pending.set(topic, change);
    const records = [...changes].map(([topic, change]) => ({
      key: subscriptionKey(id, topic),
      value: change && Buffer.from(serializeSubscription(change)),
    }));
    try {
      await this.#state.write(id, records);
    } finally {
      for (const [topic, change] of changes) if (pending.get(topic) === change) pending.delete(topic);
      if (pending.size === 0 && this.#pendingChanges.get(id) === pending) this.#pendingChanges.delete(id);
    }
  }

  async outgoingEnqueue(subscription: { readonly clientId: string }, packet: AedesPacket): Promise<void> {
    await this.#enqueue([subscription.clientId], copyForQueue(packet));
  }

  /** Queues the message once per client, even if several of its subscriptions match. */
  async outgoingEnqueueCombi(
    subscriptions: readonly { readonly clientId: string }[],
    packet: AedesPacket,
  ): Promise<void> {
    if (subscriptions.length === 0) return;
    const clientIds = [...new Set(subscriptions.map(({ clientId }) => clientId))];
    const queued = copyForQueue(packet);
    // A session can end during the append.
    const hasSession = (id: string) => this.#state.subscriptions.has(id) && !this.#expiries.hasExpired(id);
    const write = (origin: Origin) => this.#enqueue(clientIds.filter(hasSession), { ...queued, ...origin });
    if (!this.#pipeline.deferWrite(packet, write)) await this.#enqueue(clientIds, queued);
  }

  async #enqueue(clientIds: readonly string[], packet: AedesPacket): Promise<void> {
    const value = encodePacket(packet);
    await Promise.all(
      clientIds.map(async (clientId) => {
        const queue = this.#state.getOrCreateQueue(clientId);
        const number = queue.reserveNumber();
        const key = messageKey(KIND.OUTGOING, clientId, number);
        try {
          await this.#state.write(clientId, [{ key, value }]);
        } finally {
          queue.endReservation(number);
          this.#state.releaseQueue(clientId);
        }
      }),
    );
  }

  /** Stores a queued message's packet identifier, or replaces the message with its PUBREL. */
  async outgoingUpdate(client: AedesClient, packet: AedesPacket): Promise<void> {
    const { messageId } = packet;
    const connection = getConnectionState(client);
    const queue = this.#state.outgoing.get(client.id);
    const origin = this.#deliveries.originOf(packet);
    const queuedEntry = queue?.findByOrigin(origin);
    if (queuedEntry !== undefined && connection?.client.connecting)
      connection.claimed.add(queuedEntry.number);
    if (connection !== undefined && this.#deliveries.isLive(packet)) {
      return this.#updateLive(connection, packet, origin, queuedEntry);
    }
    const entry = queuedEntry ?? (messageId === undefined ? undefined : queue?.findById(messageId));
    const storedPacket = queuedEntry === undefined ? packet : await this.#state.read(queuedEntry);
    if (entry === undefined || storedPacket === undefined) {
      // An acknowledgement can overtake the replay. An error would make aedes drop the client.
      if (connection !== undefined) return;
      throw new AedesStoreError('no-such-packet', 'no such packet');
    }
    if (connection?.client.closed) return;
    await this.#rewrite(client.id, entry, { ...storedPacket, messageId });
  }

  /**
   * Stores the packet identifier of a message that comes from the emitter. aedes sends the message when the result
   * resolves, so results resolve in publish order, after CONNACK and the session's backlog.
   */
  #updateLive(
    { client, replayed, writeOrder, sendOrder }: Connection,
    packet: AedesPacket,
    origin: Origin,
    entry: QueueEntry | undefined,
  ): Promise<void> {
    const reading = replayed.then(() => entry && this.#state.read(entry));
    const written = writeOrder.run(reading, (stored = { ...copyForQueue(packet), ...origin }) => {
      // The entry may belong to the session's next connection by now.
      if (client.closed) return undefined;
      const currentEntry = this.#state.outgoing.get(client.id)?.findByOrigin(origin);
      // During a takeover, the previous connection may have sent it already [MQTT-4.4.0-1].
      packet.messageId = currentEntry?.messageId ?? packet.messageId;
      const outgoingPacket = { ...stored, messageId: packet.messageId };
      // There is no entry if the client subscribed while the message was being stored.
      return currentEntry === undefined
        ? this.#enqueue([client.id], outgoingPacket)
        : this.#rewrite(client.id, currentEntry, outgoingPacket);
    });
    return sendOrder.run(written, () => undefined);
  }

  async #rewrite(id: string, entry: QueueEntry, packet: AedesPacket): Promise<void> {
    if (this.#acknowledgedEntries.has(entry)) return;
    const key = messageKey(KIND.OUTGOING, id, entry.number);
    await this.#state.write(id, [{ key, value: encodePacket(packet) }]);
  }

  /** Removes and returns a message. One that has never been sent has no packet identifier. */
  async outgoingClearMessageId({ id }: AedesClient, packet: AedesPacket): Promise<AedesPacket | undefined> {
    const { messageId, brokerId, brokerCounter } = packet;
    const queue = this.#state.outgoing.get(id);
    const entry =
      messageId === undefined ? queue?.findByOrigin({ brokerId, brokerCounter }) : queue?.findById(messageId);
    if (entry === undefined) return undefined;
    this.#acknowledgedEntries.add(entry);
    try {
      const stored = await this.#state.read(entry);
      await this.#deleteOutgoing(id, entry.number);
      return stored && withMessageId(stored, entry.messageId);
    } catch (error) {
      this.#acknowledgedEntries.delete(entry);
      throw error;
    }
  }

  /** Streams the client's queue. When a session resumes, messages that will be delivered live are omitted. */
  outgoingStream(client: AedesClient): Readable {
    const all = this.#state.outgoing.get(client.id)?.entries() ?? [];
    const entries = all.filter((entry) => !this.#acknowledgedEntries.has(entry));
    const connection = getConnectionState(client);
    if (!connection?.client.connecting || connection.client.clean)
      return Readable.from(this.#readPackets(entries));
    const backlog = entries.filter((entry) => !this.#pipeline.isUndelivered(entry));
    return Readable.from(this.#replay(connection, backlog));
  }

  async *#replay({ client, claimed }: Connection, backlog: readonly QueueEntry[]) {
    // aedes calls outgoingUpdate one setImmediate after a listener receives a message.
    await setImmediate();
    for (const queued of backlog) {
      const entry = this.#state.outgoing.get(client.id)?.get(queued.number);
      if (entry === undefined || claimed.has(entry.number) || this.#acknowledgedEntries.has(entry)) continue;
      // Sequence numbers restart when a queue empties, so this entry may be a newer message.
      if (entry.messageId === undefined && entry !== queued) continue;
      for await (const packet of this.#readPackets([entry]))
        yield client.version === 5 ? this.#withSubscriptionIdentifier(client.id, packet) : packet;
    }
  }

  /** aedes adds the identifier only to live and retained messages [MQTT-3.3.4-3]. */
  #withSubscriptionIdentifier(id: string, packet: AedesPacket): AedesPacket {
    for (const { topic, subscriptionIdentifier } of this.#state.subscriptions.get(id)?.values() ?? [])
      if (subscriptionIdentifier && packet.topic !== undefined && matchesFilter(topic, packet.topic))
        return { ...packet, properties: { ...packet.properties, subscriptionIdentifier } };
    return packet;
  }

  async incomingStorePacket(client: AedesClient, packet: AedesPacket): Promise<void> {
    const { id } = client;
    const { messageId = 0 } = packet;
    const value = encodePacket({ ...copyForQueue(packet), messageId });
    const write = () => this.#state.write(id, [{ key: messageKey(KIND.INCOMING, id, messageId), value }]);
    if (!this.#pipeline.isAttached || getConnectionState(client) === undefined) return write();
    this.#pipeline.deferReceipt(packet, () => this.#beginReceipt(id, messageId, write));
  }

  #beginReceipt(id: string, messageId: number, write: () => Promise<void>): Receipt {
    const pendingReceipts = this.#pendingReceipts.get(id) ?? new Map<number, Promise<void>>();
    const { promise: settled, resolve: onSettled } = Promise.withResolvers<void>();
    this.#pendingReceipts.set(id, pendingReceipts.set(messageId, settled));
    const isSameSession = (): boolean => this.#pendingReceipts.get(id) === pendingReceipts;
    return {
      write: async () => {
        if (isSameSession()) await write();
      },
      settle: () => {
        if (pendingReceipts.get(messageId) === settled) pendingReceipts.delete(messageId);
        if (pendingReceipts.size === 0 && isSameSession()) this.#pendingReceipts.delete(id);
        onSettled();
      },
    };
  }

  async incomingGetPacket(
    { id }: AedesClient,
    { cmd, messageId = -1 }: Pick<AedesPacket, 'cmd' | 'messageId'>,
  ): Promise<AedesPacket> {
    const pendingReceipt = this.#pendingReceipts.get(id)?.get(messageId);
    // Without a packet, aedes only asks whether the identifier is in use. CONNACK waits for that answer.
    if (pendingReceipt !== undefined && cmd === undefined) return { messageId };
    // A resend is a duplicate only if the first attempt succeeds.
    await pendingReceipt;
    const position = this.#state.incoming.get(id)?.get(messageId);
    const packet = position && (await this.#state.read(position));
    if (packet === undefined) throw new AedesStoreError('no-such-packet', 'no such packet');
    return packet;
  }

  async incomingDelPacket(
    { id }: AedesClient,
    { messageId = -1 }: Pick<AedesPacket, 'messageId'>,
  ): Promise<void> {
    // Removed before the write: aedes sends PUBCOMP even if that fails, and the client then reuses the identifier.
    if (this.#state.incoming.get(id)?.delete(messageId) !== true) {
      throw new AedesStoreError('no-such-packet', 'no such packet');
    }
    await this.#state.write(id, [{ key: messageKey(KIND.INCOMING, id, messageId), value: null }]);
  }

  cleanIncoming(client: AedesClient): Promise<void> {
    return this.#logIfClosed(client, this.#deleteIncoming(client.id));
  }

  async #deleteIncoming(id: string): Promise<void> {
    const records: StateRecord[] = [];
    const storedIds = this.#state.incoming.get(id)?.keys() ?? [];
    const pendingReceipts = this.#pendingReceipts.get(id)?.keys() ?? [];
    this.#pendingReceipts.delete(id);
    for (const messageId of new Set([...storedIds, ...pendingReceipts])) {
      records.push({ key: messageKey(KIND.INCOMING, id, messageId), value: null });
    }
    if (records.length > 0) await this.#state.write(id, records);
  }

  /** Sets `brokerId` and `clientId` on the packet, as aedes-persistence does. */
  async putWill({ id }: AedesClient, packet: AedesPacket): Promise<void> {
    packet.brokerId = this.#broker?.id;
    packet.clientId = id;
    await this.#state.write(id, [{ key: willKey(id), value: encodePacket(packet) }]);
  }

  async getWill({ id }: AedesClient): Promise<AedesPacket | undefined> {
    return this.#state.wills.get(id);
  }

  async delWill({ id }: AedesClient): Promise<AedesPacket | undefined> {
    const will = this.#state.wills.get(id);
    if (will !== undefined)
      await this.#state.write(id, [{ key: willKey(id), value: null }]).catch(this.#state.logFailure);
    return will;
  }

  /** Streams the wills of brokers that are not listed in `brokers`, once their delay has passed. */
  streamWill(brokers: Readonly<Record<string, unknown>> = {}): Readable {
    const isAlive = ({ brokerId }: AedesPacket): boolean => Boolean(brokers[brokerId ?? '']);
    const wills = [...this.#state.wills.values()];
    return Readable.from(wills.filter((will) => !isAlive(will) && !this.#expiries.isDelayed(will)));
  }

  async *#readPackets(entries: readonly QueueEntry[]) {
    for (const entry of entries) {
      const packet = await this.#state.read(entry);
      if (packet !== undefined) yield withMessageId(packet, entry.messageId);
    }
  }
}
