// Decides whether a command that the device has subscribed to is sent, and sends it. It serves both the session's
// cursors and the held commands. README.md has the rules.
import { mappingOf } from '../../mapping/hub-mapping.ts';
import { matchesFilter } from '../../mapping/topic-filter.ts';
import type { Partition } from '../../port/index.ts';
import type { DecodedRecord } from '../reader/decoded-record.ts';
import { readableEndOf } from '../reader/log-reads.ts';
import { deliveredQos } from '../reader/rule.ts';
import type { Session } from '../session/session.ts';
import type { HeldCommand, QueueNotes } from '../state-records/held-record.ts';
import type { LogPosition } from '../state-records/log-positions.ts';
import { isSamePartition } from '../state-records/stamped-position.ts';
import type { Delivery } from '../subscriptions/deliveries.ts';
import type { Origin } from '../subscriptions/log-source.ts';
import type { FollowerHost } from './find-followers.ts';
import { Followers } from './followers.ts';
import { type OversizedDevices, SMALL_BYTES_MAX } from './oversized-devices.ts';
import { RepeatableCommands } from './repeatable-commands.ts';
import { RetainedCommands } from './retained-commands.ts';

const WRITE_INTERVAL_MS = 1000;

export interface SenderHost extends FollowerHost {
  readonly oversized: OversizedDevices;
}

/** How a command has waited. */
export interface Waiting extends Pick<HeldCommand, 'sends'> {
  /** It is older than the connection. */
  readonly wasOffline: boolean;
}

export class CommandSender {
  readonly followers: Followers;
  readonly repeatable: RepeatableCommands;
  readonly retained: RetainedCommands;
  readonly #session: Session;
  readonly #host: SenderHost;
  readonly #isOwn: (filter: string) => boolean;
  /** The log ends at which the device subscribed to each new filter, if commands waited then. */
  #claims: Map<string, readonly LogPosition[]> | undefined;
  /** The latest result of {@link precedesSubscription}: the offset at which the topic's subscriptions begin. */
  #latest: { readonly topicName: string; readonly source: Partition; readonly end: number } | undefined;
  #nextWriteAtMs = 0;
  #oversized: QueueNotes['oversized'];

  /** @param isOwn whether the device itself has subscribed to a filter of the session */
  constructor(session: Session, notes: QueueNotes, host: SenderHost, isOwn: (filter: string) => boolean) {
    this.#session = session;
    this.#host = host;
    this.#isOwn = isOwn;
    this.#oversized = notes.oversized;
    this.followers = new Followers(notes.owedTopics);
    this.repeatable = new RepeatableCommands(session);
    this.retained = new RetainedCommands(session, host);
  }

  /** @param added the device's new filters, if commands wait */
  onSubscribed(added: readonly string[]): void {
    this.#latest = undefined;
    this.retained.onSubscribed();
    if (added.length === 0) return;
    const ends = this.#endsOf(this.#session.lag?.scope?.partitions ?? []);
    this.#claims ??= new Map();
    for (const filter of added) this.#claims.set(filter, ends);
  }

  onUnsubscribed(filter: string): void {
    this.#latest = undefined;
    this.#claims?.delete(filter);
    this.retained.forgetOutdated();
  }

  /** Call when no command waits or is in flight. */
  onDrained(): void {
    this.#claims = this.#oversized = undefined;
    this.followers.clear();
  }

