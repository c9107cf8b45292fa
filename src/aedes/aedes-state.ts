// An aedes broker's state table and its in-memory index. Subscriptions and wills are held in full, messages only by
// position. Memory is updated when a write is durable.
import type { Hub, StateRecord, StateTable } from '../../protocols/port/index.ts';
import { FilterTree } from './filter-tree.ts';
import { LegacySubscriptions } from './legacy-subscriptions.ts';
import { OutgoingQueue } from './outgoing-queue.ts';
import { type AedesPacket, decodePacket } from './packets.ts';
import {
  type AedesSubscription,
  type ClientKey,
  decodeOffset,
  type Expiry,
  KIND,
  readClientKey,
  readKeyNumber,
  readKeyText,
} from './state-records.ts';

/** The position of a message in the state table. */
export interface PacketPosition {
  readonly partition: number;
  readonly offset: number;
}

/** A QoS 1 or 2 subscription, for which messages are queued. */
export interface QueuedSubscription extends Omit<AedesSubscription, 'subscriptionIdentifier'> {
  readonly clientId: string;
}

const FINAL_CODES: ReadonlySet<string> = new Set(['invalid', 'forbidden', 'too-large', 'schema']);

/** A failure of the aedes persistence or emitter. */
export class AedesStoreError extends Error {
  readonly code: string;

  constructor(code: string, message: string) {
    super(message);
    this.name = 'AedesStoreError';
    this.code = code;
  }

  /** Whether the same write can succeed later, without a change to the message. */
  get isTemporary(): boolean {
    return !FINAL_CODES.has(this.code);
  }
}

export class AedesState {
  readonly retained = new Map<string, PacketPosition>();
  /** By client, then by filter. */
  readonly subscriptions = new Map<string, Map<string, AedesSubscription>>();
  /** The QoS 1 and 2 subscriptions, indexed by filter. */
  readonly queued = new FilterTree<QueuedSubscription>();
  queuedSubscriptionCount = 0;
  readonly outgoing = new Map<string, OutgoingQueue>();
  /** Received QoS 2 messages that await PUBREL, by client ID and then by packet identifier. */
  readonly incoming = new Map<string, Map<number, PacketPosition>>();
  readonly wills = new Map<string, AedesPacket>();
  /** Only loaded here. Afterwards, session-expiries.ts changes it before each write. */
  readonly expiries = new Map<string, Expiry>();
  /** See log-offsets.ts. */
  readonly offsets = new Map<string, number>();
  readonly #legacySubscriptions = new LegacySubscriptions();
  #table: StateTable | undefined;
  readonly hub: Hub;

  private constructor(hub: Hub) {
    this.hub = hub;
  }

