// Reads each new record of one partition once and sends it to every matching live session. It never waits for a client:
// a session that cannot keep up switches to catch-up.ts. It waits only for earlier records that its whole audience waits for.

import { assert } from '../../../../storage/base/assert.ts';
import { yieldIfDue } from '../../../../storage/base/scheduler.ts';
import type { Mappings } from '../../../mapping/mappings.ts';
import type { KafkaTopicName } from '../../../mapping/reverse-mapping.ts';
import { matchesFilter } from '../../../mapping/topic-filter.ts';
import type { Hub, Partition, RecordCursor, RecordRange, TailerHandle } from '../../../port/index.ts';
import type { MqttCounters } from '../../counters.ts';
import type { Session, SessionSubscription } from '../../sessions/live/session.ts';
import type { Delivery, Match } from '../../sessions/subscriptions/deliveries.ts';
import { mergeSubscriptions } from '../../sessions/subscriptions/deliveries.ts';
import { ANY_LEVEL, commonFirstLevel, type LogSource } from '../../sessions/subscriptions/log-source.ts';
import { hasStarted } from '../../sessions/subscriptions/session-subscription.ts';
import type { SubscriptionTree } from '../../sessions/subscriptions/subscription-tree.ts';
import type { ReaderPool } from '../backlog/reader-pool.ts';
import type { DeliveryReader } from '../backlog/record-reader.ts';
import { verdictOf } from '../backlog/rule.ts';
import type { SharedBlocks } from '../backlog/shared-blocks.ts';
import type { OrderedPartition, OrderedTopic } from '../order/ordered-partition.ts';
import type { PublishOrder } from '../order/publish-order.ts';
import type { OrderScope, OrderWait } from '../order/wait-queue.ts';
import type { Audiences } from './audiences.ts';
import { Bursts, GROUP_SIZE_MIN } from './bursts.ts';
import { findEarlierBatches, followsStart, type LeaderlessStart } from './leaderless-start.ts';
import { reportOvertaken } from './overtaken.ts';

/** Records, deliveries and matching steps between two questions to the scheduler. Less work than this runs at once. */
const STEPS_PER_CHECK = 256;
/** The time of a leaderless start that ignores timestamps. */
const EPOCH_ONLY_MS = Number.POSITIVE_INFINITY;

export interface DispatcherOptions {
  readonly hub: Hub;
  readonly tree: SubscriptionTree<SessionSubscription>;
  readonly readers: ReaderPool;
  readonly sharedBlocks: SharedBlocks;
  readonly burstPasses: { readonly hasWaiters: boolean };
  readonly order: PublishOrder;
  readonly audiences: Audiences;
  readonly counters: MqttCounters;
  readonly mappings: Mappings;
  readonly followBytesMax: number;
  /** The dispatchers that may refer to a subscription, because it starts or ends ahead of them. */
  readonly withBoundaries: Set<Dispatcher>;
  /** Includes every dispatcher that is not {@link Dispatcher.isAtEnd}. */
  readonly behind: Set<Dispatcher>;
  /** The dispatchers that wait for other topics. */
  readonly waiting: Set<Dispatcher>;
  /** Called when the position has changed, before the event loop continues. */
  onMoved(dispatcher: Dispatcher): void;
  /** Called when all ended subscriptions have received their remaining records. */
  onSettled(): void;
}

interface EndedSubscription {
  readonly subscription: SessionSubscription;
  readonly end: number;
}

/** The recipients of a match, up to the next start or end of one of its subscriptions. */
interface BoundedMatch {
  readonly match: Match<Session>;
  readonly deliveries: readonly Delivery<Session>[];
  readonly endOffset: number;
}

