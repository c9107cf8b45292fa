// Runs one dispatcher per partition while at least one subscription exists.

import { LazyMap } from '../../../../storage/base/lazy-map.ts';
import { Semaphore } from '../../../../storage/base/semaphore.ts';
import { mappingOf } from '../../../mapping/hub-mapping.ts';
import { namedTopicsOf } from '../../../mapping/reach.ts';
import { isShared } from '../../../mapping/topic-filter.ts';
import type { Partition, RecordCursor, TopicView } from '../../../port/index.ts';
import type { Session, SessionSubscription } from '../../sessions/live/session.ts';
import type { CursorBase } from '../../sessions/state-records/cursor-base.ts';
import type { CursorSources } from '../../sessions/state-records/cursor-changes.ts';
import { fromEpochStart, isEpochStart, toEpochStart } from '../../sessions/state-records/epoch-starts.ts';
import { type LogPosition, topicPartitionKey } from '../../sessions/state-records/log-positions.ts';
import { PositionSnapshots, toLogPosition } from '../../sessions/state-records/position-snapshot.ts';
import type {
  EndedSubscription,
  StoredSubscription,
} from '../../sessions/state-records/subscription-record.ts';
import {
  type Lag,
  type LogSource,
  type Remainder,
  sessionCursor,
} from '../../sessions/subscriptions/log-source.ts';
import type { RecordTopics } from '../../sessions/subscriptions/record-topic.ts';
import { REMAINDER_BYTES_MAX, remainderBytes } from '../../sessions/subscriptions/remainder.ts';
import { hasStarted } from '../../sessions/subscriptions/session-subscription.ts';
import { readableEndOf } from '../backlog/log-reads.ts';
import { PASSES_MAX } from '../backlog/queue-reader.ts';
import { Queues, type QueuesOptions } from '../backlog/queues.ts';
import { ReaderPool } from '../backlog/reader-pool.ts';
import type { DeliveryReader } from '../backlog/record-reader.ts';
import { SharedBlocks } from '../backlog/shared-blocks.ts';
import { Audiences } from './audiences.ts';
import { BacklogSources } from './backlog-sources.ts';
import type { CatchUpOptions } from './catch-up.ts';
import { CatchUp } from './catch-up.ts';
import type { DispatcherOptions } from './dispatcher.ts';
import { Dispatcher } from './dispatcher.ts';
import { type OffsetRanges, StreamPoint } from './stream-point.ts';

export interface NewSubscription extends Omit<SessionSubscription, 'starts'> {
  /** Start offset per partition for a replay (see replay.ts); undefined starts at the end. */
  readonly from?: ReadonlyMap<Partition, number> | undefined;
}

interface DispatchersOptions
  extends Omit<
    DispatcherOptions,
    | 'onSettled'
    | 'onMoved'
    | 'withBoundaries'
    | 'behind'
    | 'waiting'
    | 'readers'
    | 'sharedBlocks'
    | 'burstPasses'
    | 'audiences'
  > {
  readonly topics: RecordTopics<Session>;
  readonly settings: QueuesOptions['settings'];
  readonly commandsOf?: NonNullable<QueuesOptions['commandsOf']>;
  createReader(): DeliveryReader;
  /** 0 = no limit. */
  qos0LagMaxMs(): number;
}

/** These bound the work and the size of a session's write. */
const HOME_FILTERS_MAX = 32;
const HOME_PARTITIONS_MAX = 128;

/** Few, because any other backlog of the same user takes turns with each of them. */
const BURST_PASSES_MAX = 2;

const NO_STARTS: ReadonlyMap<Dispatcher, number> = new Map();

export class Dispatchers {
  /** Includes every session and shared group that has a backlog. */
  readonly lagging = new Set<Session>();
  readonly queues: Queues;
  readonly cursorSources: CursorSources;
  readonly #options: DispatcherOptions & CatchUpOptions;
  readonly #dispatchers = new Map<Partition, Dispatcher>();
  readonly #snapshots: PositionSnapshots;
  readonly #backlogSources: BacklogSources<Dispatcher>;
  /** The sessions whose retained messages or SUBSCRIBE wait for a dispatcher to move. */
  readonly #watchers = new Map<LogSource, Set<Session>>();
  readonly #stopListening: () => void;
  #running = false;

