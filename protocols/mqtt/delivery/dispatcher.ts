// Reads each new record of one partition once and sends it to every matching live session. It never waits for a client:
// a session that cannot keep up switches to catch-up.ts.
import { nextTurn } from '../../../storage/base/event-loop.ts';
import type { Hub, Partition, RecordRange, TailerHandle } from '../../port/index.ts';
import type { MqttCounters } from '../counters.ts';
import type { Mappings } from '../mapping/mappings.ts';
import type { KafkaTopicName } from '../mapping/reverse-mapping.ts';
import type { Session, SessionSubscription } from '../session/session.ts';
import type { Delivery, Match } from '../subscriptions/deliveries.ts';
import { mergeSubscriptions } from '../subscriptions/deliveries.ts';
import type { LogSource } from '../subscriptions/log-source.ts';
import { hasStarted, matchesFilter } from '../subscriptions/session-subscription.ts';
import type { SubscriptionTree } from '../subscriptions/subscription-tree.ts';
import type { RecordReader } from './record-reader.ts';

/** Deliveries plus matching steps after which the dispatcher yields to the event loop. */
const STEPS_PER_YIELD = 10_000;

export interface DispatcherOptions {
  readonly hub: Hub;
  readonly tree: SubscriptionTree<SessionSubscription>;
  readonly reader: RecordReader;
  readonly counters: MqttCounters;
  readonly mappings: Mappings;
  readonly followBytesMax: number;
  /** Called when all ended subscriptions have received their remaining records. */
  onSettled(): void;
}

export class Dispatcher implements LogSource {
  readonly partition: Partition;
  readonly name: KafkaTopicName;
  readonly #hub: Hub;
  readonly #tree: SubscriptionTree<SessionSubscription>;
  readonly #reader: RecordReader;
  readonly #counters: MqttCounters;
  readonly #onSettled: () => void;
  readonly #options: DispatcherOptions;
  #visibility: 'lastStable' | 'highWatermark';
  #tailer: TailerHandle;
  /** Identifies the current tailer, so that ranges from a previous one are ignored. */
  #tailerToken = {};
  #position: number;
  /** The highest offset at which a subscription starts or ends. Below it, `#deliveriesAt` finds the recipients. */
  #lastBoundaryOffset = 0;
  /**
   * The subscriptions' `starts` maps to remove this partition from once `#lastBoundaryOffset` is reached. The map is
   * the key because it stays the same when its subscription is replaced.
   */
  readonly #pendingStarts = new Map<SessionSubscription['starts'], Session>();
  #endedSubscriptions: { readonly subscription: SessionSubscription; readonly end: number }[] = [];
  #closed = false;
  /** A payload in the current range was sent by reference, so the range's buffer cannot be reused. */
  #isRangeReferenced = false;

  constructor(partition: Partition, fromOffset: number, options: DispatcherOptions) {
    this.partition = partition;
    this.name = options.mappings.createTopicName(partition.topic);
    this.#hub = options.hub;
    this.#tree = options.tree;
    this.#reader = options.reader;
    this.#counters = options.counters;
    this.#onSettled = options.onSettled;
    this.#position = fromOffset;
    this.#options = options;
    this.#visibility = options.mappings.visibilityOf(partition.topic);
    this.#tailer = this.#startTailer();
  }

