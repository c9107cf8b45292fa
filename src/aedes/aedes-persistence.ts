// An aedes persistence over the hub's store: what a client must find again is on disk before aedes goes on. Its methods are
// those of aedes-persistence's own, the asynchronous one.
import { Readable } from 'node:stream';
import { setImmediate } from 'node:timers/promises';
import type { Hub, StateRecord } from '../../protocols/port/index.ts';
import { AedesState, AedesStoreError, type QueuedSubscription, type Stored } from './aedes-state.ts';
import { type Connection, connectionOf } from './connections.ts';
import { Deliveries, type Origin } from './deliveries.ts';
import { FilterTree } from './filter-tree.ts';
import type { QueueEntry } from './outgoing-queue.ts';
import { type AedesPacket, encodePacket, queuedPacket, withMessageId } from './packets.ts';
import { PublishPipeline, type Receipt } from './publish-pipeline.ts';
import {
  type AedesSubscription,
  KIND,
  messageKey,
  retainedKey,
  subscriptionKey,
  subscriptionText,
  willKey,
} from './state-records.ts';

export interface AedesClient {
  readonly id: string;
}

/** What of a broker is needed here. */
export interface AedesBroker {
  readonly id: string;
  publish(packet: AedesPacket, done: (error?: Error | null) => void): void;
}

export interface PersistenceOptions {
  /** Of the emitter that the same broker has. */
  readonly deliveries?: Deliveries;
  readonly pipeline?: PublishPipeline;
  readonly onSetup?: (broker: AedesBroker) => void;
}

type Decided = AedesSubscription | null;

export class LogPersistence {
  readonly #state: AedesState;
  readonly #onSetup: (broker: AedesBroker) => void;
  readonly #deliveries: Deliveries;
  readonly #pipeline: PublishPipeline;
  /** QoS 2 publishes that are being stored, by client and packet identifier. */
  readonly #receiving = new Map<string, Map<number, Promise<void>>>();
  /** Queue entries whose deletion has begun. */
  readonly #acknowledged = new WeakSet<QueueEntry>();
  #broker: AedesBroker | undefined;
  /** Subscriptions that are being written, by client and filter; null = one that goes. */
  readonly #decided = new Map<string, Map<string, Decided>>();
  #destroyed = false;

  private constructor(state: AedesState, { deliveries, pipeline, onSetup }: PersistenceOptions) {
    this.#state = state;
    this.#deliveries = deliveries ?? new Deliveries();
    this.#pipeline = pipeline ?? new PublishPipeline();
    this.#onSetup = onSetup ?? (() => undefined);
  }

  /** @param topic the internal topic that has its state. */
  static async open(hub: Hub, topic: string, options: PersistenceOptions = {}): Promise<LogPersistence> {
    return new LogPersistence(await AedesState.open(hub, topic), options);
  }

  get broker(): AedesBroker | undefined {
    return this.#broker;
  }

  async setup(broker: AedesBroker): Promise<void> {
    this.#broker = broker;
    this.#onSetup(broker);
  }

