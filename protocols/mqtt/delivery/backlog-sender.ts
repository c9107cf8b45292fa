// Sends the records of one range to a lagging session; catch-up.ts chooses the ranges.

import type { Hub, RecordRange } from '../../port/index.ts';
import type { MqttCounters } from '../counters.ts';
import type { WorkTurns } from '../limits/work-turns.ts';
import type { PublishOrder } from '../order/publish-order.ts';
import { StampedItem } from '../order/stamp-heap.ts';
import type { Session, SessionSubscription } from '../session/session.ts';
import type { Delivery, Match } from '../subscriptions/deliveries.ts';
import { findDelivery, hasFewFilters, scanSteps, scanSubscriptions } from '../subscriptions/deliveries.ts';
import type { LogSource } from '../subscriptions/log-source.ts';
import { hasStarted } from '../subscriptions/session-subscription.ts';
import { LoadShedding } from './load-shedding.ts';
import type { RecordReader } from './record-reader.ts';

/** A session's position in a partition where it lags. */
export class LagCursor extends StampedItem {
  readonly source: LogSource;
  /** The next offset to send. */
  offset: number;
  /** When the session began to lag here, in epoch milliseconds. */
  readonly sinceMs: number;
  /** The end of the records appended while the client was offline. */
  offlineEnd = 0;
  /** A replay is exempt from the queue and lag limits. */
  isReplay = false;
  /** No record from `horizonOffset` on has a stamp below `horizonStamp`. */
  horizonOffset = 0;
  horizonStamp = 0;

  constructor(source: LogSource, offset: number, sinceMs: number) {
    super();
    this.source = source;
    this.offset = offset;
    this.sinceMs = sinceMs;
  }
}

export interface OpenRange {
  readonly range: RecordRange;
  readonly reader: RecordReader;
}

export interface BacklogSenderOptions {
  readonly hub: Hub;
  readonly counters: MqttCounters;
  readonly order: PublishOrder;
  readonly tree: { readonly version: number };
  readonly turns: WorkTurns;
  /** 0 = no limit. */
  qos0LagMaxMs(): number;
}

/**
 * `preceded`: another partition may have an earlier message. `blocked`: the client cannot take more. `costly`: matching
 * the next record must wait for the user's turn.
 */
type SendResult = 'done' | 'preceded' | 'blocked' | 'costly';

/** Matching steps are taken from a turn in portions of at least this size. */
const STEPS_MIN = 5000;
/**
 * Any change of subscriptions outdates the cached matches, and a new match visits every subscriber of its topic. So for
 * this many records after a change, a session tests its own filters. Otherwise a returning fleet would be quadratic.
 */
const OWN_MATCHES = 256;

/** After this many consecutive records for others, and again each time that the count doubles, the index is asked. */
const MISSES_MIN = 4;

interface Seeker {
  /** Advances the cursor past the records that the backlog index rules out. */
  skipUnrelated(cursor: LagCursor): void;
}

export class BacklogSender {
  /** Set while retained messages wait for the offline queue. */
  isQueueFirst = false;
  readonly #session: Session;
  readonly #options: BacklogSenderOptions;
  readonly #seeker: Seeker;
  /** Set from the first late QoS 0 message until the partition of the latest one is on time again. */
  #shedding: LoadShedding | undefined;
  #lateCursor: LagCursor | undefined;
  /** Matching steps that have been taken from a turn and not used yet. */
  #creditSteps = 0;
  #wantedSteps = 0;
  /** The highest offset at which a subscription starts in the partition being sent; −1 until it is needed. */
  #lastStart = -1;
  #treeVersion = -1;
  #ownMatchesLeft = 0;

  constructor(session: Session, options: BacklogSenderOptions, seeker: Seeker) {
    this.#seeker = seeker;
    this.#session = session;
    this.#options = options;
  }

  /** Whether {@link send} returned `costly`, and {@link waitForTurn} has not been called since. */
  get needsTurn(): boolean {
    return this.#wantedSteps > 0;
  }

  async waitForTurn(): Promise<void> {
    await this.#options.turns.take(this.#session.owner, this.#wantedSteps);
    this.#creditSteps = this.#wantedSteps;
    this.#wantedSteps = 0;
  }