  /** Restarts the tailer at its current position if the new mapping rules change the isolation level. */
  rulesReplaced(): void {
    const visibility = this.#options.mappings.visibilityOf(this.partition.topic);
    if (this.#closed || visibility === this.#visibility) return;
    this.#visibility = visibility;
    this.#tailer.close();
    this.#tailer = this.#startTailer();
  }

  #startTailer(): TailerHandle {
    const token = {};
    this.#tailerToken = token;
    return this.#hub.follow(this.partition, {
      fromOffset: this.#position,
      maxBytes: this.#options.followBytesMax,
      visibility: this.#visibility,
      onRange: (range) => this.#dispatch(range, token),
      onSkip: (from, to) => this.#onRetentionSkip(from, to),
      onError: (refusal, message) => this.#logReadError(refusal, message),
    });
  }

  get position(): number {
    return this.#position;
  }

  get closed(): boolean {
    return this.#closed;
  }

  close(): void {
    this.#closed = true;
    this.#tailer.close();
    // Subscriptions outlive a deleted topic, so remove their references to this dispatcher.
    for (const starts of this.#pendingStarts.keys()) starts.delete(this);
    this.#pendingStarts.clear();
  }

  /** The end offset visible at this isolation level. Records of an open transaction count as new when it commits. */
  get readableEnd(): number {
    return this.#visibility === 'lastStable' ? this.partition.lastStableOffset : this.partition.highWatermark;
  }

  /**
   * Starts one client's new subscriptions at `readableEnd`, excluding older records not yet dispatched. Must be called
   * synchronously with their creation. A replaced subscription keeps its position [MQTT-3.8.4-3].
   */
  startSubscriptions(subscriptions: readonly SessionSubscription[]): void {
    const start = this.readableEnd;
    for (const { subscriber, starts } of subscriptions) {
      const startsAhead = start > this.#position;
      // A lagging session clears its own start offsets.
      if (!startsAhead && subscriber.lag?.isLagging(this) !== true) return;
      starts.set(this, start);
      if (!startsAhead) continue;
      this.#pendingStarts.set(starts, subscriber);
      this.#lastBoundaryOffset = Math.max(this.#lastBoundaryOffset, start);
    }
  }

  /**
   * Ends subscriptions at the log end offset. They still receive earlier records, so a PUBLISH followed by an
   * UNSUBSCRIBE takes effect in that order.
   */
  end(subscriptions: readonly SessionSubscription[]): void {
    const end = this.partition.logEndOffset;
    if (end <= this.#position) return;
    for (const subscription of subscriptions) {
      this.#pendingStarts.delete(subscription.starts);
      // Nothing has been published since the subscription started.
      if ((subscription.starts.get(this) ?? 0) >= end) continue;
      this.#endedSubscriptions.push({ subscription, end });
      this.#lastBoundaryOffset = Math.max(this.#lastBoundaryOffset, end);
    }
  }

  /** Drops references to a closed session, which would otherwise leak while the log is unreadable. */
  removeSession(session: Session): void {
    for (const [starts, subscriber] of this.#pendingStarts)
      if (subscriber === session) this.#pendingStarts.delete(starts);
    if (this.#endedSubscriptions.length === 0) return;
    this.#endedSubscriptions = this.#endedSubscriptions.filter(
      ({ subscription }) => subscription.subscriber !== session,
    );
  }

  /** Whether an ended subscription still has records to receive. */
  get hasDrainingSubscriptions(): boolean {
    return this.#endedSubscriptions.length > 0;
  }

  /** Dispatches a range. Returns a promise if it had to yield to the event loop before finishing. */
  #dispatch(range: RecordRange, token: object): undefined | Promise<void> {
    if (this.#closed || token !== this.#tailerToken) return undefined;
    const reader = this.#reader;
    reader.open(range);
    const tree = this.#tree;
    const initialSteps = tree.steps;
    let deliveryCount = 0;
    try {
      while (reader.next(this.#position)) {
        deliveryCount += this.#sendRecord();
        this.#position = reader.offset + 1;
        if (deliveryCount + tree.steps - initialSteps < STEPS_PER_YIELD) continue;
        this.#isRangeReferenced ||= reader.message.isReferenced;
        return nextTurn().then(() => this.#dispatch(range, token));
      }
    } catch (error) {
      // Skip the range: decoding it again would fail the same way.
      this.#position = range.nextOffset;
      throw error;
    }
    this.#position = range.nextOffset;
    if (!this.#isRangeReferenced) reader.close(range);
    this.#isRangeReferenced = false;
    if (this.#lastBoundaryOffset > 0 && this.#position >= this.#lastBoundaryOffset) this.#clearBoundaries();
    return undefined;
  }

  /** Returns the number of recipients. An error drops only this record. */
  #sendRecord(): number {
    try {
      return this.#send();
    } catch (error) {
      this.#counters.droppedFault++;
      this.#hub.log.error('mqtt-delivery-failed', {
        ...this.#logFields(),
        offset: this.#reader.offset,
        error,
      });
      return 1;
    }
  }

  /** Clears subscription start and end offsets once the dispatcher has passed them all. */
  #clearBoundaries(): void {
    for (const [starts, subscriber] of this.#pendingStarts) {
      // A lagging session still needs its start offset and clears it later.
      if (!subscriber.lag?.isLagging(this)) starts.delete(this);
    }
    this.#pendingStarts.clear();
    this.#lastBoundaryOffset = 0;
    if (this.#endedSubscriptions.length === 0) return;
    this.#endedSubscriptions = [];
    this.#onSettled();
  }

  #send(): number {
    const reader = this.#reader;
    const match = reader.match(this);
    const offset = reader.offset;
    const deliveries =
      offset < this.#lastBoundaryOffset ? this.#deliveriesAt(match, offset) : match.deliveries;
    if (deliveries.length === 0 || !reader.read(match)) return 0;
    reader.message.isShared = deliveries.length > 1;
    for (let index = 0; index < deliveries.length; index++)
      this.#sendTo(deliveries[index]!, match.topic, offset);
    return deliveries.length;
  }

  #sendTo(delivery: Delivery<Session>, topic: string, offset: number): void {
    const session = delivery.subscriber;
    if (session.lag?.isLagging(this) || !session.mayRead(topic, this.partition.topic)) return;
    if (!this.#reader.deliver(session, delivery)) session.lag?.begin(this, offset);
  }

  /** Slow path for records that precede a subscription's start or end offset. */
  #deliveriesAt({ topic, delivers }: Match<Session>, offset: number): readonly Delivery<Session>[] {
    if (!delivers) return [];
    const startedSubscriptions = this.#tree
      .match(topic)
      .filter((subscription) => hasStarted(subscription, this, offset));
    const endedSubscriptions = this.#endedSubscriptions
      .filter(
        ({ subscription, end }) =>
          offset < end && hasStarted(subscription, this, offset) && matchesFilter(subscription.filter, topic),
      )
      .map(({ subscription }) => subscription);
    return mergeSubscriptions([...startedSubscriptions, ...endedSubscriptions]);
  }

  #onRetentionSkip(fromOffset: number, toOffset: number): void {
    this.#counters.droppedRetention += toOffset - fromOffset;
    this.#position = toOffset;
    this.#hub.log.warn('mqtt-dispatcher-overtaken', { ...this.#logFields(), fromOffset, toOffset });
  }

  #logReadError(refusal: string, message: string): void {
    this.#hub.log.warn('mqtt-dispatcher-cannot-read', { ...this.#logFields(), refusal, message });
  }

  #logFields(): object {
    return { topic: this.partition.topic, partition: this.partition.partition };
  }
}