  /**
   * @param hasBacklog whether commands have yet to be sent
   * @param hasUnfinished whether any have yet to be sent or acknowledged
   */
  toStored(hasBacklog: boolean, hasUnfinished: boolean): QueueNotes {
    const owedTopics = hasBacklog ? this.followers.toStored() : [];
    return {
      ...(owedTopics.length > 0 && { owedTopics }),
      ...(hasUnfinished && this.#oversized && { oversized: this.#oversized }),
    };
  }

  /** Whether the command is older than all of the device's own subscriptions to its topic. */
  precedesSubscription({ message: { topicName }, source, offset }: DecodedRecord): boolean {
    if (this.#claims === undefined) return false;
    if (this.#latest?.topicName !== topicName || this.#latest.source !== source) {
      let end = Number.POSITIVE_INFINITY;
      for (const filter of this.#session.subscriptions.keys())
        if (this.#isOwn(filter) && matchesFilter(filter, topicName))
          end = Math.min(
            end,
            this.#claims.get(filter)?.find((each) => isSamePartition(each, source))?.offset ?? 0,
          );
      this.#latest = { topicName, source, end };
    }
    return offset < this.#latest.end;
  }

  /** Whether the record is older than a SUBSCRIBE that found waiting commands. */
  precedesClaim(source: Omit<LogPosition, 'offset'>, offset: number): boolean {
    for (const ends of this.#claims?.values() ?? [])
      if (ends.some((end) => offset < end.offset && isSamePartition(end, source))) return true;
    return false;
  }

  /** Whether the command is a retained one that was replaced or cleared, and that MQTT would not have queued. */
  isWithdrawn(record: DecodedRecord, delivery: Delivery<Session>, wasOffline: boolean): boolean | 'wait' {
    const { message } = record;
    if (!message.retain) return false;
    const isUnqueued = wasOffline && deliveredQos(this.#session, delivery, message) === 0;
    return (isUnqueued || this.precedesSubscription(record)) && this.retained.isWithdrawn(record);
  }

  /** Whether to send a QoS 0 command that arrived while the device was offline. Call after {@link isWithdrawn}. */
  sendsOffline(record: DecodedRecord, delivery: Delivery<Session>): boolean {
    if (!record.message.retain) return this.followers.isDue(record);
    // In a session that was resumed at QoS 1, the older command would also arrive without the hub's queue.
    if (!this.precedesSubscription(record)) return delivery.qos === 0 && this.followers.isDue(record);
    return this.retained.subscriptionFor(record, delivery.qos) !== undefined || this.followers.isDue(record);
  }

  /** Whether a crash could make the next connection send a live QoS 0 command again, after an older one. */
  isExposed(topic: string): boolean {
    return this.followers.owes(topic) || this.repeatable.includes(topic);
  }

  /** Whether a live QoS 0 command waits for a write that prevents that. A stream of mixed QoS cannot wait for each. */
  waitsForWrite(topic: string): boolean {
    if (!this.isExposed(topic)) return false;
    const nowMs = this.#host.hub.clock.monotonic();
    if (nowMs < this.#nextWriteAtMs) return false;
    this.#nextWriteAtMs = nowMs + WRITE_INTERVAL_MS;
    return true;
  }

  /** Whether the command has had its only attempt, because the hub has given up one that was no larger. */
  isOversized({ message, source, offset }: DecodedRecord, sends: number): boolean {
    const { bytes = Number.POSITIVE_INFINITY, ends = [] } = this.#oversized ?? {};
    if (sends === 0 || message.payloadEnd - message.payloadStart < bytes) return false;
    return ends.some((end) => isSamePartition(end, source) && offset < end.offset);
  }

  /** The device has left a command unacknowledged in all of its attempts. */
  noteGivenUp({ message }: DecodedRecord, commandFilters: readonly string[]): void {
    const bytes = message.payloadEnd - message.payloadStart;
    if (bytes <= SMALL_BYTES_MAX) return;
    this.#oversized = {
      bytes,
      ends: this.#endsOf(mappingOf(this.#host.hub).scopes.of(commandFilters).partitions),
    };
    this.#host.oversized.add(this.#session.clientId, bytes);
  }

  /** Returns false if the client is blocked, or `retained.pending` is set. */
  send(record: DecodedRecord, delivery: Delivery<Session>, origin: Origin, waiting: Waiting): boolean {
    const session = this.#session;
    const { message, nowMs } = record;
    const topic = message.topicName;
    const isEarly = this.precedesSubscription(record);
    if (isEarly && !this.retained.admits(record)) return false;
    const subscription = isEarly ? this.retained.subscriptionFor(record, delivery.qos) : undefined;
    const qos = deliveredQos(session, delivery, message);
    const { source, sourceOffset, logSource } = origin;
    const counted =
      qos === 0 ? origin : { source, sourceOffset, logSource, nowMs, commandSends: waiting.sends + 1 };
    const inFlightCount = session.inFlight.size;
    const wasStored = session.durable?.isStored === true;
    // RETAIN is always set on messages sent for a new subscription [MQTT-3.3.1-8].
    if (!record.send(session, subscription ? { ...delivery, retainAsPublished: true } : delivery, counted))
      return false;
    subscription?.noteSent(topic);
    if (message.qos === 0) this.followers.noteFollowed(record, waiting.wasOffline);
    else this.followers.noteSent(topic, isEarly || waiting.wasOffline);
    if (qos > 0 && session.inFlight.size === inFlightCount) return true;
    if (qos === 1) this.repeatable.add(topic, session.inFlight.lastPacketId, wasStored);
    else this.repeatable.overtake(topic);
    return true;
  }

  #endsOf(partitions: readonly Partition[]): LogPosition[] {
    const { mappings } = mappingOf(this.#host.hub);
    return partitions.map((log) => {
      return { topicId: log.topicId, partition: log.partition, offset: readableEndOf(log, mappings) };
    });
  }
}