  constructor(options: DispatchersOptions) {
    const readers = new ReaderPool(options.createReader);
    const reading = { ...options, readers, keptRanges: { usedBytes: 0 } };
    this.queues = new Queues(reading);
    this.#backlogSources = new BacklogSources(this.#dispatchers, options.hub);
    const { scopes } = mappingOf(options.hub);
    const waiting = new Set<Dispatcher>();
    this.#options = {
      ...reading,
      scopes,
      waiting,
      audiences: new Audiences(scopes, () => {
        for (const dispatcher of waiting) dispatcher.endWait();
      }),
      sharedBlocks: new SharedBlocks(readers, options.tree, options.hub.clock),
      burstPasses: new Semaphore(BURST_PASSES_MAX),
      queues: this.queues,
      passes: new Semaphore(PASSES_MAX),
      lagging: this.lagging,
      draining: new Set(),
      withBoundaries: new Set(),
      behind: new Set(),
      onMoved: (dispatcher) => {
        if (dispatcher.closed) return;
        this.#snapshots.noteMoved(dispatcher);
        this.#backlogSources.noteMoved(dispatcher);
        if (this.#watchers.size > 0) this.#notifyWatchers(dispatcher);
      },
      onSettled: () => this.#stopIfIdle(),
    };
    this.#snapshots = new PositionSnapshots(this.#dispatchers, () => options.hub.random.uuid());
    this.cursorSources = {
      all: this.#dispatchers,
      snapshots: this.#snapshots,
      mappings: options.mappings,
      arrivals: options.hub.arrivals,
      homesOf: (filters) => this.#homesOf(filters),
      sourceOf: (position) => this.sourceOf(position),
    };
    options.mappings.onReplaced(() => {
      // The records since the snapshot may now have other MQTT topics.
      this.#snapshots.clear();
      for (const dispatcher of this.#dispatchers.values()) dispatcher.rulesReplaced();
      this.#backlogSources.reset();
    });
    this.#stopListening = options.hub.topics.onChange(({ kind, topic }) => {
      if (kind === 'deleted') this.#stopTopic(topic);
      else if (this.#running) this.#startNewPartitions(topic);
    });
  }