export class Dispatcher implements LogSource {
  readonly partition: Partition;
  readonly name: KafkaTopicName;
  firstLevel: string | undefined;
  /** `firstLevel` describes the records from this offset on. */
  firstLevelFrom: number;
  #lastTopic: string | undefined;
  readonly #kafkaTopic: string;
  readonly #hub: Hub;
  readonly #tree: SubscriptionTree<SessionSubscription>;
  readonly #order: PublishOrder;
  readonly #ordered: OrderedPartition;
  readonly #topic: OrderedTopic;
  readonly #counters: MqttCounters;
  readonly #onSettled: () => void;
  readonly #options: DispatcherOptions;
  readonly #stopListening: () => void;
  #visibility: 'lastStable' | 'highWatermark';
  #tailer: TailerHandle;
  /** Identifies the current tailer, so that ranges from a previous one are ignored. */
  #tailerToken = {};
  #position: number;
  /** The highest offset at which a subscription starts or ends. Below it, `#boundedMatchAt` finds the recipients. */
  #lastBoundaryOffset = 0;
  /**
   * The subscriptions' `starts` maps to remove this partition from once `#lastBoundaryOffset` is reached. The map is
   * the key because it stays the same when its subscription is replaced.
   */
  readonly #pendingStarts = new Map<SessionSubscription['starts'], Session>();
  #endedSubscriptions: EndedSubscription[] = [];
  /** Subscriptions made while the partition had no leader and no known end. Any known end is a better start. */
  readonly #leaderlessStarts = new Map<
    SessionSubscription['starts'],
    LeaderlessStart & { subscriber: Session }
  >();
  #closed = false;
  #wait: OrderWait | undefined;
  /** Exists from the first sign of a burst until the dispatcher has caught up. */
  #bursts: Bursts | undefined;
  /** Work done since the dispatcher last asked the scheduler, or had caught up. */
  #steps = 0;
  // The rest is valid for one synchronous run.
  #boundedMatch: BoundedMatch | undefined;
  #runEnd = 0;
  /** No subscription reaches the MQTT topics that begin with the Kafka topic's name. */
  #isNameUnwatched = false;
  /** The stamp of the last record that had a recipient. */
  #stamp = 0;
  /** The audience's common scope, and the last wider one, if they have nothing pending before `#stamp`. */
  #clearScope: OrderScope | undefined;
  #clearWiderScope: OrderScope | undefined;

