// Records the connections of devices, in the history and as client events. The sessions report them: on a single node
// directly, and in a cluster on the client ID's coordinator, which sees them in order whichever node has the socket.
import type { DisconnectReason, Hub, MetricSink } from '../../port/index.ts';
import type { PublishOrder } from '../order/publish-order.ts';
import type { PresenceRecords } from '../state-records/presence-record.ts';
import { ClientEvents } from './client-events.ts';
import type { Arrival, Departure } from './departure.ts';
import { DeviceHistory } from './device-history.ts';
import { toConnection } from './device-record.ts';
import type { ClientEvent } from './event-record.ts';
import { EventTopic } from './event-topic.ts';

export class Devices {
  readonly history: DeviceHistory;
  readonly #hub: Hub;
  readonly #topic: EventTopic;
  /** By state partition; a single node has one. */
  readonly #events = new Map<number, ClientEvents>();
  #topicName: string | undefined;

  constructor(hub: Hub, order: PublishOrder, historyBytesMax: number) {
    this.#hub = hub;
    this.history = new DeviceHistory(hub.clock, historyBytesMax);
    this.#topic = new EventTopic(hub, order);
    this.#topicName = this.#topic.name;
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
    records: PresenceRecords,
    connected: Iterable<readonly [string, Arrival]>,
    reason: DisconnectReason,
  ): ClientEvents {
    const events = new ClientEvents(this.#hub, this.#topic, records);
    this.#events.set(partition, events);
    const connections = new Map<string, ClientEvent>();
    for (const [clientId, arrival] of connected) {
      this.history.connected(clientId, arrival, partition);
      connections.set(clientId, toConnection(arrival));
    }
    if (this.#topicName === undefined) records.take();
    else events.recover(connections, reason);
    return events;
  }

  unload(partition: number): void {
    this.#events.get(partition)?.close();
    this.#events.delete(partition);
    this.history.forget(partition);
  }

  connected(clientId: string, arrival: Arrival, partition = 0): void {
    this.history.connected(clientId, arrival, partition);
    this.#announce(clientId);
  }

  disconnected(clientId: string, departure: Departure): void {
    const record = this.history.records.get(clientId);
    if (!record?.isConnected) return;
    this.history.disconnected(clientId, departure);
    // The history may have evicted the record already.
    this.#announce(clientId, record);
  }

  /** Announces the connected devices if a reload has set or renamed the topic. */
  reconfigure(): void {
    if (this.#topic.name === this.#topicName) return;
    this.#topicName = this.#topic.name;
    for (const [clientId, record] of this.history.records) if (record.isConnected) this.#announce(clientId);
  }

  /** Resolves when every client event has been written or has failed once. */
  async settled(): Promise<void> {
    await Promise.all([...this.#events.values()].map((events) => events.settled()));
  }

  close(): void {
    for (const events of this.#events.values()) events.close();
  }

  collect(sink: MetricSink): void {
    sink.add('mqtt_memory_bytes', this.history.offlineBytes, { use: 'device_history' });
    sink.add('mqtt_device_history_evictions_total', this.history.evictions);
    const { pending, written, dropped, failures } = this.#topic.counts;
    sink.add('mqtt_client_events_pending', pending);
    sink.add('mqtt_client_events_total', written, { result: 'written' });
    sink.add('mqtt_client_events_total', dropped, { result: 'dropped' });
    sink.add('mqtt_client_events_total', failures, { result: 'retried' });
  }

  #announce(clientId: string, record = this.history.records.get(clientId)!): void {
    if (this.#topicName !== undefined)
      this.#events.get(record.partition)?.add(clientId, record.connections[0]!);
  }
}