  /** What is on disk stays: another process, or the next start, finds it. */
  async destroy(): Promise<void> {
    if (this.#destroyed) throw new Error('destroyed called twice!');
    this.#destroyed = true;
  }

  // ---------------------------------------------------------------------------------------------------- retained

  async storeRetained(packet: AedesPacket): Promise<void> {
    const { topic = '', payload } = packet;
    const value = payload === undefined || payload.length === 0 ? null : encodePacket(packet);
    const write = () => this.#state.write(topic, [{ key: retainedKey(topic), value }]);
    if (!this.#pipeline.deferWrite(packet, write)) await write();
  }

  createRetainedStream(pattern: string): Readable {
    return this.createRetainedStreamCombi([pattern]);
  }

  /** Each message once, however many patterns match it. */
  createRetainedStreamCombi(patterns: readonly string[]): Readable {
    const tree = new FilterTree<string>();
    for (const pattern of patterns) tree.add(pattern, pattern);
    return Readable.from(this.#packetsOf(retainedMatching(this.#state.retained, tree)));
  }

  // ----------------------------------------------------------------------------------------------- subscriptions

  /** What the client has already, just so, is not written again. */
  async addSubscriptions({ id }: AedesClient, added: readonly AedesSubscription[]): Promise<void> {
    const changes = new Map<string, Decided>();
    for (const { topic, qos, rh, rap, nl, subscriptionIdentifier } of added) {
      const subscription = { topic, qos, rh, rap, nl, subscriptionIdentifier };
      if (this.#isStored(id, subscription)) changes.delete(topic);
      else changes.set(topic, subscription);
    }
    await this.#writeSubscriptions(id, changes);
  }

  async removeSubscriptions({ id }: AedesClient, topics: readonly string[]): Promise<void> {
    const known = this.#filtersOf(id);
    const removed = topics.filter((topic) => known.has(topic));
    await this.#writeSubscriptions(id, new Map(removed.map((topic) => [topic, null])));
  }

  async cleanSubscriptions({ id }: AedesClient): Promise<void> {
    await this.#writeSubscriptions(id, new Map([...this.#filtersOf(id)].map((topic) => [topic, null])));
  }

  async subscriptionsByClient({ id }: AedesClient): Promise<AedesSubscription[]> {
    return [...(this.#state.subscriptions.get(id)?.values() ?? [])].map((each) => ({ ...each }));
  }

  /** Those for which messages wait. */
  async subscriptionsByTopic(topic: string): Promise<QueuedSubscription[]> {
    return this.#state.queued.match(topic).map((each) => ({ ...each }));
  }

  async countOffline(): Promise<{ readonly subsCount: number; readonly clientsCount: number }> {
    return { subsCount: this.#state.queuedCount, clientsCount: this.#state.subscriptions.size };
  }

  getClientList(topic: string): Readable {
    const { subscriptions } = this.#state;
    return Readable.from([...subscriptions].flatMap(([id, own]) => (own.has(topic) ? [id] : [])));
  }

  /** What the client has, and what it is about to have or to lose: two packets of it may be dealt with at once. */
  #filtersOf(id: string): ReadonlySet<string> {
    return new Set([
      ...(this.#state.subscriptions.get(id)?.keys() ?? []),
      ...(this.#decided.get(id)?.keys() ?? []),
    ]);
  }

  #isStored(id: string, subscription: AedesSubscription): boolean {
    const { topic } = subscription;
    if (this.#decided.get(id)?.has(topic) === true) return false;
    const stored = this.#state.subscriptions.get(id)?.get(topic);
    return stored !== undefined && subscriptionText(stored) === subscriptionText(subscription);
  }

  /** All of them or none. What is being written to one client keeps its order. */
  async #writeSubscriptions(id: string, changes: ReadonlyMap<string, Decided>): Promise<void> {
    if (changes.size === 0) return;
    const decided = this.#decided.get(id) ?? new Map<string, Decided>();
    this.#decided.set(id, decided);
    for (const [topic, change] of changes) decided.set(topic, change);
    const records = [...changes].map(([topic, change]) => ({
      key: subscriptionKey(id, topic),
      value: change && Buffer.from(subscriptionText(change)),
    }));
    try {
      await this.#state.write(id, records);
    } finally {
      for (const [topic, change] of changes) if (decided.get(topic) === change) decided.delete(topic);
      if (decided.size === 0 && this.#decided.get(id) === decided) this.#decided.delete(id);
    }
  }

  // ---------------------------------------------------------------------------------------------------- outgoing

  async outgoingEnqueue(subscription: { readonly clientId: string }, packet: AedesPacket): Promise<void> {
    await this.#enqueue([subscription.clientId], queuedPacket(packet));
  }

  /** Once for each client, however many of its subscriptions match; what waits for one client keeps its order. */
  async outgoingEnqueueCombi(
    subscriptions: readonly { readonly clientId: string }[],
    packet: AedesPacket,
  ): Promise<void> {
    if (subscriptions.length === 0) return;
    const clientIds = [...new Set(subscriptions.map(({ clientId }) => clientId))];
    const queued = queuedPacket(packet);
    const write = (origin?: Origin) => this.#enqueue(clientIds, { ...queued, ...origin });
    if (!this.#pipeline.deferWrite(packet, write)) await write();
  }

  async #enqueue(clientIds: readonly string[], packet: AedesPacket): Promise<void> {
    const value = encodePacket(packet);
    await Promise.all(
      clientIds.map(async (clientId) => {
        const queue = this.#state.queueOf(clientId);
        const key = messageKey(KIND.OUTGOING, clientId, queue.takeNumber());
        try {
          await this.#state.write(clientId, [{ key, value }]);
        } finally {
          queue.settled();
          this.#state.releaseQueue(clientId);
        }
      }),
    );
  }

  /** A message has got its identifier, or PUBREL has taken its place. */
  async outgoingUpdate(client: AedesClient, packet: AedesPacket): Promise<void> {
    const { messageId } = packet;
    const connection = connectionOf(client);
    const queue = this.#state.outgoing.get(client.id);
    const origin = this.#deliveries.originOf(packet);
    const queued = queue?.findByOrigin(origin);
    if (queued !== undefined && connection?.client.connecting) connection.claimed.add(queued.number);
    if (connection !== undefined && this.#deliveries.isLive(packet)) {
      return this.#updateLive(connection, packet, origin, queued);
    }
    const entry = queued ?? (messageId === undefined ? undefined : queue?.findById(messageId));
    const stored = queued === undefined ? packet : await this.#state.read(queued);
    if (entry === undefined || stored === undefined) {
      // An acknowledgement can overtake the replay. An error would make aedes drop the client.
      if (connection !== undefined) return;
      throw new AedesStoreError('no-such-packet', 'no such packet');
    }
    if (connection?.client.closed) return;
    await this.#rewrite(client.id, entry, { ...stored, messageId });
  }

  /** aedes sends the message when this resolves: in publish order, after CONNACK and the session's backlog. */
  #updateLive(
    { client, replayed, writeOrder, sendOrder }: Connection,
    packet: AedesPacket,
    origin: Origin,
    entry: QueueEntry | undefined,
  ): Promise<void> {
    const reading = replayed.then(() => entry && this.#state.read(entry));
    const written = writeOrder.run(reading, (stored = { ...queuedPacket(packet), ...origin }) => {
      // The entry may belong to the session's next connection by now.
      if (client.closed) return undefined;
      const current = this.#state.outgoing.get(client.id)?.findByOrigin(origin);
      // During a takeover, the previous connection may have sent it already [MQTT-4.4.0-1].
      packet.messageId = current?.messageId ?? packet.messageId;
      const sent = { ...stored, messageId: packet.messageId };
      // There is no entry if the client subscribed while the message was being stored.
      return current === undefined
        ? this.#enqueue([client.id], sent)
        : this.#rewrite(client.id, current, sent);
    });
    return sendOrder.run(written, () => undefined);
  }

  async #rewrite(id: string, entry: QueueEntry, packet: AedesPacket): Promise<void> {
    if (this.#acknowledged.has(entry)) return;
    const key = messageKey(KIND.OUTGOING, id, entry.number);
    await this.#state.write(id, [{ key, value: encodePacket(packet) }]);
  }

  /**
   * The client has acknowledged it. A message without an identifier is one that aedes passes over, for the client has it by
   * another of its subscriptions: there is no second entry for that. @returns undefined when there is none such.
   */
  async outgoingClearMessageId(
    { id }: AedesClient,
    packet: Pick<AedesPacket, 'messageId'>,
  ): Promise<AedesPacket | undefined> {
    const { messageId } = packet;
    const entry = messageId === undefined ? undefined : this.#state.outgoing.get(id)?.findById(messageId);
    if (entry === undefined) return undefined;
    this.#acknowledged.add(entry);
    try {
      const stored = await this.#state.read(entry);
      await this.#state.write(id, [{ key: messageKey(KIND.OUTGOING, id, entry.number), value: null }]);
      return stored && withMessageId(stored, entry.messageId);
    } catch (error) {
      this.#acknowledged.delete(entry);
      throw error;
    }
  }

  /** The client's queue. When a session resumes, messages that reach it by live delivery are left out. */
  outgoingStream(client: AedesClient): Readable {
    const entries = this.#state.outgoing.get(client.id)?.entries() ?? [];
    const connection = connectionOf(client);
    if (!connection?.client.connecting || connection.client.clean)
      return Readable.from(this.#packetsOf(entries));
    const backlog = entries.filter((entry) => !this.#pipeline.isUndelivered(entry));
    return Readable.from(this.#replay(connection, backlog));
  }

  async *#replay({ client, claimed }: Connection, backlog: readonly QueueEntry[]) {
    // aedes calls outgoingUpdate one setImmediate after a listener receives a message.
    await setImmediate();
    for (const queued of backlog) {
      const entry = this.#state.outgoing.get(client.id)?.get(queued.number);
      if (entry === undefined || claimed.has(entry.number) || this.#acknowledged.has(entry)) continue;
      // Numbers restart when a queue empties, so this may be a newer message.
      if (entry.messageId === undefined && entry !== queued) continue;
      yield* this.#packetsOf([entry]);
    }
  }

  // ---------------------------------------------------------------------------------------------------- incoming

  async incomingStorePacket(client: AedesClient, packet: AedesPacket): Promise<void> {
    const { id } = client;
    const { messageId = 0 } = packet;
    const value = encodePacket({ ...queuedPacket(packet), messageId });
    const write = () => this.#state.write(id, [{ key: messageKey(KIND.INCOMING, id, messageId), value }]);
    if (!this.#pipeline.isAttached || connectionOf(client) === undefined) return write();
    this.#pipeline.deferReceipt(packet, () => this.#beginReceipt(id, messageId, write));
  }

  #beginReceipt(id: string, messageId: number, write: () => Promise<void>): Receipt {
    const receiving = this.#receiving.get(id) ?? new Map<number, Promise<void>>();
    let onSettled: () => void;
    const settled = new Promise<void>((resolve) => {
      onSettled = resolve;
    });
    this.#receiving.set(id, receiving.set(messageId, settled));
    const isSameSession = (): boolean => this.#receiving.get(id) === receiving;
    return {
      write: async () => {
        if (isSameSession()) await write();
      },
      settle: () => {
        if (receiving.get(messageId) === settled) receiving.delete(messageId);
        if (receiving.size === 0 && isSameSession()) this.#receiving.delete(id);
        onSettled();
      },
    };
  }

  async incomingGetPacket(
    { id }: AedesClient,
    { messageId = -1 }: Pick<AedesPacket, 'messageId'>,
  ): Promise<AedesPacket> {
    // A resend is a duplicate only if the first attempt succeeds.
    await this.#receiving.get(id)?.get(messageId);
    const stored = this.#state.incoming.get(id)?.get(messageId);
    const packet = stored && (await this.#state.read(stored));
    if (packet === undefined) throw new AedesStoreError('no-such-packet', 'no such packet');
    return packet;
  }

  async incomingDelPacket(
    { id }: AedesClient,
    { messageId = -1 }: Pick<AedesPacket, 'messageId'>,
  ): Promise<void> {
    // Forgotten before the write: aedes sends PUBCOMP even if that fails, and the client then reuses the identifier.
    if (this.#state.incoming.get(id)?.delete(messageId) !== true) {
      throw new AedesStoreError('no-such-packet', 'no such packet');
    }
    await this.#state.write(id, [{ key: messageKey(KIND.INCOMING, id, messageId), value: null }]);
  }

  async cleanIncoming({ id }: AedesClient): Promise<void> {
    const records: StateRecord[] = [];
    const stored = this.#state.incoming.get(id)?.keys() ?? [];
    const receiving = this.#receiving.get(id)?.keys() ?? [];
    this.#receiving.delete(id);
    for (const messageId of new Set([...stored, ...receiving])) {
      records.push({ key: messageKey(KIND.INCOMING, id, messageId), value: null });
    }
    if (records.length > 0) await this.#state.write(id, records);
  }

  // ------------------------------------------------------------------------------------------------------- wills

  /** As aedes' own does, it notes in the packet whose it is. */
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
    if (will !== undefined) await this.#state.write(id, [{ key: willKey(id), value: null }]);
    return will;
  }

  /** Wills of brokers that are not among these. */
  streamWill(brokers: Readonly<Record<string, unknown>> = {}): Readable {
    const isAlive = ({ brokerId }: AedesPacket): boolean => Boolean(brokers[brokerId ?? '']);
    return Readable.from([...this.#state.wills.values()].filter((will) => !isAlive(will)));
  }

  async *#packetsOf(places: Iterable<Stored & { readonly messageId?: number | undefined }>) {
    for (const place of places) {
      const packet = await this.#state.read(place);
      if (packet === undefined) continue;
      yield 'messageId' in place ? withMessageId(packet, place.messageId) : packet;
    }
  }
}

function* retainedMatching(
  retained: ReadonlyMap<string, Stored>,
  tree: FilterTree<string>,
): Generator<Stored> {
  for (const [topic, place] of retained) if (tree.match(topic).length > 0) yield place;
}
