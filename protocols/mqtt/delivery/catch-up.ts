// Delivery to a lagging session. It reads the log one partition at a time, as fast as the client accepts messages, and
// rejoins live delivery at the dispatcher's position. While blocked it holds only offsets, so a stalled client uses no
// buffers and does not delay other clients.
import type { Hub, RecordRange, TailerHandle } from '../../port/index.ts';
import type { MqttCounters } from '../counters.ts';
import type { Mappings } from '../mapping/mappings.ts';
import type { Session } from '../session/session.ts';
import type { Delivery, Match } from '../subscriptions/deliveries.ts';
import { findDelivery, mergeSubscriptions } from '../subscriptions/deliveries.ts';
import type { Lag, LogSource } from '../subscriptions/log-source.ts';
import { hasStarted, matchesFilter } from '../subscriptions/session-subscription.ts';
import type { RecordReader } from './record-reader.ts';

/** Limits a session's backlog; see persistence/queue-limits.ts. */
export interface LagLimits {
  /** Whether the session's backlog should be checked again. */
  isDue(session: Session): boolean;
  /** Skips messages over the limit. Rejects if the log cannot be read. */
  apply(session: Session): Promise<void>;
}

interface CatchUpOptions {
  readonly hub: Hub;
  readonly reader: RecordReader;
  readonly counters: MqttCounters;
  readonly mappings: Mappings;
  readonly followBytesMax: number;
  readonly limits?: LagLimits;
}

export class CatchUp implements Lag {
  readonly #session: Session;
  readonly #options: CatchUpOptions;
  readonly #reader: RecordReader;
  readonly #limits: LagLimits | undefined;
  /** Next offset to send for each lagging partition. The first entry is being read. */
  readonly #offsets = new Map<LogSource, number>();
  /** End offsets of the records appended while the client was offline. */
  readonly #offlineEndOffsets = new Map<LogSource, number>();
  /** Partitions being replayed, which are exempt from the queue limits. */
  readonly #replayingSources = new Set<LogSource>();
  /** True while in-flight messages are being resent or the queue limits are being applied. */
  #isPaused = false;
  #tailer: TailerHandle | undefined;
  /** Consecutive partition read failures. */
  #consecutiveFailures = 0;
  #closed = false;

  constructor(session: Session, options: CatchUpOptions) {
    this.#session = session;
    this.#options = options;
    this.#reader = options.reader;
    this.#limits = options.limits;
  }

  isLagging(source: LogSource): boolean {
    return this.#offsets.size > 0 && this.#offsets.has(source);
  }

  offsetOf(source: LogSource): number | undefined {
    return this.#offsets.get(source);
  }