  /** Loads the state from an internal topic. */
  static async open(hub: Hub, topic: string): Promise<AedesState> {
    const state = new AedesState(hub);
    state.#table = await hub.stateTable({
      topic,
      apply: (partition, key, value, offset) => state.#apply(partition, key, value, offset),
    });
    for (const { clientId, records } of state.#legacySubscriptions.migrations())
      await state.write(clientId, records);
    return state;
  }

  /** Writes the records atomically. `id`, a client ID or topic, selects the partition. */
  async write(id: string, records: readonly StateRecord[]): Promise<void> {
    const rejection = await this.#openTable.write(this.#openTable.partitionOf(id), records);
    if (rejection !== undefined) throw new AedesStoreError(rejection.refused, rejection.message);
  }

  /** For writes whose failure aedes would turn into an uncaught error. */
  readonly logFailure = (error: unknown): void => this.hub.log.error('aedes-session-unsaved', { error });

  /** Returns undefined if the record no longer exists. */
  async read({ partition, offset }: PacketPosition): Promise<AedesPacket | undefined> {
    const record = await this.#openTable.read(partition, offset);
    return record === undefined || record.value === null ? undefined : decodePacket(record.value);
  }

  /** Removes the client's queue if it is idle. */
  releaseQueue(clientId: string): void {
    if (this.outgoing.get(clientId)?.isIdle === true) this.outgoing.delete(clientId);
  }

  getOrCreateQueue(clientId: string): OutgoingQueue {
    return this.outgoing.getOrInsertComputed(clientId, () => new OutgoingQueue());
  }

  get #openTable(): StateTable {
    if (this.#table === undefined) throw new Error('the table is not open yet');
    return this.#table;
  }

  #apply(partition: number, key: Buffer, value: Buffer | null, offset: number): void {
    if (key[0] === KIND.RETAINED) {
      if (value === null) this.retained.delete(readKeyText(key));
      else this.retained.set(readKeyText(key), { partition, offset });
      return;
    }
    switch (key[0]) {
      case KIND.SUBSCRIPTION:
        this.#applySubscription(readClientKey(key), value);
        return;
      case KIND.LEGACY_SUBSCRIPTIONS:
        this.#legacySubscriptions.apply(key, value);
        return;
      case KIND.OFFSET:
        if (value === null) this.offsets.delete(readKeyText(key));
        else this.offsets.set(readKeyText(key), decodeOffset(value));
        return;
      case KIND.WILL: {
        const { clientId } = readClientKey(key);
        if (value === null) this.wills.delete(clientId);
        else this.wills.set(clientId, decodePacket(value));
        return;
      }
      case KIND.EXPIRY: {
        if (this.#table !== undefined) return;
        const { clientId } = readClientKey(key);
        if (value === null) this.expiries.delete(clientId);
        else this.expiries.set(clientId, JSON.parse(value.toString('utf8')) as Expiry);
        return;
      }
      case KIND.INCOMING:
        this.#applyIncoming(readClientKey(key), value === null ? undefined : { partition, offset });
        return;
      case KIND.OUTGOING:
        this.#applyOutgoing(readClientKey(key), value, { partition, offset });
        return;
      // Other kinds come from a newer version and are ignored.
    }
  }

  #applySubscription({ clientId, suffix }: ClientKey, value: Buffer | null): void {
    const filter = suffix.toString('utf8');
    const entries = this.subscriptions.get(clientId) ?? new Map<string, AedesSubscription>();
    if ((entries.get(filter)?.qos ?? 0) > 0) {
      this.queued.remove(filter, (entry) => entry.clientId === clientId);
      this.queuedSubscriptionCount--;
    }
    if (value === null) {
      entries.delete(filter);
      if (entries.size === 0) this.subscriptions.delete(clientId);
      return;
    }
    const subscription = JSON.parse(value.toString('utf8')) as AedesSubscription;
    entries.set(filter, subscription);
    this.subscriptions.set(clientId, entries);
    if (subscription.qos === 0) return;
    const { subscriptionIdentifier: _, ...queued } = subscription;
    this.queued.add(filter, { clientId, ...queued });
    this.queuedSubscriptionCount++;
  }

  #applyIncoming(key: ClientKey, position: PacketPosition | undefined): void {
    const { clientId } = key;
    const number = readKeyNumber(key);
    const entries = this.incoming.get(clientId) ?? new Map<number, PacketPosition>();
    if (position === undefined) entries.delete(number);
    else entries.set(number, position);
    if (entries.size === 0) this.incoming.delete(clientId);
    else this.incoming.set(clientId, entries);
  }

  #applyOutgoing(key: ClientKey, value: Buffer | null, position: PacketPosition): void {
    const { clientId } = key;
    const number = readKeyNumber(key);
    const queue = this.getOrCreateQueue(clientId);
    if (value === null) {
      queue.delete(number);
      this.releaseQueue(clientId);
      return;
    }
    const { brokerId, brokerCounter, messageId } = decodePacket(value);
    queue.set({ number, ...position, brokerId, brokerCounter, messageId });
  }
}