  createLag(session: Session): Lag {
    return new CatchUp(session, this.#options);
  }

  /** Like {@link createLag}, but a shared group never drops late QoS 0 messages. */
  createGroupLag(group: Session): Lag {
    return new CatchUp(group, { ...this.#options, qos0LagMaxMs: () => 0 });
  }

  /** Adds or replaces the subscriptions of one SUBSCRIBE packet. */
  subscribe(requests: readonly NewSubscription[]): void {
    if (requests.length === 0) return;
    if (!this.#running) this.#start();
    const newSubscriptions: SessionSubscription[] = [];
    const replays = new Map<SessionSubscription, ReadonlyMap<Partition, number>>();
    for (const request of requests) {
      const { from } = request;
      const { subscriptions } = request.subscriber;
      const previous = from === undefined ? subscriptions.get(request.filter) : undefined;
      const subscription = createSubscription(request.subscriber, request, previous?.starts);
      if (from !== undefined) replays.set(subscription, from);
      else if (!previous) newSubscriptions.push(subscription);
      subscriptions.set(subscription.filter, subscription);
      this.#options.tree.set(subscription);
    }
    requests[0]!.subscriber.lag?.subscriptionsChanged(requests.map(({ filter }) => filter));
    if (newSubscriptions.length > 0) this.#startSubscriptions(requests[0]!.subscriber, newSubscriptions);
    if (replays.size > 0) this.#replay(requests[0]!.subscriber, replays);
    requests[0]!.subscriber.releaseAccessHold();
  }

  #startSubscriptions(session: Session, subscriptions: readonly SessionSubscription[]): void {
    const { behind } = this.#options;
    for (const dispatcher of behind) {
      if (dispatcher.isAtEnd) behind.delete(dispatcher);
      else dispatcher.startSubscriptions(subscriptions);
    }
    for (const { partition } of session.lag?.divergentSources() ?? [])
      this.#dispatchers.get(partition)?.startSubscriptions(subscriptions);
  }

  /** Rewinds the session for some subscriptions. Its other subscriptions get start offsets, so they see no duplicates. */
  #replay(session: Session, replays: ReadonlyMap<SessionSubscription, ReadonlyMap<Partition, number>>): void {
    for (const dispatcher of this.#dispatchers.values()) {
      const cursor = sessionCursor(session, dispatcher);
      const rewound = new Map<SessionSubscription['starts'], number>();
      for (const [subscription, from] of replays) {
        const start = from.get(dispatcher.partition);
        if (start === undefined || start >= dispatcher.readableEnd)
          dispatcher.startSubscriptions([subscription]);
        else rewound.set(subscription.starts, start);
      }
      if (rewound.size === 0) continue;
      let first = cursor;
      for (const { starts } of session.subscriptions.values()) {
        const start = rewound.get(starts) ?? Math.max(starts.get(dispatcher) ?? 0, cursor);
        starts.set(dispatcher, start);
        first = Math.min(first, start);
      }
      for (const { ranges } of session.remainders) {
        const range = ranges.get(dispatcher);
        if (range !== undefined) range.from = Math.max(range.from, cursor);
      }
      if (first < cursor) session.noteReplay(toLogPosition(dispatcher, cursor));
      session.lag?.rewind(dispatcher, first);
    }
    session.lag?.resume();
  }

  /** The present end of the session's stream. Call it synchronously after {@link subscribe}. */
  currentPoint(session: Session): StreamPoint {
    const { lag, subscriptions, remainders } = session;
    const { behind, mappings } = this.#options;
    const ranges: OffsetRanges = new Map();
    for (const dispatcher of behind) if (dispatcher.isAtEnd) behind.delete(dispatcher);
    for (const source of [...behind, ...(lag?.divergentSources() ?? [])]) {
      if (!lag?.scope?.has(source.partition)) continue;
      const from = lag.queueStart(source);
      const to = readableEndOf(source.partition, mappings);
      if (from >= to) continue;
      if (remainders.length > 0 || hasAnyStarted(subscriptions.values(), source, to - 1))
        ranges.set(source, { from, to });
    }
    return new StreamPoint(session, ranges, (source) =>
      this.#watchers.set(source, (this.#watchers.get(source) ?? new Set<Session>()).add(session)),
    );
  }

  #notifyWatchers(source: LogSource): void {
    const sessions = this.#watchers.get(source);
    this.#watchers.delete(source);
    for (const { lag } of sessions ?? []) lag?.checkWaits();
  }

  /**
   * Returns, for each filter, whether the subscription existed. The session still receives the records that are stored
   * so far, except those of an unfinished replay.
   * @param onDropped is called synchronously with those that it will not receive
   */
  unsubscribe(
    session: Session,
    filters: readonly string[],
    onDropped?: (remainder: Remainder) => void,
  ): readonly boolean[] {
    const { tree } = this.#options;
    const hasRoom = remainderBytes(session.remainders) <= REMAINDER_BYTES_MAX;
    const replays = unfinishedReplays(session);
    const drained: SessionSubscription[] = [];
    const dropped: SessionSubscription[] = [];
    const existed = filters.map((filter) => {
      const subscription = session.subscriptions.get(filter);
      if (subscription === undefined) return false;
      session.subscriptions.delete(filter);
      const isReplaying = replays.some(({ source, end }) => hasStarted(subscription, source, end - 1));
      // A deferred filter is too costly for a dispatcher to match.
      (hasRoom && !isReplaying && !tree.isDeferred(subscription) ? drained : dropped).push(subscription);
      tree.delete(filter, session);
      return true;
    });
    const kept = this.#end(session, drained, true);
    if (kept !== undefined) session.lag?.drain(kept);
    const lost = this.#end(session, dropped, false);
    if (lost !== undefined) onDropped?.(lost);
    if (existed.includes(true)) session.lag?.subscriptionsChanged();
    if (session.subscriptions.size === 0) session.releaseAccessHold();
    this.#stopIfIdle();
    return existed;
  }

  /** Ends subscriptions without a remainder. */
  remove(session: Session, filters: readonly string[]): void {
    const removed = filters.flatMap((filter) => session.subscriptions.get(filter) ?? []);
    for (const { filter } of removed) {
      session.subscriptions.delete(filter);
      this.#options.tree.delete(filter, session);
    }
    for (const dispatcher of this.#options.withBoundaries) dispatcher.end(removed, false);
    session.lag?.subscriptionsChanged();
    if (session.subscriptions.size === 0) session.releaseAccessHold();
    this.#stopIfIdle();
  }

  /** Ends subscriptions in every partition, and returns their remainder, if any. */
  #end({ lag }: Session, ended: readonly SessionSubscription[], drains: boolean): Remainder | undefined {
    if (ended.length === 0) return undefined;
    const subscriptions = ended.filter(({ filter }) => !isShared(filter));
    const ranges = new Map<LogSource, { from: number; to: number }>();
    for (const source of this.#dispatchers.values()) {
      source.end(ended, drains);
      const to = source.partition.logEndOffset;
      const from = lag?.queueStart(source) ?? to;
      if (from >= to || !lag?.scope?.has(source.partition)) continue;
      if (hasAnyStarted(subscriptions, source, to - 1)) ranges.set(source, { from, to });
    }
    return ranges.size === 0 ? undefined : { subscriptions, ranges };
  }

  /**
   * The position at which a new subscription starts. Under read_committed, it precedes any open transaction.
   * It is an epoch start if a single node does not know the partition's end.
   */
  startPosition(handle: Partition): LogPosition {
    const { topicId, partition, hasKnownEnd, leaderEpoch } = handle;
    if (!hasKnownEnd && this.#options.hub.cluster.multiNode === undefined)
      return toEpochStart(handle, leaderEpoch);
    return { topicId, partition, offset: readableEndOf(handle, this.#options.mappings) };
  }

  /** Whether a subscription has yet to receive the record from the log. */
  isAhead(session: Session, filter: string, partition: Partition, record: RecordCursor): boolean {
    const { offset } = record;
    const dispatcher = this.#dispatchers.get(partition);
    const subscription = session.subscriptions.get(filter);
    if (dispatcher === undefined || subscription === undefined) return false;
    if (dispatcher.precedesLeaderlessStart(subscription, record)) return false;
    return offset >= sessionCursor(session, dispatcher) && hasStarted(subscription, dispatcher, offset);
  }

  /** Returns the session's next offset in each partition, omitting those at offset 0. */
  cursorPositions(session: Session): LogPosition[] {
    const positions: LogPosition[] = [];
    for (const dispatcher of this.#dispatchers.values()) {
      const offset = sessionCursor(session, dispatcher);
      if (offset > 0) positions.push(toLogPosition(dispatcher, offset));
    }
    return positions;
  }

  /** Returns the given subscriptions in stored form, with the start offsets that are still ahead of the cursors. */
  storedSubscriptions(session: Session, filters: readonly string[]): StoredSubscription[] {
    const stored: StoredSubscription[] = [];
    const leaderless: Dispatcher[] = [];
    for (const dispatcher of this.#options.withBoundaries)
      if (dispatcher.hasLeaderlessStarts) leaderless.push(dispatcher);
    for (const name of filters) {
      const subscription = session.subscriptions.get(name);
      if (subscription === undefined) continue;
      const { filter, qos, noLocal, retainAsPublished, identifier } = subscription;
      const starts: LogPosition[] = [];
      for (const [source, offset] of subscription.starts) {
        if (offset > sessionCursor(session, source)) starts.push(toLogPosition(source, offset));
      }
      for (const dispatcher of leaderless) {
        const leaderEpoch = dispatcher.startEpochOf(subscription);
        if (leaderEpoch !== undefined) starts.push(toEpochStart(dispatcher.partition, leaderEpoch));
      }
      const pending = session.retained?.pendingRequest(filter);
      stored.push({
        filter,
        qos,
        noLocal,
        retainAsPublished,
        identifier,
        starts,
        ...(pending && { isRetainedPending: true }),
        ...((pending ?? subscription).isLast && { isLast: true }),
      });
    }
    return stored;
  }

  /**
   * Restores stored subscriptions at their cursors. Delivery is paused until `session.lag.start()`. A partition without
   * a cursor is delivered from its offset in `base`, or else from its beginning.
   * @returns the partitions whose cursor was beyond the end of the log
   */
  restore(
    session: Session,
    subscriptions: readonly StoredSubscription[],
    cursors: readonly LogPosition[],
    base?: CursorBase,
    ended: readonly EndedSubscription[] = [],
  ): LogSource[] {
    if (subscriptions.length + ended.length === 0) return [];
    if (!this.#running) this.#start();
    session.lag?.pause();
    const startsBySubscription = new Map<SessionSubscription, ReadonlyMap<Dispatcher, number>>();
    /** The partitions in which some subscription had an epoch start. */
    const resolved = new Set<Dispatcher>();
    for (const subscription of subscriptions) {
      const restored = createSubscription(session, subscription);
      session.subscriptions.set(restored.filter, restored);
      this.#options.tree.set(restored);
      startsBySubscription.set(restored, NO_STARTS);
      if (subscription.starts.length === 0) continue;
      const starts = this.#offsetsByDispatcher(subscription.starts);
      const epochStarts = subscription.starts
        .filter(isEpochStart)
        .flatMap((epochStart) => this.#resolveEpochStart(restored, epochStart) ?? []);
      for (const [dispatcher, offset] of this.#offsetsByDispatcher(epochStarts)) {
        starts.set(dispatcher, Math.max(starts.get(dispatcher) ?? 0, offset));
        resolved.add(dispatcher);
      }
      startsBySubscription.set(restored, starts);
    }
    const offsets = this.#offsetsByDispatcher(cursors);
    const storedCursor = (source: Dispatcher) => offsets.get(source) ?? base?.offsetOf(source.partition) ?? 0;
    const remainders = ended.map((each) => this.#restoreRemainder(session, each, storedCursor));
    if (remainders.length > 0) {
      session.remainders = remainders;
      this.#options.draining.add(session);
    }
    session.lag?.subscriptionsChanged(session.subscriptions.keys());
    if (ended.length > 0) session.lag?.subscriptionsChanged(ended.map(({ filter }) => filter));
    const candidates = this.#backlogSources.find(base, session.subscriptions);
    for (const dispatcher of remainders.flatMap(({ ranges }) => [...ranges.keys()])) {
      candidates.add(dispatcher);
      resolved.delete(dispatcher);
    }
    for (const listed of [offsets, ...startsBySubscription.values()])
      for (const dispatcher of listed.keys()) candidates.add(dispatcher);
    const truncated: LogSource[] = [];
    for (const dispatcher of candidates) {
      const { position } = dispatcher;
      const end = this.#restoredOffsetMax(dispatcher);
      // Records before every subscription's start are no backlog, and must not count as dropped.
      const firstStart = resolved.has(dispatcher)
        ? lowestStart(startsBySubscription.values(), dispatcher)
        : 0;
      const stored = Math.max(storedCursor(dispatcher), firstStart);
      if (stored > end) truncated.push(dispatcher);
      const cursor = Math.min(stored, end);
      const isLive = cursor === position || session.lag?.restoreCursor(dispatcher, cursor) !== true;
      for (const [subscription, starts] of startsBySubscription) {
        // The session goes live at once if its cursor is ahead of the dispatcher, so the cursor becomes a start offset.
        const start = Math.min(Math.max(starts.get(dispatcher) ?? 0, cursor > position ? cursor : 0), end);
        if (start > (isLive ? position : 0)) dispatcher.startAt(subscription, start);
      }
    }
    return truncated;
  }

  /** A crash may have truncated a log that is not flushed after every batch. In a cluster, this node may be behind. */
  #restoredOffsetMax({ partition }: Dispatcher): number {
    const isEndUnknown =
      this.#options.hub.cluster.multiNode !== undefined || partition.openError !== undefined;
    return isEndUnknown ? Number.POSITIVE_INFINITY : partition.logEndOffset;
  }

  #restoreRemainder(
    session: Session,
    ended: EndedSubscription,
    storedCursor: (source: Dispatcher) => number,
  ) {
    const subscription = createSubscription(session, ended);
    const starts = this.#offsetsByDispatcher(ended.starts);
    const ranges = new Map<Dispatcher, { from: number; to: number }>();
    for (const [dispatcher, end] of this.#offsetsByDispatcher(ended.ends)) {
      const from = Math.max(starts.get(dispatcher) ?? 0, storedCursor(dispatcher));
      const to = Math.min(end, this.#restoredOffsetMax(dispatcher));
      if (from >= to) continue;
      ranges.set(dispatcher, { from, to });
      subscription.starts.set(dispatcher, from);
      dispatcher.end([subscription], true, to);
    }
    return { subscriptions: [subscription], ranges };
  }

  /** Omits epoch starts and deleted topics. */
  #offsetsByDispatcher(positions: readonly LogPosition[]): Map<Dispatcher, number> {
    const offsets = new Map<Dispatcher, number>();
    for (const { topicId, partition, offset } of positions) {
      const handle = this.#options.hub.topics.getById(topicId)?.partitions[partition];
      const dispatcher = handle && this.#dispatchers.get(handle);
      if (dispatcher !== undefined) offsets.set(dispatcher, offset);
    }
    return offsets;
  }

  /** Returns the position of an epoch start. While the partition's end is unknown, its dispatcher finds it instead. */
  #resolveEpochStart(subscription: SessionSubscription, epochStart: LogPosition): LogPosition | undefined {
    const { topicId, partition, leaderEpoch } = fromEpochStart(epochStart);
    const handle = this.#options.hub.topics.getById(topicId)?.partitions[partition];
    // Rebuilt metadata can have a lower epoch, and new records must not be excluded then.
    if (handle === undefined || handle.leaderEpoch < leaderEpoch) return undefined;
    if (!handle.hasKnownEnd) {
      this.#dispatchers.get(handle)?.startAfterEpoch(subscription, leaderEpoch);
      return undefined;
    }
    const end = handle.leaderEpoch > leaderEpoch ? handle.endOfEpoch(leaderEpoch) : undefined;
    return end && { topicId, partition, offset: end.endOffset };
  }

  /** Returns the source for a topic-partition, or undefined if the topic was deleted. */
  sourceOf({ topicId, partition }: Pick<LogPosition, 'topicId' | 'partition'>): LogSource | undefined {
    const handle = this.#options.hub.topics.getById(topicId)?.partitions[partition];
    if (handle === undefined) return undefined;
    const dispatcher = this.#dispatchers.get(handle);
    if (dispatcher !== undefined) return dispatcher;
    return {
      partition: handle,
      name: this.#options.mappings.createTopicName(handle.topic, handle),
      position: 0,
      closed: true,
    };
  }

  #homesOf(filters: Iterable<string>): LogSource[] {
    const { hub, mappings } = this.#options;
    const names = new Set<string>();
    let filterCount = 0;
    for (const filter of filters) {
      for (const name of namedTopicsOf(filter, mappings.rules)) names.add(name);
      if (++filterCount === HOME_FILTERS_MAX) break;
    }
    const homes: LogSource[] = [];
    for (const name of names) {
      for (const partition of hub.topics.get(name)?.partitions ?? []) {
        const dispatcher = this.#dispatchers.get(partition);
        if (dispatcher?.position && homes.push(dispatcher) === HOME_PARTITIONS_MAX) return homes;
      }
    }
    return homes;
  }

  removeSession(session: Session): void {
    for (const filter of session.subscriptions.keys()) this.#options.tree.delete(filter, session);
    session.subscriptions.clear();
    this.#options.draining.delete(session);
    for (const sessions of this.#watchers.values()) sessions.delete(session);
    for (const dispatcher of this.#options.withBoundaries) dispatcher.removeSession(session);
    this.#stopIfIdle();
  }

  close(): void {
    this.#stopListening();
    this.#stop();
  }

  #start(): void {
    this.#running = true;
    for (const topic of this.#options.hub.topics.list()) {
      if (topic.internal) continue;
      // The initial position must be readable, or catch-up would stall on an open transaction.
      for (const partition of topic.partitions)
        this.#add(partition, readableEndOf(partition, this.#options.mappings));
    }
  }

  #stopIfIdle(): void {
    if (!this.#running || this.#options.tree.size > 0 || this.#options.draining.size > 0) return;
    for (const dispatcher of this.#options.withBoundaries) if (dispatcher.hasDrainingSubscriptions) return;
    this.#stop();
  }

  #stop(): void {
    this.#running = false;
    for (const dispatcher of this.#dispatchers.values()) dispatcher.close();
    this.#dispatchers.clear();
    this.#options.sharedBlocks.clear();
    for (const source of [...this.#watchers.keys()]) this.#notifyWatchers(source);
    this.#snapshots.noteStopped();
    this.#backlogSources.reset();
  }

  /** New partitions are delivered from their first record. */
  #startNewPartitions(topic: TopicView): void {
    if (topic.internal) return;
    for (const partition of topic.partitions) {
      if (!this.#dispatchers.has(partition)) this.#add(partition, partition.logStartOffset);
    }
  }

  #stopTopic(topic: TopicView): void {
    for (const partition of topic.partitions) {
      this.#dispatchers.get(partition)?.close();
      this.#dispatchers.delete(partition);
    }
    this.#snapshots.clear();
    this.#backlogSources.reset();
    for (const source of [...this.#watchers.keys()]) this.#notifyWatchers(source);
    for (const { lag } of this.#options.draining) lag?.checkProgress();
  }

  #add(partition: Partition, fromOffset: number): void {
    const dispatcher = new Dispatcher(partition, fromOffset, this.#options);
    this.#dispatchers.set(partition, dispatcher);
    this.#snapshots.noteStarted(dispatcher, this.#options.hub.topicIndex);
    this.#backlogSources.noteAdded();
  }
}

function hasAnyStarted(
  subscriptions: Iterable<SessionSubscription>,
  source: LogSource,
  offset: number,
): boolean {
  for (const subscription of subscriptions) if (hasStarted(subscription, source, offset)) return true;
  return false;
}

/** The partitions in which the session is reading history, also for a replay of an earlier connection. */
function unfinishedReplays(session: Session): { readonly source: LogSource; readonly end: number }[] {
  const { lag, replayEnds } = session;
  if (lag === undefined) return [];
  return [...lag.divergentSources()].flatMap((source) => {
    const storedEnd = replayEnds?.get(topicPartitionKey(source.partition))?.offset ?? 0;
    const end = Math.max(lag.queueStart(source), storedEnd);
    return sessionCursor(session, source) < end ? { source, end } : [];
  });
}

function lowestStart(startsOfFilters: Iterable<ReadonlyMap<Dispatcher, number>>, source: Dispatcher): number {
  let lowest = Number.POSITIVE_INFINITY;
  for (const starts of startsOfFilters) lowest = Math.min(lowest, starts.get(source) ?? 0);
  return lowest;
}

/** Lists the fields because V8 gives each extended spread copy its own hidden class, which makes matching slow. */
function createSubscription(
  subscriber: Session,
  {
    filter,
    qos,
    noLocal,
    retainAsPublished,
    identifier,
    isLast,
  }: Omit<SessionSubscription, 'subscriber' | 'starts'>,
  starts = new LazyMap<LogSource, number>(),
): SessionSubscription {
  return { subscriber, filter, qos, noLocal, retainAsPublished, identifier, isLast, starts };
}
