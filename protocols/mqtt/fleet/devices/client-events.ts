// Writes the client events of a single node or of one state partition: at least once, and in order per client ID.
//
// Each event is first stored as the client's presence record, then published, and then marked as published, or deleted
// if it is a disconnection. So after a crash, the presence records name every client that the topic may show as
// connected, and only a client's last event can be repeated.
import type { Hub, Timer } from '../../../port/index.ts';
import {
  type ClientEvent,
  isConnectedEvent,
  isSameConnection,
  toJson,
} from '../../sessions/events/event-record.ts';
import type { EventTopic } from '../../sessions/events/event-topic.ts';
import {
  decodePresence,
  encodePresence,
  type PresenceRecords,
} from '../../sessions/state-records/presence-record.ts';

const WRITERS_MAX = 1024;
const RETRY_DELAY_MS = 1000;
/** Beyond either limit, a connection that ends before its `connected` event is written gets no events. */
const EVENTS_PER_CLIENT_MAX = 64;
const EVENTS_MAX = 100_000;

interface ClientQueue {
  readonly events: ClientEvent[];
  /** The next step for the first event. */
  step: 'store' | 'publish' | 'finish';
  /** While either is set, the first event cannot be withdrawn. */
  isWriting: boolean;
  mayBePublished: boolean;
  hasFailed: boolean;
}

export class ClientEvents {
  readonly #hub: Hub;
  readonly #topic: EventTopic;
  readonly #records: PresenceRecords;
  readonly #queues = new Map<string, ClientQueue>();
  /** Each client with a queue is ready, failed or being written. */
  readonly #ready = new Set<string>();
  readonly #failed = new Set<string>();
  readonly #writers = new Set<Promise<void>>();
  #retryTimer: Timer | undefined;
  #lastFailure: string | undefined;
  #state: 'waiting' | 'writing' | 'closed' = 'waiting';

  constructor(hub: Hub, topic: EventTopic, records: PresenceRecords) {
    this.#hub = hub;
    this.#topic = topic;
    this.#records = records;
  }