  constructor(partition: Partition, fromOffset: number, options: DispatcherOptions) {
    this.partition = partition;
    this.name = options.mappings.createTopicName(partition.topic, partition);
    this.#kafkaTopic = partition.topic;
    this.#hub = options.hub;
    this.#tree = options.tree;
    this.#order = options.order;
    this.#counters = options.counters;
    this.#onSettled = options.onSettled;
    this.#position = this.firstLevelFrom = fromOffset;
    this.#options = options;
    this.#visibility = options.mappings.visibilityOf(partition.topic);
    this.#ordered = options.order.attach(partition, this);
    this.#topic = options.order.topicOf(this.#ordered);
    this.#stopListening = partition.onAdvance(() => {
      options.behind.add(this);
      options.order.update(this.#ordered);
    });
    this.#tailer = this.#startTailer();
  }

  /** Restarts the tailer at its current position if the new mapping rules change the isolation level. */
  rulesReplaced(): void {
    this.firstLevelFrom = this.#position;
    this.#options.sharedBlocks.clear();
    const visibility = this.#options.mappings.visibilityOf(this.partition.topic);
    if (this.#closed || visibility === this.#visibility) return;
    this.#visibility = visibility;
    this.#restartTailer();
  }

  /** Abandons the range in progress. */
  #restartTailer(): void {
    this.endWait();
    this.#order.restart(this.#ordered);
    this.#tailer.close();
    this.#tailer = this.#startTailer();
  }

  #startTailer(): TailerHandle {
    this.#options.behind.add(this);
    const token = {};
    this.#tailerToken = token;
    return this.#hub.follow(this.partition, {
      fromOffset: this.#position,
      maxBytes: this.#options.followBytesMax,
      visibility: this.#visibility,
      onRange: (range) => this.#dispatch(range, this.#options.readers.open(range), token),
      onSkip: (from, to) => this.#onRetentionSkip(from, to),
      onRewind: (offset) => this.#onRewind(offset),
      onError: (refusal, message) => this.#onReadError(refusal, message),
    });
  }

  get position(): number {
    return this.#position;
  }

  get closed(): boolean {
    return this.#closed;
  }

  get isWaiting(): boolean {
    return this.#wait !== undefined;
  }

  /** Makes a waiting dispatcher examine its record again. */
  endWait(): void {
    if (this.#wait === undefined) return;
    this.#order.cancel(this.#wait);
    this.#wait = undefined;
    this.#options.waiting.delete(this);
  }

  close(): void {
    this.#closed = true;
    this.endWait();
    this.#options.withBoundaries.delete(this);
    this.#options.behind.delete(this);
    this.#stopListening();
    this.#order.detach(this.#ordered);
    this.#tailer.close();
    // Subscriptions outlive a deleted topic, so remove their references to this dispatcher.
    for (const starts of this.#pendingStarts.keys()) starts.delete(this);
    this.#pendingStarts.clear();
  }

  /** The end offset visible at this isolation level. Records of an open transaction count as new when it commits. */
  get readableEnd(): number {
    return this.#visibility === 'lastStable' ? this.partition.lastStableOffset : this.partition.highWatermark;
  }

  /** Whether a live session's new subscription needs no start offset here. */
  get isAtEnd(): boolean {
    return this.partition.hasKnownEnd && this.readableEnd <= this.#position;
  }

  /**
   * Starts one client's new subscriptions at `readableEnd`, excluding older records not yet dispatched. Must be called
   * synchronously with their creation. A replaced subscription keeps its position [MQTT-3.8.4-3].
   */
  startSubscriptions(subscriptions: readonly SessionSubscription[]): void {
    const { cluster } = this.#hub;
    const { topic, partition, leaderEpoch, hasKnownEnd } = this.partition;
    if (!hasKnownEnd && cluster.leaderOf(topic, partition) < 0) {
      // A single node has no evicted leader that could still append, so the epoch alone decides.
      const atMs = cluster.multiNode === undefined ? EPOCH_ONLY_MS : this.#hub.clock.now();
      for (const { starts, subscriber } of subscriptions)
        this.#leaderlessStarts.set(starts, { subscriber, leaderEpoch, atMs });
      this.#options.withBoundaries.add(this);
    }
    const start = this.readableEnd;
    for (const subscription of subscriptions) {
      if (start <= this.#position && subscription.subscriber.lag?.isLagging(this) !== true) return;
      this.startAt(subscription, start);
    }
  }

  /** Excludes the records up to a leader epoch from a restored subscription, while the partition's end is unknown. */
  startAfterEpoch({ subscriber, starts }: SessionSubscription, leaderEpoch: number): void {
    this.#leaderlessStarts.set(starts, { subscriber, leaderEpoch, atMs: EPOCH_ONLY_MS });
    this.#options.withBoundaries.add(this);
  }

  get hasLeaderlessStarts(): boolean {
    return this.#leaderlessStarts.size > 0;
  }

  /** Whether the cursor's batch will be excluded from a subscription whose start offset is not known yet. */
  precedesLeaderlessStart({ starts }: SessionSubscription, batch: RecordCursor): boolean {
    const start = this.#leaderlessStarts.get(starts);
    return start !== undefined && !followsStart(batch, start, this.#hub.clock.now());
  }

  /** The leader epoch after which a subscription starts, until the offset is known. */
  startEpochOf({ starts }: SessionSubscription): number | undefined {
    const start = this.#leaderlessStarts.get(starts);
    return start?.atMs === EPOCH_ONLY_MS ? start.leaderEpoch : undefined;
  }

  /** Excludes the records below `start` from a subscription. */
  startAt({ subscriber, starts }: Pick<SessionSubscription, 'subscriber' | 'starts'>, start: number): void {
    starts.set(this, start);
    // A lagging session clears its own start offsets.
    if (start <= this.#position) return;
    this.#options.withBoundaries.add(this);
    this.#pendingStarts.set(starts, subscriber);
    this.#lastBoundaryOffset = Math.max(this.#lastBoundaryOffset, start);
  }

  /**
   * Ends subscriptions, by default at the log end. They still receive earlier records, so a PUBLISH followed by an
   * UNSUBSCRIBE takes effect in that order.
   * @param drains false ends them at once
   */
  end(
    subscriptions: readonly SessionSubscription[],
    drains: boolean,
    end = this.partition.logEndOffset,
  ): void {
    for (const { starts } of subscriptions) this.#leaderlessStarts.delete(starts);
    if (end <= this.#position) return;
    for (const subscription of subscriptions) {
      this.#pendingStarts.delete(subscription.starts);
      if (!drains) continue;
      // Nothing has been published since the subscription started.
      if ((subscription.starts.get(this) ?? 0) >= end) continue;
      this.#options.withBoundaries.add(this);
      this.#endedSubscriptions.push({ subscription, end });
      this.#lastBoundaryOffset = Math.max(this.#lastBoundaryOffset, end);
    }
  }

  /** Drops references to a closed session, which would otherwise leak while the log is unreadable. */
  removeSession(session: Session): void {
    for (const [starts, { subscriber }] of this.#leaderlessStarts)
      if (subscriber === session) this.#leaderlessStarts.delete(starts);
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

  /** Dispatches a range. Returns a promise if it had to wait before finishing. */
  #dispatch(range: RecordRange, reader: DeliveryReader, token: object): undefined | Promise<void> {
    if (this.#leaderlessStarts.size > 0) this.#excludeEarlierBatches(range);
    const wait = this.#sendRange(range, reader, token);
    return wait && this.#finishRange(wait, range, reader, token);
  }

  #excludeEarlierBatches(range: RecordRange): void {
    const cursor = this.#hub.cursor();
    for (const [starts, start] of this.#leaderlessStarts) {
      const { endOffset, isFinal } = findEarlierBatches(cursor, range, start, this.#hub.clock.now());
      // A restored subscription may already start later, at its session's cursor.
      if (endOffset !== undefined && endOffset > (starts.get(this) ?? 0))
        this.startAt({ subscriber: start.subscriber, starts }, endOffset);
      if (isFinal) this.#leaderlessStarts.delete(starts);
    }
  }

  async #finishRange(
    firstWait: Promise<void>,
    range: RecordRange,
    reader: DeliveryReader,
    token: object,
  ): Promise<void> {
    for (let wait: Promise<void> | undefined = firstWait; wait; wait = this.#sendRange(range, reader, token))
      await wait;
  }

  /** Continues with a range. If it returns a promise, call it again when that resolves. */
  #sendRange(range: RecordRange, reader: DeliveryReader, token: object): undefined | Promise<void> {
    if (this.#closed || token !== this.#tailerToken) return undefined;
    // A delivery can close a session, which then stores its cursors in the middle of the range.
    this.#options.onMoved(this);
    this.endWait();
    this.#stamp = 0;
    this.#runEnd = this.readableEnd;
    this.#isNameUnwatched = !this.hasDrainingSubscriptions && !this.#tree.mayMatchUnder(this.#kafkaTopic);
    let passedStamp = 0;
    try {
      while (!this.#closed && reader.next(this.#position)) {
        // Without this bound, later records that have no subscriber would delay the other partitions.
        passedStamp ||= reader.stamp;
        const wait =
          (this.#steps++ < STEPS_PER_CHECK ? undefined : this.#yieldIfDue()) ?? this.#sendRecord(reader);
        if (wait !== undefined) {
          this.#endRun();
          this.#order.update(this.#ordered, reader.stamp);
          reader.unread();
          this.#options.onMoved(this);
          return wait;
        }
        this.#position = reader.offset + 1;
      }
    } catch (error) {
      // Skip the range: decoding it again would fail the same way.
      this.#endRange(range, reader);
      throw error;
    }
    this.#endRange(range, reader, passedStamp);
    return undefined;
  }

  #yieldIfDue(): Promise<void> | undefined {
    this.#steps = 0;
    return yieldIfDue('fan-out');
  }

  #endRun(): void {
    this.#boundedMatch = undefined;
    if (!this.#bursts?.hasUnreported) return;
    this.#bursts.report();
    this.#steps = STEPS_PER_CHECK;
  }

  #endRange(range: RecordRange, reader: DeliveryReader, passedStamp = 0): void {
    this.#endRun();
    this.#options.readers.close(reader, range);
    if (range.nextOffset >= this.#runEnd) {
      this.#steps = 0;
      this.#bursts = undefined;
    }
    this.#moveTo(range.nextOffset, passedStamp);
  }

  #moveTo(offset: number, passedStamp = 0): void {
    assert(
      offset >= this.#position && !this.isWaiting,
      'a dispatcher moves forward, and never while it waits',
    );
    this.#position = offset;
    this.#options.onMoved(this);
    this.#order.update(this.#ordered, passedStamp);
    if (this.#lastBoundaryOffset > 0 && this.#position >= this.#lastBoundaryOffset) this.#clearBoundaries();
  }

  /** Returns a promise, without sending, if the record must wait its turn. An error drops only this record. */
  #sendRecord(reader: DeliveryReader): undefined | Promise<void> {
    try {
      return this.#send(reader);
    } catch (error) {
      this.#counters.droppedFault++;
      this.#hub.log.error('mqtt-delivery-failed', { ...this.#logFields(), offset: reader.offset, error });
      return undefined;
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
    if (!this.hasLeaderlessStarts) this.#options.withBoundaries.delete(this);
    if (this.#endedSubscriptions.length === 0) return;
    const sessions = new Set(this.#endedSubscriptions.map(({ subscription }) => subscription.subscriber));
    this.#endedSubscriptions = [];
    for (const { lag } of sessions) lag?.checkProgress();
    this.#onSettled();
  }

  #send(reader: DeliveryReader): undefined | Promise<void> {
    if (this.#isNameUnwatched && reader.isUnderNameOf(this)) {
      this.#noteTopic(this.#kafkaTopic);
      return undefined;
    }
    const initialSteps = this.#tree.steps;
    const match = reader.match(this);
    this.#noteTopic(match.topic);
    const offset = reader.offset;
    const bounded =
      offset < this.#lastBoundaryOffset && match.delivers ? this.#boundedMatchAt(match, offset) : undefined;
    const deliveries = bounded === undefined ? match.deliveries : bounded.deliveries;
    this.#steps += this.#tree.steps - initialSteps;
    const { deferred } = match;
    if (deliveries.length === 0 && deferred === undefined) return undefined;
    const { stamp } = reader;
    if (stamp !== this.#stamp) {
      this.#stamp = stamp;
      this.#clearScope = this.#clearWiderScope = undefined;
      this.#order.reach(this.#ordered, this.#position, stamp);
    }
    const isOpen = this.#bursts?.isOpen(deliveries) === true;
    const isBurst = !isOpen && deliveries.length > 0 && this.#isBurst(deliveries, offset);
    const isLeft = isOpen || isBurst || this.#isLaggingGroup(deliveries);
    const wait = isLeft || stamp === 0 ? undefined : this.#waitForEarlier();
    if (wait !== undefined) return wait;
    if (deferred !== undefined) this.#handToCatchUp(deferred, offset);
    if (isLeft) this.#leave(deliveries, offset, isBurst);
    else if (deliveries.length > 0) this.#sendLive(reader, match, deliveries);
    return undefined;
  }

  #noteTopic(topic: string): void {
    if (topic !== this.#lastTopic) this.firstLevel = commonFirstLevel(this.firstLevel, topic);
    this.#lastTopic = topic;
  }

  #leave(deliveries: readonly Delivery<Session>[], offset: number, isBurst: boolean): void {
    const bursts = this.#openBursts();
    const isFirstOfRun = !bursts.hasUnreported;
    const visitCount = bursts.leave(deliveries, offset, this.#stamp, isBurst);
    // Each run visits all recipients, which can take a whole slice. It may therefore pass as many records before it yields.
    this.#steps = isFirstOfRun ? -visitCount : this.#steps + visitCount;
  }

  #isBurst(deliveries: readonly Delivery<Session>[], offset: number): boolean {
    if (this.#options.burstPasses.hasWaiters && Bursts.isUnfinished(deliveries, this)) return true;
    const recordsAhead = this.#runEnd - offset;
    if (this.#bursts === undefined && !Bursts.isPossible(deliveries, recordsAhead)) return false;
    return this.#openBursts().includes(deliveries, recordsAhead);
  }

  #openBursts(): Bursts {
    this.#bursts ??= new Bursts(this, () => this.#options.audiences.sizeOf(this.#topic));
    return this.#bursts;
  }

  #isLaggingGroup(deliveries: readonly Delivery<Session>[]): boolean {
    return (
      deliveries.length >= GROUP_SIZE_MIN &&
      deliveries.every(({ subscriber }) => subscriber.lag?.isLagging(this))
    );
  }

  #waitForEarlier(): Promise<void> | undefined {
    if (this.#clearScope !== undefined) return undefined;
    const { commonScope } = this.#options.audiences.of(this.#topic);
    if (this.#order.hasPendingBefore(commonScope, this.#stamp)) return this.#waitFor(commonScope);
    this.#clearScope = commonScope;
    return undefined;
  }

  #waitFor(scope: OrderScope): Promise<void> {
    const { isPending, stamp } = this.#ordered;
    assert(!isPending || stamp >= this.#stamp, 'a dispatcher never waits for its own partition');
    this.#wait = this.#order.wait(scope, this.#stamp);
    if (scope !== this.#topic) this.#options.waiting.add(this);
    return this.#wait.ended;
  }

  /** Whether the scope may have an undispatched record that precedes the current one. */
  #isPreceded(scope: OrderScope | undefined): boolean {
    if (scope === this.#clearScope || scope === this.#clearWiderScope) return false;
    if (scope === undefined || this.#stamp === 0) return false;
    if (this.#order.hasPendingBefore(scope, this.#stamp)) return true;
    this.#clearWiderScope = scope;
    return false;
  }

  /** Sessions with deferred filters match the record themselves. Call before sending it, so that they get it only once. */
  #handToCatchUp(sessions: ReadonlySet<Session>, offset: number): void {
    this.#steps += sessions.size;
    for (const { lag } of sessions) {
      if (lag === undefined || lag.defers(this, offset, this.#stamp)) continue;
      lag.begin(this, offset);
      lag.resume();
    }
  }

  #sendLive(reader: DeliveryReader, match: Match<Session>, deliveries: readonly Delivery<Session>[]): void {
    const { offset } = reader;
    reader.read(match);
    this.#steps += deliveries.length;
    this.#bursts?.noteLive(deliveries);
    reader.message.isShared = deliveries.length > 1;
    let laggingCount = 0;
    for (let index = 0; index < deliveries.length; index++) {
      const delivery = deliveries[index]!;
      if (!this.#sendTo(reader, delivery, match.topic, offset) && ++laggingCount >= GROUP_SIZE_MIN)
        delivery.subscriber.lag?.shareReads();
    }
  }

  /** Returns false if the record is left to the session's reader. */
  #sendTo(reader: DeliveryReader, delivery: Delivery<Session>, topic: string, offset: number): boolean {
    const session = delivery.subscriber;
    const { lag } = session;
    if (lag?.defers(this, offset, this.#stamp)) return false;
    if (lag !== undefined && this.#isPreceded(lag.scope)) {
      lag.handOver(this, offset, this.#stamp, 'order');
      return false;
    }
    const mayRead = session.mayRead(topic, this.#kafkaTopic, this.#stamp);
    const verdict = verdictOf(session, delivery, reader.message, mayRead);
    if (reader.settle(session, delivery, verdict)) return true;
    lag?.begin(this, offset);
    return false;
  }

  /** Slow path for records that precede a subscription's start or end offset. */
  #boundedMatchAt(match: Match<Session>, offset: number): BoundedMatch {
    if (this.#boundedMatch?.match === match && offset < this.#boundedMatch.endOffset)
      return this.#boundedMatch;
    const current = this.#tree.find(match.topic).subscriptions;
    const ended = this.#endedSubscriptions.filter(
      ({ subscription, end }) => offset < end && matchesFilter(subscription.filter, match.topic),
    );
    this.#steps += this.#endedSubscriptions.length + current.length;
    let endOffset = ended.reduce((lowest, { end }) => Math.min(lowest, end), this.#lastBoundaryOffset);
    const started: SessionSubscription[] = [];
    for (const subscription of [...current, ...ended.map((each) => each.subscription)]) {
      if (hasStarted(subscription, this, offset)) started.push(subscription);
      else endOffset = Math.min(endOffset, subscription.starts.get(this)!);
    }
    const isUnchanged = ended.length === 0 && started.length === current.length;
    const deliveries = isUnchanged ? match.deliveries : mergeSubscriptions(started);
    this.#boundedMatch = { match, deliveries, endOffset };
    return this.#boundedMatch;
  }

  #onRetentionSkip(fromOffset: number, toOffset: number): void {
    this.#position = toOffset;
    this.firstLevel = ANY_LEVEL;
    this.#options.onMoved(this);
    this.#order.update(this.#ordered);
    if (this.#options.audiences.sizeOf(this.#topic) === 0) return;
    const started = this.#tree.list().filter(({ starts }) => !this.#leaderlessStarts.has(starts));
    if (reportOvertaken(this, fromOffset, started))
      this.#hub.log.warn('mqtt-dispatcher-overtaken', { ...this.#logFields(), fromOffset, toOffset });
  }

  #onRewind(offset: number): void {
    // The shared snapshot may now be ahead of this partition, so every session must store its own cursor.
    this.firstLevel = ANY_LEVEL;
    this.#position = Math.min(this.#position, offset);
    this.#options.sharedBlocks.clear();
    this.#restartTailer();
    // Last, because clearing the boundaries may close this dispatcher.
    this.#moveTo(this.#position);
  }

  #onReadError(refusal: string, message: string): void {
    this.#order.markStalled(this.#ordered);
    this.#hub.log.warn('mqtt-dispatcher-cannot-read', { ...this.#logFields(), refusal, message });
  }

  #logFields(): object {
    return { topic: this.partition.topic, partition: this.partition.partition };
  }
}
