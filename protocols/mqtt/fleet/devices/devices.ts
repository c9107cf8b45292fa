// Records the connections of devices, in the history and as client events. The sessions report them: on a single node
// directly, and in a cluster on the client ID's coordinator, which sees them in order whichever node has the socket.

import type { ClientDenials, DeviceRefusal, DisconnectReason, Hub, MetricSink } from '../../../port/index.ts';
import type { MqttOptions } from '../../options.ts';
import { type ClientEvent, isConnectedEvent, isSameConnection } from '../../sessions/events/event-record.ts';
import { EventTopic } from '../../sessions/events/event-topic.ts';
import {
  type DeviceState,
  type DeviceStateRecords,
  decodeDeviceState,
  encodeDeviceState,
} from '../../sessions/state-records/device-state.ts';
import type { PresenceRecords } from '../../sessions/state-records/presence-record.ts';
import { ClientEvents } from './client-events.ts';
import type { Arrival, Departure } from './departure.ts';
import { DeviceHistory } from './device-history.ts';
import { toConnection } from './device-record.ts';
import { DeviceStore } from './device-store.ts';

type DeviceOptions = Pick<MqttOptions, 'deviceHistoryBytesMax' | 'deviceRetentionMs' | 'lastValues'>;

const DROPPED_METHOD = 'mqtt.devices.dropped';
const DROPPED_TIMEOUT_MS = 1000;
/** Only a CONNECT that fails leaves its entry behind. */
const EARLY_ENTRIES_MAX = 1024;
type Dropped = readonly [clientId: string, count: number];

export class Devices {
  readonly history: DeviceHistory;
  readonly eventTopic: EventTopic;
  readonly #hub: Hub;
  /** By state partition; a single node has one. */
  readonly #events = new Map<number, ClientEvents>();
  readonly #stores = new Map<number, DeviceStore>();
  /** The counts of {@link noteDroppedAtConnect} that wait for their records, oldest first. */
  readonly #earlyDrops = new Map<string, number>();
  /** Likewise, the denied wills. */
  readonly #earlyDenials = new Map<string, ClientDenials>();
  readonly #options: DeviceOptions;
  readonly #stopListening: (() => void) | undefined;
  #topicName: string | undefined;