  /** The last failure, while an event that has failed is still waiting. */
  get problem(): string | undefined {
    for (const { hasFailed } of this.#queues.values()) if (hasFailed) return this.#lastFailure;
    return undefined;
  }

  /**
   * Queues the events that bring the topic up to date. Call it before {@link add}.
   * @param connected the open connections by client ID
   * @param endOf returns the event for a connection that ended without one
   */
  recover(
    connected: ReadonlyMap<string, ClientEvent>,
    endOf: (clientId: string, connection: ClientEvent) => ClientEvent,
  ): void {
    const unannounced = new Map(connected);
    for (const [clientId, value] of this.#records.take()) {
      try {
        const { event, isPublished } = decodePresence(value);
        if (!isPublished) this.add(clientId, event);
        if (!isConnectedEvent(event)) continue;
        const current = connected.get(clientId);
        if (current !== undefined && isSameConnection(current, event)) unannounced.delete(clientId);
        else this.add(clientId, endOf(clientId, event));
      } catch (error) {
        this.#hub.log.error('mqtt-session-unreadable', { clientId, error });
      }
    }
    for (const [clientId, event] of unannounced) this.add(clientId, event);
  }

  /** Begins to write. Until then, events wait. */
  start(): void {
    if (this.#state === 'waiting') this.#state = 'writing';
    this.#startWriters();
  }

  add(clientId: string, event: ClientEvent): void {
    if (this.#state === 'closed') return;
    const queue = this.#queues.get(clientId);
    if (queue !== undefined && this.#withdraws(clientId, queue, event)) return;
    this.#topic.counts.pending++;
    if (queue !== undefined) {
      queue.events.push(event);
      return;
    }
    this.#queues.set(clientId, {
      events: [event],
      step: 'store',
      isWriting: false,
      mayBePublished: false,
      hasFailed: false,
    });
    this.#ready.add(clientId);
    this.#startWriters();
  }

  /** Resolves when every event has been written or has failed once. */
  async settled(): Promise<void> {
    while (this.#writers.size > 0) await Promise.all(this.#writers);
  }

  /** Starts no further write. The next owner of the presence records continues from them. */
  close(): void {
    this.#state = 'closed';
    this.#retryTimer?.cancel();
    for (const { events } of this.#queues.values()) this.#topic.counts.pending -= events.length;
    this.#queues.clear();
    this.#ready.clear();
  }

  /** Over a limit, a disconnection cancels its waiting `connected` event, which keeps the last event correct. */
  #withdraws(clientId: string, queue: ClientQueue, event: ClientEvent): boolean {
    const { events } = queue;
    const { counts } = this.#topic;
    if (events.length < EVENTS_PER_CLIENT_MAX && counts.pending < EVENTS_MAX) return false;
    if (isConnectedEvent(event) || !isConnectedEvent(events.at(-1)!)) return false;
    if (events.length === 1 && (queue.isWriting || queue.mayBePublished)) return false;
    events.pop();
    counts.pending--;
    counts.dropped += 2;
    if (events.length > 0) return true;
    for (const clients of [this.#queues, this.#ready, this.#failed]) clients.delete(clientId);
    return true;
  }

  #startWriters(): void {
    while (this.#state === 'writing' && this.#ready.size > 0 && this.#writers.size < WRITERS_MAX) {
      const writer: Promise<void> = this.#writeReady().then(() => {
        this.#writers.delete(writer);
        this.#startWriters();
      });
      this.#writers.add(writer);
    }
  }

  /** Writes one event of the client that has waited longest. Never rejects. */
  async #writeReady(): Promise<void> {
    const clientId = this.#ready.values().next().value!;
    this.#ready.delete(clientId);
    const queue = this.#queues.get(clientId)!;
    queue.isWriting = true;
    const problem = await this.#writeFirst(clientId, queue).catch(String);
    queue.isWriting = false;
    queue.hasFailed = problem !== undefined;
    if (this.#state === 'closed') return;
    if (problem !== undefined) return this.#retryLater(clientId, problem);
    queue.events.shift();
    queue.step = 'store';
    queue.mayBePublished = false;
    this.#topic.counts.pending--;
    if (queue.events.length > 0) this.#ready.add(clientId);
    else this.#queues.delete(clientId);
  }

  /** Returns why a step failed. */
  async #writeFirst(clientId: string, queue: ClientQueue): Promise<string | undefined> {
    const event = queue.events[0]!;
    if (queue.step === 'store') {
      const failure = await this.#records.write(clientId, encodePresence({ event, isPublished: false }));
      if (failure !== undefined) return failure.message;
      queue.step = 'publish';
    }
    if (queue.step === 'publish') {
      const record = { clientId, key: clientId, json: toJson(clientId, event, this.#hub.clock.now()) };
      const failure = await this.#topic.publish(record, () => this.#state === 'closed');
      queue.mayBePublished ||= failure === undefined || failure.isUncertain === true;
      if (failure !== undefined) return failure.message;
      queue.step = 'finish';
    }
    const value = isConnectedEvent(event) ? encodePresence({ event, isPublished: true }) : null;
    return (await this.#records.write(clientId, value))?.message;
  }

  #retryLater(clientId: string, message: string): void {
    this.#failed.add(clientId);
    this.#lastFailure = message;
    this.#topic.counts.failures++;
    if (this.#retryTimer !== undefined) return;
    this.#hub.log.warn('mqtt-client-events-delayed', { message });
    this.#retryTimer = this.#hub.clock.setTimer(RETRY_DELAY_MS, () => {
      this.#retryTimer = undefined;
      for (const failed of this.#failed) this.#ready.add(failed);
      this.#failed.clear();
      this.#startWriters();
    });
  }
}