  /** Sends the messages below the dispatcher's position with stamps up to `stampMax`, and advances the cursor. */
  send(cursor: LagCursor, { range, reader }: OpenRange, stampMax: number): SendResult {
    const end = cursor.source.position;
    this.#lastStart = -1;
    const { version } = this.#options.tree;
    if (version !== this.#treeVersion) this.#ownMatchesLeft = hasFewFilters(this.#session) ? OWN_MATCHES : 0;
    this.#treeVersion = version;
    // A look-up costs a step for each subscription.
    const missesMin = MISSES_MIN + this.#session.subscriptions.size;
    let misses = 0;
    let seekAtMisses = missesMin;
    try {
      while (cursor.offset < range.nextOffset && reader.next(cursor.offset) && reader.offset < end) {
        const result = this.#sendRecord(cursor, reader, stampMax);
        if (result === 'done') {
          misses = 0;
          seekAtMisses = missesMin;
        } else if (result !== 'unrelated') {
          cursor.offset = reader.offset;
          reader.unread();
          return result;
        } else if (++misses === seekAtMisses) {
          // One batch can hold the commands of a whole fleet.
          seekAtMisses *= 2;
          cursor.offset = reader.offset + 1;
          this.#seeker.skipUnrelated(cursor);
        }
      }
    } catch (error) {
      // Skip the range: decoding it again would fail the same way.
      this.#noteFault(cursor.source, cursor.offset, error);
    }
    cursor.offset = Math.min(Math.max(range.nextOffset, cursor.offset), end);
    return 'done';
  }

  /** Called when a cursor is within the lag limit or has caught up. */
  noteOnTime(cursor: LagCursor): void {
    if (cursor !== this.#lateCursor) return;
    this.#lateCursor = undefined;
    this.#shedding = undefined;
  }

  /** An error drops only this record. */
  #sendRecord(cursor: LagCursor, reader: RecordReader, stampMax: number): SendResult | 'unrelated' {
    const { source } = cursor;
    const { order } = this.#options;
    try {
      const isOwnMatch = this.#ownMatchesLeft > 0;
      if (isOwnMatch) this.#ownMatchesLeft--;
      const match = isOwnMatch ? reader.matchName(source) : reader.match(source);
      if (!match.delivers) return 'unrelated';
      const delivery = isOwnMatch
        ? this.#scan(match.topic, source, reader.offset)
        : this.#resolveDelivery(match, source, reader.offset);
      if (delivery === 'costly') return delivery;
      if (!delivery) return 'unrelated';
      const stamp = reader.stamp;
      if (stamp > 0) {
        cursor.stamp = stamp;
        if (stamp > stampMax || order.hasPendingBefore(stamp)) return 'preceded';
      }
      return this.#deliver(cursor, reader, match, delivery) ? 'done' : 'blocked';
    } catch (error) {
      this.#noteFault(source, reader.offset, error);
      return 'done';
    }
  }

  /** Returns false if the client is blocked. */
  #deliver(
    cursor: LagCursor,
    reader: RecordReader,
    match: Match<Session>,
    delivery: Delivery<Session>,
  ): boolean {
    const session = this.#session;
    if (!session.mayRead(match.topic, cursor.source.partition.topic)) return !session.holdsDenied();
    if (!reader.read(match)) return true;
    if (session.qosOf(reader.message, delivery) === 0) {
      // QoS 0 messages are not queued for offline clients.
      if (reader.offset < cursor.offlineEnd) {
        this.#options.counters.droppedOffline++;
        session.forwarder?.onDropped('offline', 1);
        return true;
      }
      if (!session.hasCapacity) return false;
      if (this.#sheds(cursor, reader, match.topic)) {
        return session.drop('slow', reader.message, reader);
      }
    }
    return reader.deliver(session, delivery, this.isQueueFirst && reader.offset < cursor.offlineEnd);
  }

  #sheds(cursor: LagCursor, reader: RecordReader, topic: string): boolean {
    const lagMaxMs = this.#options.qos0LagMaxMs();
    // A Kafka producer can set any timestamp, so a message counts as no older than the lag itself.
    const lagMs = reader.nowMs - Math.max(reader.message.receivedAtMs, cursor.sinceMs);
    const isClockJump = () =>
      Math.min(reader.ageMs(reader.message.receivedAtMs), reader.ageMs(cursor.sinceMs)) <= lagMaxMs;
    if (lagMaxMs === 0 || lagMs <= lagMaxMs || cursor.isReplay || isClockJump()) {
      this.noteOnTime(cursor);
      return false;
    }
    this.#lateCursor = cursor;
    this.#shedding ??= new LoadShedding();
    return this.#shedding.drops(topic, reader.message.payloadEnd - reader.message.payloadStart);
  }

  #noteFault({ partition: { topic, partition } }: LogSource, offset: number, error: unknown): void {
    this.#options.counters.droppedFault++;
    this.#options.hub.log.error('mqtt-delivery-failed', { topic, partition, offset, error });
  }

  #resolveDelivery(
    match: Match<Session>,
    source: LogSource,
    offset: number,
  ): Delivery<Session> | 'costly' | undefined {
    const session = this.#session;
    if (match.deferred?.has(session) !== true) {
      const delivery = findDelivery(match, session);
      if (!delivery || !this.#predatesSubscription(source, offset)) return delivery;
    }
    if (!this.#tryPay(scanSteps(session, match.topic))) return 'costly';
    return this.#scan(match.topic, source, offset);
  }

  #scan(topic: string, source: LogSource, offset: number): Delivery<Session> | undefined {
    return scanSubscriptions<Session, SessionSubscription>(this.#session, topic, (subscription) =>
      hasStarted(subscription, source, offset),
    );
  }

  /** Whether any subscription starts after this offset. */
  #predatesSubscription(source: LogSource, offset: number): boolean {
    if (this.#lastStart < 0) {
      this.#lastStart = 0;
      for (const { starts } of this.#session.subscriptions.values())
        this.#lastStart = Math.max(this.#lastStart, starts.get(source) ?? 0);
    }
    return offset < this.#lastStart;
  }

  #tryPay(steps: number): boolean {
    if (this.#creditSteps < steps) {
      const portion = Math.max(steps, STEPS_MIN);
      if (!this.#options.turns.tryTake(portion)) {
        this.#wantedSteps = portion;
        return false;
      }
      this.#creditSteps = portion;
    }
    this.#creditSteps -= steps;
    return true;
  }
}
