// Publishes broker statistics under Mosquitto's `$SYS/broker/…` topic names. They are generated here and never stored.
// Clients cannot publish to them, and a leading wildcard does not match them (section 4.7.2).

import { isShared, matchesFilter } from '../../../mapping/topic-filter.ts';
import type { Clock, Timer } from '../../../port/index.ts';
import type { MqttCounters } from '../../counters.ts';
import { messagesDropped, packetsReceived, packetsSent } from '../../counters.ts';
import type { RetainedRequest, Session, SessionSubscription } from '../../sessions/live/session.ts';
import { mergeSubscriptions } from '../../sessions/subscriptions/deliveries.ts';
import type { SubscriptionTree } from '../../sessions/subscriptions/subscription-tree.ts';
import { MessageView } from '../../wire/records/message-view.ts';
import { LoadAverages } from './sys-load.ts';

const TOPIC_PREFIX = '$SYS/broker/';

interface SysSources {
  readonly clock: Clock;
  readonly counters: MqttCounters;
  readonly tree: SubscriptionTree<SessionSubscription>;
  readonly connected: () => number;
  readonly clients: () => Iterable<{ readonly session?: Session | undefined }>;
  readonly offlineSessions: () => number;
  readonly retained: () => number;
  readonly bytesSent: () => number;
  /** 0 disables the topics. Read on every use, because it can be reconfigured. */
  readonly intervalMs: number;
}

export class SysTopics {
  readonly #sources: SysSources;
  readonly #message = new MessageView();
  readonly #values: ReadonlyMap<string, () => number | string>;
  /** The last value published per topic. Unchanged values are not published again. */
  readonly #lastValues = new Map<string, string>();
  readonly #startedMs: number;
  readonly #loads: LoadAverages;
  #connectedMax = 0;
  #timer: Timer | undefined;

  constructor(sources: SysSources) {
    this.#sources = sources;
    this.#startedMs = sources.clock.monotonic();
    this.#loads = new LoadAverages(this.#createLoads(), this.#startedMs);
    this.#values = this.#createValues();
    this.#schedule();
  }

  intervalChanged(): void {
    this.#timer?.cancel();
    this.#schedule();
  }

  /** Sends the current values to new subscriptions, like retained messages. */
  sendCurrent(session: Session, requests: readonly RetainedRequest[]): void {
    if (this.#sources.intervalMs === 0) return;
    for (const { filter, identifier } of requests) {
      if (!filter.startsWith('$SYS/')) continue;
      const identifiers = identifier > 0 ? [identifier] : [];
      for (const [topic, value] of this.#values) {
        if (!matchesFilter(filter, topic) || !session.mayRead(topic, undefined)) continue;
        this.#prepareMessage(topic, String(value()), true);
        const options = { qos: 0, retainAsPublished: true, identifiers, noLocalOverride: undefined } as const;
        session.deliver(this.#message, { subscriber: session, ...options });
      }
    }
  }

  close(): void {
    this.#timer?.cancel();
  }

  #schedule(): void {
    if (this.#sources.intervalMs === 0) return;
    this.#timer = this.#sources.clock.setTimer(this.#sources.intervalMs, () => {
      this.#publishChanges();
      this.#schedule();
    });
  }

  #publishChanges(): void {
    this.#noteConnected();
    this.#loads.update(this.#sources.clock.monotonic());
    for (const [topic, read] of this.#values) {
      // Some values visit every client, so a topic without subscribers is not read.
      const deliveries = mergeSubscriptions<Session>(this.#sources.tree.match(topic));
      if (deliveries.length === 0) {
        this.#lastValues.delete(topic);
        continue;
      }
      const value = String(read());
      if (this.#lastValues.get(topic) === value) continue;
      this.#lastValues.set(topic, value);
      this.#prepareMessage(topic, value, true);
      // A slow client may miss an update at QoS 0. Later updates supersede it.
      for (const delivery of deliveries) {
        const { subscriber } = delivery;
        if (subscriber.mayRead(topic, undefined)) subscriber.deliver(this.#message, { ...delivery, qos: 0 });
      }
    }
  }

  #prepareMessage(topic: string, value: string, retain: boolean): void {
    const name = Buffer.from(topic);
    const message = this.#message;
    message.topic = Buffer.concat([Buffer.from([name.length >> 8, name.length & 0xff]), name]);
    message.qos = 0;
    message.retain = retain;
    message.payload = Buffer.from(value);
    message.payloadStart = 0;
    message.payloadEnd = message.payload.length;
    message.isShared = false;
  }

  #noteConnected(): number {
    const connected = this.#sources.connected();
    this.#connectedMax = Math.max(this.#connectedMax, connected);
    return connected;
  }

  #createValues(): ReadonlyMap<string, () => number | string> {
    const { clock, counters, tree, offlineSessions, retained, bytesSent } = this.#sources;
    const connected = () => this.#noteConnected();
    const uptimeSeconds = () => Math.floor((clock.monotonic() - this.#startedMs) / 1000);
    const values: Readonly<Record<string, () => number | string>> = {
      version: () => 'polylog',
      uptime: () => `${uptimeSeconds()} seconds`,
      'clients/connected': connected,
      'clients/active': connected,
      'clients/disconnected': offlineSessions,
      'clients/inactive': offlineSessions,
      'clients/total': () => connected() + offlineSessions(),
      'clients/maximum': () => {
        connected();
        return this.#connectedMax;
      },
      'clients/expired': () => counters.sessionsExpired,
      'messages/received': () => packetsReceived(counters),
      'messages/sent': () => packetsSent(counters),
      'bytes/received': () => counters.bytesReceived,
      'bytes/sent': bytesSent,
      'publish/messages/received': () => counters.publishesReceived,
      'publish/messages/sent': () => counters.messagesDelivered,
      'publish/messages/dropped': () => messagesDropped(counters),
      'publish/bytes/received': () => counters.publishBytesReceived,
      'publish/bytes/sent': () => counters.publishBytesSent,
      'subscriptions/count': () => tree.size,
      'shared_subscriptions/count': () => countSharedSubscriptions(this.#sources.clients()),
      'retained messages/count': retained,
    };
    const readers = [...Object.entries(values), ...this.#loads.values()];
    return new Map(readers.map(([name, read]) => [TOPIC_PREFIX + name, read]));
  }

  #createLoads(): Readonly<Record<string, () => number>> {
    const { counters, bytesSent } = this.#sources;
    return {
      'load/connections': () => counters.connectionsAccepted,
      'load/sockets': () => counters.socketsOpened,
      'load/messages/received': () => packetsReceived(counters),
      'load/messages/sent': () => packetsSent(counters),
      'load/bytes/received': () => counters.bytesReceived,
      'load/bytes/sent': bytesSent,
      'load/publish/received': () => counters.publishesReceived,
      'load/publish/sent': () => counters.messagesDelivered,
      'load/publish/dropped': () => messagesDropped(counters),
    };
  }
}

function countSharedSubscriptions(clients: ReturnType<SysSources['clients']>): number {
  let count = 0;
  for (const { session } of clients)
    for (const filter of session?.subscriptions.keys() ?? []) if (isShared(filter)) count++;
  return count;
}