  /** Switches a partition to catch-up at `offset`, the first record that could not be sent. */
  begin(source: LogSource, offset: number): void {
    if (this.#closed) return;
    this.#offsets.set(source, offset);
  }

  rewind(source: LogSource, offset: number): void {
    if (this.#closed) return;
    // The tailer may be reading this partition at a later offset.
    this.#stopTailing();
    this.#offsets.set(source, offset);
    this.#offlineEndOffsets.delete(source);
    this.#replayingSources.add(source);
  }

  restoreCursor(source: LogSource, offset: number): void {
    this.#isPaused = true;
    this.#offsets.set(source, offset);
    if (offset < source.position) this.#offlineEndOffsets.set(source, source.position);
  }

  laggingPartitions(): [LogSource, number][] {
    return [...this.#offsets].filter(([source]) => !this.#replayingSources.has(source));
  }

  skipTo(source: LogSource, offset: number): boolean {
    // The partition may have gone live or been rewound since the limit was computed.
    if (this.#closed || this.#replayingSources.has(source) || offset <= (this.#offsets.get(source) ?? offset))
      return false;
    this.#offsets.set(source, offset);
    this.#session.noteSkipped(source);
    return true;
  }

  start(): void {
    this.#isPaused = false;
    this.resume();
  }

  resume(): void {
    if (this.#session.retained?.isSending) return;
    if (this.#tailer !== undefined || this.#closed || this.#isPaused || this.#offsets.size === 0) return;
    if (this.#limits?.isDue(this.#session)) void this.#applyLimits(this.#limits);
    else this.#tailNextPartition();
  }

  /** Pauses delivery while messages over the queue limits are skipped. Never rejects. */
  async #applyLimits(limits: LagLimits): Promise<void> {
    this.#isPaused = true;
    try {
      await limits.apply(this.#session);
    } catch (error) {
      this.#options.hub.log.error('mqtt-queue-not-read', { clientId: this.#session.clientId, error });
    }
    this.#isPaused = false;
    // A replay may have started a tailer during the await.
    if (this.#tailer === undefined && !this.#closed) this.#tailNextPartition();
  }

  close(): void {
    this.#closed = true;
    this.#stopTailing();
    this.#offsets.clear();
    this.#offlineEndOffsets.clear();
    this.#replayingSources.clear();
  }

  #tailNextPartition(): void {
    for (const [source, fromOffset] of this.#offsets) {
      if (source.closed || fromOffset >= source.position) {
        this.#goLive(source);
        continue;
      }
      this.#tailer = this.#options.hub.follow(source.partition, {
        fromOffset,
        maxBytes: this.#options.followBytesMax,
        visibility: this.#options.mappings.visibilityOf(source.partition.topic),
        onRange: (range) => {
          this.#send(source, range);
          this.#reader.close(range);
        },
        onSkip: (from, to) => this.#onRetentionSkip(source, from, to),
        onError: (errorCode) => this.#onReadError(source, errorCode),
      });
      return;
    }
  }

  #stopTailing(): void {
    this.#tailer?.close();
    this.#tailer = undefined;
  }

  /** Sends records up to the dispatcher's position, or until the client is blocked. */
  #send(source: LogSource, range: RecordRange): void {
    const fromOffset = this.#offsets.get(source);
    if (fromOffset === undefined) return;
    this.#consecutiveFailures = 0;
    const reader = this.#reader;
    const end = source.position;
    reader.open(range);
    while (reader.next(fromOffset) && reader.offset < end) {
      if (this.#sendRecord(source)) continue;
      // Backpressure: the session calls `resume` when it can send again.
      this.#offsets.set(source, reader.offset);
      this.#stopTailing();
      return;
    }
    this.#offsets.set(source, Math.min(range.nextOffset, end));
    if (range.nextOffset >= end) this.#goLive(source);
    else if (this.#offsets.size > 1) this.#rotate(source);
    else return;
    this.#stopTailing();
    this.#tailNextPartition();
  }

  /** Moves a partition to the back of the round-robin order. */
  #rotate(source: LogSource): void {
    const offset = this.#offsets.get(source) as number;
    this.#offsets.delete(source);
    this.#offsets.set(source, offset);
  }

  #goLive(source: LogSource): void {
    this.#offsets.delete(source);
    this.#offlineEndOffsets.delete(source);
    this.#replayingSources.delete(source);
    for (const subscription of this.#session.subscriptions.values()) {
      const start = subscription.starts.get(source);
      if (start !== undefined && start <= source.position) subscription.starts.delete(source);
    }
  }

  /** Returns false if the client is blocked. An error drops only this record. */
  #sendRecord(source: LogSource): boolean {
    const reader = this.#reader;
    try {
      const match = reader.match(source);
      const delivery = this.#resolveDelivery(match, source, reader.offset);
      if (!delivery || !this.#session.mayRead(match.topic, source.partition.topic) || !reader.read(match))
        return true;
      // QoS 0 messages are not queued for offline clients.
      if (
        Math.min(reader.message.qos, delivery.qos) === 0 &&
        this.#wasPublishedOffline(source, reader.offset)
      ) {
        this.#options.counters.droppedOffline++;
        return true;
      }
      // Other QoS 0 messages wait instead of being dropped, since they can be read from the log again.
      if (Math.min(reader.message.qos, delivery.qos) === 0 && !this.#session.hasCapacity) return false;
      return reader.deliver(this.#session, delivery);
    } catch (error) {
      this.#options.counters.droppedFault++;
      const { topic, partition } = source.partition;
      this.#options.hub.log.error('mqtt-delivery-failed', { topic, partition, offset: reader.offset, error });
      return true;
    }
  }

  #wasPublishedOffline(source: LogSource, offset: number): boolean {
    return this.#offlineEndOffsets.size > 0 && offset < (this.#offlineEndOffsets.get(source) ?? 0);
  }

  #resolveDelivery(match: Match<Session>, source: LogSource, offset: number): Delivery<Session> | undefined {
    const mergedDelivery = findDelivery(match, this.#session);
    if (!mergedDelivery) return undefined;
    return this.#predatesSubscription(source, offset)
      ? this.#deliveryAt(match, source, offset)
      : mergedDelivery;
  }

  /** Whether any subscription starts after this offset. */
  #predatesSubscription(source: LogSource, offset: number): boolean {
    for (const subscription of this.#session.subscriptions.values()) {
      if (!hasStarted(subscription, source, offset)) return true;
    }
    return false;
  }

  /** Slow path: considers only the subscriptions that had started at this offset. */
  #deliveryAt(match: Match<Session>, source: LogSource, offset: number): Delivery<Session> | undefined {
    const startedSubscriptions = [...this.#session.subscriptions.values()].filter(
      (subscription) =>
        hasStarted(subscription, source, offset) && matchesFilter(subscription.filter, match.topic),
    );
    return mergeSubscriptions(startedSubscriptions)[0];
  }

  #onRetentionSkip(source: LogSource, fromOffset: number, toOffset: number): void {
    this.#options.counters.droppedRetention += toOffset - fromOffset;
    this.#session.perClient.skippedOffsets += toOffset - fromOffset;
    this.#session.dropped += toOffset - fromOffset;
    const { clientId } = this.#session;
    const { topic, partition } = source.partition;
    this.#options.hub.log.warn('mqtt-client-overtaken', { clientId, topic, partition, fromOffset, toOffset });
    this.#offsets.set(source, Math.max(toOffset, this.#offsets.get(source) ?? 0));
    this.#session.noteSkipped(source);
    if (toOffset < source.position) return;
    // Caught up. No further range may arrive, so move on to the other partitions now.
    this.#goLive(source);
    this.#stopTailing();
    this.#tailNextPartition();
  }

  /** Moves on from an unreadable partition. If all are unreadable, the tailer retries after a delay. */
  #onReadError(source: LogSource, errorCode: string): void {
    if (errorCode === 'unknown-topic') this.#offsets.delete(source);
    else if (++this.#consecutiveFailures < this.#offsets.size) this.#rotate(source);
    else {
      this.#consecutiveFailures = 0;
      return;
    }
    this.#stopTailing();
    this.#tailNextPartition();
  }
}