  constructor(hub: Hub, options: DeviceOptions) {
    this.#options = options;
    this.#hub = hub;
    this.history = new DeviceHistory(hub.clock, options.deviceHistoryBytesMax);
    this.history.keepsStates = options.lastValues;
    this.history.retentionMs = options.deviceRetentionMs;
    this.history.onRemoved = (clientId, partition) => this.#stores.get(partition)?.noteChanged(clientId);
    this.history.onRefused = (clientId, partition, isRepeat) =>
      this.#stores.get(partition)?.noteRefused(clientId, isRepeat);
    this.eventTopic = new EventTopic(hub, 'clientEventsTopic');
    this.#topicName = this.eventTopic.name;
    this.#stopListening = hub.cluster.multiNode?.peers.handle(DROPPED_METHOD, (dropped: Dropped) => {
      this.noteDropped(...dropped);
      return true;
    });
  }

  get eventProblem(): string | undefined {
    return [...this.#events.values()].map(({ problem }) => problem).find(Boolean);
  }

  /**
   * Takes over a state partition. The caller starts the returned writer.
   * @param connected its open connections by client ID
   * @param reason for the connections that ended without a client event
   */
  load(
    partition: number,
    {
      presence: records,
      devices,
    }: { readonly presence: PresenceRecords; readonly devices: DeviceStateRecords },
    connected: Iterable<readonly [string, Arrival]>,
    reason: DisconnectReason,
  ): ClientEvents {
    const events = new ClientEvents(this.#hub, this.eventTopic, records);
    this.#events.set(partition, events);
    const connections = new Map<string, ClientEvent>();
    for (const [clientId, arrival] of connected) connections.set(clientId, toConnection(arrival));
    this.#restore(partition, devices, connections, reason);
    if (this.#topicName === undefined) records.take();
    else events.recover(connections, (clientId, connection) => this.#endOf(clientId, connection, reason));
    return events;
  }

  /** The stored end of a connection, or else an end with the given reason. */
  #endOf(clientId: string, connection: ClientEvent, reason: DisconnectReason): ClientEvent {
    const last = this.history.records.get(clientId)?.lastConnection;
    const isKnown = last !== undefined && !isConnectedEvent(last) && isSameConnection(last, connection);
    return isKnown ? last : toConnection(connection, this.#hub.clock.now(), { reason });
  }

  /** Fills the history from the stored states, and corrects those that the open connections contradict. */
  #restore(
    partition: number,
    records: DeviceStateRecords,
    open: ReadonlyMap<string, ClientEvent>,
    reason: DisconnectReason,
  ): void {
    const { history } = this;
    const store = new DeviceStore(this.#hub, history, records);
    this.#stores.set(partition, store);
    const unstored = new Map(open);
    for (const [clientId, state] of this.#decodeStates(records, store)) {
      const current = open.get(clientId);
      history.restore(clientId, state, partition);
      if (state.denials !== undefined) this.#hub.rules.denialLog?.restore(state.denials);
      if (!isConnectedEvent(state.connection)) continue;
      if (current !== undefined && isSameConnection(current, state.connection)) unstored.delete(clientId);
      else {
        const lastSeenMs = state.connection.connectedAtMs ?? this.#hub.clock.now();
        const activity = { lastSeenMs, published: 0, delivered: 0, dropped: 0, lastPublished: undefined };
        history.disconnected(clientId, { reason, activity });
        store.noteChanged(clientId);
      }
    }
    for (const [clientId, arrival] of unstored) {
      history.connected(clientId, arrival, partition);
      store.noteChanged(clientId);
    }
    history.expire();
  }

  /** In the order of their last write, so that the history evicts the oldest first. */
  *#decodeStates(records: DeviceStateRecords, store: DeviceStore): Iterable<readonly [string, DeviceState]> {
    for (const [clientId, value] of records.take()) {
      store.noteLoaded(clientId);
      try {
        yield [clientId, decodeDeviceState(value)];
      } catch (error) {
        this.#hub.log.error('mqtt-session-unreadable', { clientId, error });
        store.noteChanged(clientId);
      }
    }
  }

  unload(partition: number): void {
    this.#events.get(partition)?.close();
    this.#events.delete(partition);
    this.#stores.get(partition)?.close();
    this.#stores.delete(partition);
    this.history.forget(partition);
  }

  connected(clientId: string, arrival: Arrival, partition = 0): void {
    this.history.connected(clientId, arrival, partition);
    this.noteDropped(clientId, this.#earlyDrops.get(clientId) ?? 0);
    this.#earlyDrops.delete(clientId);
    const denials = this.#earlyDenials.get(clientId);
    if (this.#earlyDenials.delete(clientId)) this.history.denied(clientId, denials!);
    this.#announce(clientId);
    this.#stores.get(partition)?.noteChanged(clientId);
  }

  /**
   * The value of the device's record for the batch that commits this departure, or undefined if it needs none.
   * The next coordinator then knows the reason, however soon it takes over.
   */
  recordOfDeparture(clientId: string, departure: Departure, partition: number): Buffer | null | undefined {
    const store = this.#stores.get(partition);
    if (store === undefined) return undefined;
    const hasEvents = this.#topicName !== undefined;
    const ended =
      hasEvents || this.history.keepsStates ? this.history.preview(clientId, departure) : undefined;
    if (ended === undefined) return undefined;
    if (!ended.isKept && !hasEvents) return store.isStored(clientId) ? null : undefined;
    const value = encodeDeviceState(ended.state);
    store.noteWriting(clientId, value);
    return value;
  }

  disconnected(clientId: string, departure: Departure): void {
    const record = this.history.records.get(clientId);
    if (!record?.isConnected) return;
    this.history.disconnected(clientId, departure);
    // The history may have evicted the record already.
    this.#announce(clientId, record);
    this.#stores.get(record.partition)?.noteChanged(clientId);
  }

  /** Counts the messages that an offline session lost when it ended. */
  noteDropped(clientId: string, count: number): void {
    const record = this.history.records.get(clientId);
    if (record === undefined || count === 0) return;
    record.dropped += count;
    this.#stores.get(record.partition)?.noteChanged(clientId);
  }

  /** Like {@link noteDropped}, during a CONNECT. A device has no record before its first connection. */
  noteDroppedAtConnect(clientId: string, count: number): void {
    if (count === 0 || this.history.records.has(clientId)) this.noteDropped(clientId, count);
    else setEarly(this.#earlyDrops, clientId, count);
  }

  denied(clientId: string, denials: ClientDenials): void {
    const record = this.history.records.get(clientId);
    if (record === undefined) setEarly(this.#earlyDenials, clientId, denials);
    else {
      this.history.denied(clientId, denials);
      this.#stores.get(record.partition)?.noteChanged(clientId);
    }
    // The connection's node forgets them when it restarts.
    this.#hub.rules.denialLog?.restore(record?.denials ?? denials);
  }

  /** @param claimedUser the user name of the CONNECT. It is never stored, because a wrong one can be a password. */
  refused(clientId: string, refusal: DeviceRefusal, claimedUser: string | undefined, partition = 0): void {
    const isOtherUser = this.#isOtherUser(clientId, refusal.user, claimedUser);
    this.history.refused(clientId, isOtherUser ? { ...refusal, isOtherUser } : refusal, partition);
  }

  #isOtherUser(clientId: string, verified: string | undefined, claimed: string | undefined): boolean {
    const { users } = this.#hub;
    const user = verified ?? claimed;
    const isAdded = users.devices.added.has(clientId);
    if (!user || (isAdded && user === clientId)) return false;
    const owner = this.history.records.get(clientId)?.lastConnection?.user;
    // A device that has never connected may have a mistyped name.
    if (owner === undefined) return isAdded && verified !== undefined;
    // The name that accompanies a token or a request to the login service need not be the user's.
    return user !== owner && (verified !== undefined || users.get(owner) !== undefined);
  }

  /** Like {@link noteDropped}, on the node of a closed connection, which need not be the coordinator. */
  reportDropped(clientId: string, count: number): void {
    const { cluster } = this.#hub;
    if (cluster.multiNode === undefined || count === 0) this.noteDropped(clientId, count);
    else {
      const nodeId = cluster.coordinatorOf('session', clientId);
      void cluster.multiNode.peers.request(nodeId, DROPPED_METHOD, [clientId, count], DROPPED_TIMEOUT_MS);
    }
  }

  /** Stores all devices if a reload has asked for that, and announces the connected ones if it has changed the topic. */
  reconfigure(): void {
    const { history } = this;
    const startsStoring = this.#options.lastValues && !history.keepsStates;
    history.keepsStates = this.#options.lastValues;
    history.retentionMs = this.#options.deviceRetentionMs;
    if (startsStoring)
      for (const [clientId, { partition }] of history.records)
        this.#stores.get(partition)?.noteChanged(clientId);
    if (this.eventTopic.name === this.#topicName) return;
    this.#topicName = this.eventTopic.name;
    for (const [clientId, record] of this.history.records) if (record.isConnected) this.#announce(clientId);
  }

  /** Resolves when every client event and state has been written or has failed once. */
  async settled(): Promise<void> {
    await Promise.all([...this.#events.values(), ...this.#stores.values()].map((writer) => writer.settled()));
  }

  close(): void {
    this.#stopListening?.();
    for (const writer of [...this.#events.values(), ...this.#stores.values()]) writer.close();
  }

  collect(sink: MetricSink): void {
    sink.add('mqtt_memory_bytes', this.history.offlineBytes, { use: 'device_history' });
    sink.add('mqtt_device_history_evictions_total', this.history.evictions);
    const { pending, written, dropped, failures } = this.eventTopic.counts;
    sink.add('mqtt_client_events_pending', pending);
    sink.add('mqtt_client_events_total', written, { result: 'written' });
    sink.add('mqtt_client_events_total', dropped, { result: 'dropped' });
    sink.add('mqtt_client_events_total', failures, { result: 'retried' });
  }

  #announce(clientId: string, record = this.history.records.get(clientId)!): void {
    if (this.#topicName !== undefined)
      this.#events.get(record.partition)?.add(clientId, record.lastConnection!);
  }
}

function setEarly<Value>(entries: Map<string, Value>, clientId: string, value: Value): void {
  if (entries.size >= EARLY_ENTRIES_MAX) entries.delete(entries.keys().next().value!);
  entries.set(clientId, value);
}
