// Lists, counts and limits the queues of connected and stored sessions, without moving their cursors.

import { Semaphore } from '../../../../storage/base/semaphore.ts';
import { recordCutoffMs } from '../../../../storage/base/wall-time.ts';
import { BRIDGE_CLIENT_ID_PREFIX, isLocalBridge } from '../../../mapping/bridge-names.ts';
import { mappingOf } from '../../../mapping/hub-mapping.ts';
import type { CandidateSelection, Partition, Principal } from '../../../port/index.ts';
import { lagFrom } from '../../../records/lag.ts';
import type { MqttOptions } from '../../options.ts';
import type { CommandScope } from '../../sessions/live/command-listener.ts';
import type { Session } from '../../sessions/live/session.ts';
import type { LogPosition } from '../../sessions/state-records/log-positions.ts';
import { isSamePartition } from '../../sessions/state-records/stamped-position.ts';
import type {
  EndedSubscription,
  StoredSubscription,
} from '../../sessions/state-records/subscription-record.ts';
import type { LogSource, Remainder, StartedSubscription } from '../../sessions/subscriptions/log-source.ts';
import type { QoS } from '../../wire/packets/publish.ts';
import { arrivalMs } from '../../wire/records/arrival-time.ts';
import type { MessageView } from '../../wire/records/message-view.ts';
import type { DecodedRecord } from './decoded-record.ts';
import { readableEndOf, readCommitted } from './log-reads.ts';
import { lossIn } from './losses.ts';
import type { QueueOwner } from './matcher.ts';
import { QueueCursor } from './queue-cursor.ts';
import { PASSES_MAX, type QueueConsumer, QueueReader, type QueueReaderOptions } from './queue-reader.ts';
import { QueueSearch } from './queue-search.ts';
import { deliveredQos, isQueuedMessage, type Verdict } from './rule.ts';

export interface QueuesOptions extends QueueReaderOptions {
  /** Updated in place on reload. */
  readonly settings: Pick<MqttOptions, 'queueCountMax' | 'queueAgeMaxMs' | 'bridges'>;
  /** The messages that wait for a stored session at any QoS. */
  commandsOf?(clientId: string, owner: Principal | undefined): CommandScope | undefined;
}

/** 0 disables a limit. */
type QueueLimits = Pick<MqttOptions, 'queueCountMax' | 'queueAgeMaxMs'>;

/** The messages that a subscriber has yet to be sent. Those in flight are not part of it. */
export interface Queue {
  readonly subscriber: QueueOwner;
  readonly cursors: readonly QueueCursor[];
  readonly limits: QueueLimits;
}

export interface StoredQueue {
  readonly subscriptions: readonly StoredSubscription[];
  readonly ended?: readonly EndedSubscription[] | undefined;
  /** A partition without a cursor is read from its beginning. */
  readonly cursors: readonly LogPosition[];
  readonly passedStamp?: number | undefined;
  readonly owner?: Principal | undefined;
}

export interface Losses {
  readonly lostToRetention: number;
  readonly hasUnknownLoss?: boolean | undefined;
}

export interface QueuedMessage {
  readonly message: MessageView;
  readonly origin: DecodedRecord;
  readonly partition: Partition;
  readonly offset: number;
  readonly mqttTopic: string;
  readonly qos: QoS;
  readonly verdict: Exclude<Verdict, 'own'>;
}

/** Replaces a message's verdict with that of the rules for commands; see fleet/commands/forecast.ts. */
export type Forecast = (item: QueuedMessage) => QueuedMessage['verdict'] | 'replaced';

/** Returns false to stop. The item is valid until the result is known. */
export type QueueVisitor = (item: QueuedMessage) => boolean | Promise<boolean>;

export interface QueueCount {
  readonly count: number;
  /** Omits the partitions without messages. */
  readonly byPartition: ReadonlyMap<Partition, number>;
  /** Otherwise the counts are upper bounds. */
  readonly isExact: boolean;
}

/** Only retention bounds the queue of a bridge, and one that the hub has caused itself. */
const NO_LIMITS: QueueLimits = { queueCountMax: 0, queueAgeMaxMs: 0 };

/** Positions that are at most this many offsets apart share a read, which has this size for each. */
const NEARBY_OFFSETS = 8;
const NEARBY_BYTES = 1024;
const NEARBY_MAX = 64;

export class Queues {
  readonly #options: QueuesOptions;
  /** Delivery waits for the scans of its limits, so they do not share passes with visitors, which can be slow. */
  readonly #visitPasses = new Semaphore(PASSES_MAX);
  readonly #limitPasses = new Semaphore(PASSES_MAX);
  /** Bounds the memory of the scans for limits, each of which keeps `queueCountMax` positions. */
  readonly #limitScans = new Semaphore(PASSES_MAX);

  constructor(options: QueuesOptions) {
    this.#options = options;
  }

  limitsOf({ principal, lag }: Session): QueueLimits {
    return isLocalBridge(principal) || lag?.isHandedOver ? NO_LIMITS : this.#options.settings;
  }

  /** Whether a record behind the session's cursors has outlived `mqtt.queue_age_max`. */
  isTooOld(session: Session, record: DecodedRecord): boolean {
    const { hub } = this.#options;
    const { queueAgeMaxMs } = this.limitsOf(session);
    return queueAgeMaxMs > 0 && arrivalMs(hub, record) < recordCutoffMs(hub.clock, queueAgeMaxMs);
  }

  /** Excludes the partitions that are being replayed, and those outside the scope. */
  ofSession(session: Session): Queue {
    // Only `CatchUp` implements `Lag`, whose module cannot import the class of its cursors.
    const all = (session.lag?.queueCursors() ?? []) as readonly QueueCursor[];
    const cursors = all.filter(({ source }) => session.lag?.scope?.has(source.partition) !== false);
    return { subscriber: session, cursors, limits: this.limitsOf(session) };
  }

  /** @param owner the user whose access rules apply; without it, every message counts as readable */
  ofStored(clientId: string, stored: StoredQueue, owner = stored.owner): Queue {
    const { hub, settings } = this.#options;
    const bridge = settings.bridges.find(({ name }) => clientId === BRIDGE_CLIENT_ID_PREFIX + name);
    // A stored owner does not say that it was in this process, where no rule applies.
    const principal = bridge === undefined ? owner : undefined;
    const subscriptions = new Map<string, StartedSubscription>();
    for (const subscription of stored.subscriptions) {
      const offsets = this.#byPartition(subscription.starts);
      const starts = { get: ({ partition }: LogSource) => offsets.get(partition) };
      subscriptions.set(subscription.filter, { ...subscription, subscriber: clientId, starts });
    }
    const cursors = this.#offlineCursors(stored);
    const subscriber: QueueOwner = {
      clientIdBytes: Buffer.from(clientId),
      qosMin: bridge?.storeAndForward ? 1 : 0,
      commands: this.#options.commandsOf?.(clientId, owner),
      owner: principal?.name,
      subscriptions,
      remainders: stored.ended?.map((ended) => this.#remainderOf(clientId, ended, cursors)) ?? [],
      passedStamp: stored.passedStamp,
      readableParts: (...target) => principal && hub.access.readableParts(principal, ...target),
      mayRead: (...topics) =>
        principal === undefined ||
        !hub.access.enforced ||
        hub.access.allowsMqtt(principal, 'read', ...topics),
    };
    return { subscriber, cursors, limits: bridge === undefined ? settings : NO_LIMITS };
  }

  /**
   * Visits every matching message in arrival order. Returns false if it was stopped or could not read everything.
   * @param passes a visitor that waits for writes needs its own, because a device's wake-up waits for the shared ones
   */
  async visit(
    queue: Queue,
    visitor: QueueVisitor,
    selectionAt: QueueConsumer['selectionAt'] = () => 'all',
    passes = this.#visitPasses,
  ): Promise<boolean> {
    const copy = { ...queue, cursors: queue.cursors.map((cursor) => cursor.copy()) };
    await this.markDisplaced(copy);
    return this.#read(
      copy,
      passes,
      selectionAt,
      (_cursor, record, delivery, verdict) =>
        verdict === 'own' ||
        visitor(toItem(record, deliveredQos(queue.subscriber, delivery, record.message), verdict)),
    );
  }

  /** Like {@link visit}, for the records of in-flight messages. Their `qos` is that of the record. */
  async visitPositions<Position extends LogPosition>(
    positions: readonly Position[],
    visitor: (item: QueuedMessage, position: Position) => ReturnType<QueueVisitor>,
  ): Promise<boolean> {
    const { mappings, readers } = this.#options;
    let isComplete = true;
    for (let index = 0; index < positions.length;) {
      const run = nearbyPositions(positions, index++);
      const { offset } = run[0]!;
      const partition = this.#partitionAt(run[0]!);
      if (partition === undefined || offset < partition.logStartOffset) continue;
      const range = await readCommitted(partition, offset, 1 + (run.length - 1) * NEARBY_BYTES, mappings);
      isComplete &&= range.refused === undefined && range.nextOffset > offset;
      if (range.refused !== undefined) continue;
      const covered = run.filter((each) => each.offset < range.nextOffset);
      index += Math.max(0, covered.length - 1);
      const record = readers.open(range);
      const source = this.#sourceOf(partition);
      try {
        for (const position of covered) {
          if (!record.next(position.offset)) break;
          if (record.offset !== position.offset) {
            record.unread();
            continue;
          }
          record.read(record.matchName(source));
          if (!(await visitor(toItem(record, record.message.qos, 'send'), position))) return false;
        }
      } finally {
        readers.close(record, range);
      }
    }
    return isComplete;
  }

  /** An upper bound on the QoS 0 messages that arrived while the subscriber was offline. */
  async countOfflineQos0({ subscriber, cursors }: Queue): Promise<number> {
    let count = 0;
    const search = new QueueSearch(this.#options.hub, subscriber);
    for (const cursor of cursors)
      for (let from = firstStored(cursor); from < cursor.offlineEnd;) {
        const window = await search.find(cursor.source, from, cursor.offlineEnd);
        count += window.count(from, window.to, 'all');
        if (window.isExact) count -= window.count(from, window.to, 'queued');
        from = window.to;
      }
    return count;
  }

  /**
   * Counts the messages that would be sent now. A queue with more than `readMax` candidates is counted from the index,
   * which includes expired messages.
   */
  async count(
    queue: Queue,
    readMax: number,
    loadForecast?: () => Promise<Forecast | undefined>,
  ): Promise<QueueCount> {
    const bound = await this.#countCandidates(queue);
    const countMax = queue.limits.queueCountMax || Number.POSITIVE_INFINITY;
    if (bound.count === 0) return { ...bound, isExact: true };
    if (bound.count <= readMax) {
      const cursors = queue.cursors.filter(({ source }) => bound.byPartition.has(source.partition));
      const byPartition = new Map<Partition, number>();
      let count = 0;
      let limitedCount = 0;
      const forecast = await loadForecast?.();
      const isRead = await this.#read(
        { ...queue, cursors },
        this.#visitPasses,
        selectSendable,
        (_cursor, record, delivery, verdict) => {
          // A denied message waits while its session is held, and the rules can change until it is reached.
          if (verdict !== 'send' && verdict !== 'not-authorized') return true;
          if (forecast !== undefined && forecast(toItem(record, delivery.qos, verdict)) !== verdict)
            return true;
          if (!isQueuedMessage(queue.subscriber, delivery, record.message) || ++limitedCount <= countMax)
            count++;
          byPartition.set(record.source, (byPartition.get(record.source) ?? 0) + 1);
          return true;
        },
      );
      if (isRead) return { count, byPartition, isExact: true };
    }
    const isOffline = queue.cursors.every(({ end, offlineEnd }) => end <= offlineEnd);
    if (isOffline) return { ...bound, count: Math.min(bound.count, countMax) };
    return { ...bound, isExact: bound.isExact && bound.count <= countMax };
  }

  /** Like {@link count}, from what the cursors already know. */
  estimate(queue: Queue): QueueCount {
    const estimate = this.#sum(queue, (cursor) => {
      const { window, liveStart } = cursor;
      const from = firstStored(cursor);
      if (!window?.covers(from) || from >= liveStart)
        return { count: Math.max(0, liveStart - from), isExact: from >= liveStart };
      const count = window.count(from, liveStart, 'queued') + liveStart - window.to;
      return { count, isExact: window.isExact && window.to === liveStart };
    });
    const { hub } = this.#options;
    if (!estimate.isExact || estimate.count === 0 || !hub.access.enforced) return estimate;
    const search = new QueueSearch(hub, queue.subscriber);
    const countsOthers = queue.cursors.some(
      ({ source, liveCount }) => liveCount > 0 && search.isNarrowed(source.partition),
    );
    return { ...estimate, isExact: !countsOthers };
  }

  /** The QoS 1 and 2 messages ahead of the cursors that retention has deleted. */
  async countDeleted({ subscriber, cursors }: Queue): Promise<Losses> {
    const search = new QueueSearch(this.#options.hub, subscriber);
    const losses = { lostToRetention: 0, hasUnknownLoss: false };
    for (const cursor of cursors.map((original) => original.copy())) {
      const { source, liveStart } = cursor;
      const end = Math.min(cursor.end, source.partition.logStartOffset);
      for (let from = cursor.offset; from < end;) {
        const window = await search.find(source, from, from < liveStart ? Math.min(end, liveStart) : end);
        const loss = lossIn(search, window, cursor, from, window.to);
        if (loss === 'unknown') losses.hasUnknownLoss = true;
        else losses.lostToRetention += loss.queuedCount;
        from = window.to;
      }
    }
    return losses;
  }

  /**
   * Sets `displacedEnd` in the queue's cursors, so that only the newest `queueCountMax` QoS 1 and 2 messages remain.
   * @param holdsDenied whether a message that the subscriber may not read waits instead of being dropped
   */
  async markDisplaced(queue: Queue, holdsDenied = () => false): Promise<void> {
    const {
      subscriber,
      cursors,
      limits: { queueCountMax },
    } = queue;
    if (queueCountMax === 0 || this.estimate(queue).count <= queueCountMax) return;
    if ((await this.#countCandidates(queue)).count <= queueCountMax) return;
    const originals = new Map(cursors.map((cursor) => [cursor.source, cursor]));
    // A ring of the newest messages.
    const sources: LogSource[] = [];
    const offsets: number[] = [];
    let count = 0;
    await this.#limitScans.acquire(subscriber.owner);
    await this.#read(
      queue,
      this.#limitPasses,
      () => 'queued',
      ({ source, offset }, { message }, delivery, verdict) => {
        const waits = verdict === 'send' || (verdict === 'not-authorized' && holdsDenied());
        if (!waits || !isQueuedMessage(subscriber, delivery, message)) return true;
        const slot = count % queueCountMax;
        if (count++ >= queueCountMax) originals.get(sources[slot]!)!.displacedEnd = offsets[slot]! + 1;
        sources[slot] = source;
        offsets[slot] = offset;
        return true;
      },
    ).finally(() => this.#limitScans.release());
  }

  async #read(
    { subscriber, cursors, limits }: Queue,
    passes: Semaphore,
    selectionAt: QueueConsumer['selectionAt'],
    take: QueueConsumer['take'],
  ): Promise<boolean> {
    let isComplete = true;
    const onGap = () => {
      isComplete = false;
    };
    const consumer = {
      ageMaxMs: limits.queueAgeMaxMs,
      selectionAt,
      take,
      onUnreadable: onGap,
      onFault: onGap,
    };
    const reader = new QueueReader(subscriber, consumer, this.#options);
    try {
      for (const cursor of cursors) reader.add(cursor.copy());
      // A session that closes loses its subscriptions.
      while (reader.hasWork)
        if (
          (subscriber.subscriptions.size === 0 && !subscriber.remainders?.length) ||
          !(await reader.pass(passes))
        )
          return false;
      return isComplete;
    } finally {
      reader.close();
    }
  }

  async #countCandidates(queue: Queue): Promise<QueueCount> {
    const search = new QueueSearch(this.#options.hub, queue.subscriber);
    const counts = new Map<QueueCursor, PartCount>();
    for (const original of queue.cursors) {
      const cursor = original.copy();
      const { partition } = cursor.source;
      // The dispatcher also reports the messages of other devices.
      if (search.isNarrowed(partition)) cursor.liveStart = cursor.end;
      counts.set(cursor, await countIndexed(search, cursor.source, firstStored(cursor), cursor.liveStart));
    }
    return this.#sum({ ...queue, cursors: [...counts.keys()] }, (cursor) => counts.get(cursor)!);
  }

  /** Adds the matches that the dispatchers have reported to those that arrived offline. */
  #sum(
    { subscriber, cursors, limits }: Queue,
    offlineCountOf: (cursor: QueueCursor) => PartCount,
  ): QueueCount {
    const byPartition = new Map<Partition, number>();
    let count = 0;
    let isExact = true;
    for (const cursor of cursors) {
      const {
        source: { partition },
        offset,
        end,
        liveStart,
        liveCount,
      } = cursor;
      const offline = offlineCountOf(cursor);
      // An estimate counts offsets, which a restore may have skipped.
      const offlineCount = Math.min(offline.count, lagFrom(partition, offset, liveStart));
      const live = Math.min(liveCount, Math.max(0, end - Math.max(liveStart, firstStored(cursor))));
      if (offlineCount + live === 0) continue;
      byPartition.set(partition, offlineCount + live);
      count += offlineCount + live;
      const isCompacted = this.#options.hub.topics
        .get(partition.topic)
        ?.config.cleanupPolicy.includes('compact');
      const hasGaps = isCompacted || this.#options.hub.erasures.versionOf(partition.topicId) !== undefined;
      isExact &&= offline.isExact && !hasGaps && (live === 0 || offset >= partition.logStartOffset);
    }
    if (count > 0)
      isExact &&=
        limits.queueAgeMaxMs === 0 && ![...subscriber.subscriptions.values()].some(({ noLocal }) => noLocal);
    return { count, byPartition, isExact };
  }

  #remainderOf(clientId: string, ended: EndedSubscription, cursors: readonly QueueCursor[]): Remainder {
    const starts = this.#byPartition(ended.starts);
    const ends = this.#byPartition(ended.ends);
    const ranges = new Map<LogSource, { from: number; to: number }>();
    for (const { source } of cursors) {
      const to = ends.get(source.partition);
      if (to !== undefined) ranges.set(source, { from: starts.get(source.partition) ?? 0, to });
    }
    return { subscriptions: [{ ...ended, subscriber: clientId, starts: new Map() }], ranges };
  }

  #offlineCursors({ subscriptions, ended = [], cursors: positions }: StoredQueue): QueueCursor[] {
    if (subscriptions.length + ended.length === 0) return [];
    const offsets = this.#byPartition(positions);
    const scope = mappingOf(this.#options.hub).scopes.of(
      [...subscriptions, ...ended].map(({ filter }) => filter),
    );
    const cursors: QueueCursor[] = [];
    for (const partition of scope.partitions) {
      const offset = offsets.get(partition) ?? 0;
      if (offset >= partition.highWatermark) continue;
      const cursor = new QueueCursor(this.#sourceOf(partition), offset);
      cursor.offlineEnd = cursor.end;
      cursors.push(cursor);
    }
    return cursors;
  }

  #sourceOf(partition: Partition): LogSource {
    const { hub, mappings } = this.#options;
    const name = mappingOf(hub).nameOf(partition.topic, partition.partition);
    return { partition, name, position: readableEndOf(partition, mappings), closed: false };
  }

  #byPartition(positions: readonly LogPosition[]): Map<Partition | undefined, number> {
    return new Map(positions.map((position) => [this.#partitionAt(position), position.offset]));
  }

  #partitionAt({ topicId, partition }: LogPosition): Partition | undefined {
    return this.#options.hub.topics.getById(topicId)?.partitions[partition];
  }
}

type PartCount = Omit<QueueCount, 'byPartition'>;

/** Skips the QoS 0 messages that arrived while the subscriber was offline. */
export function selectSendable({ offset, offlineEnd, stops }: QueueCursor): CandidateSelection {
  return offset < offlineEnd && stops !== 'all' ? 'queued' : 'all';
}

/** The position at `index`, and those after it that one read can cover. */
function nearbyPositions<Position extends LogPosition>(
  positions: readonly Position[],
  index: number,
): Position[] {
  const run = [positions[index]!];
  for (
    let next = positions[index + 1];
    next && run.length < NEARBY_MAX;
    next = positions[index + run.length]
  ) {
    const gap = next.offset - run.at(-1)!.offset;
    if (gap <= 0 || gap > NEARBY_OFFSETS || !isSamePartition(next, run[0]!)) break;
    run.push(next);
  }
  return run;
}

function firstStored({ source, offset }: QueueCursor): number {
  return Math.max(offset, source.partition.logStartOffset);
}

async function countIndexed(
  search: QueueSearch,
  source: LogSource,
  from: number,
  to: number,
): Promise<PartCount> {
  const total = { count: 0, isExact: true };
  for (let offset = from; offset < to;) {
    const window = await search.find(source, offset, to);
    total.count += window.count(offset, to, 'queued');
    total.isExact &&= window.isExact;
    offset = window.to;
  }
  return total;
}

function toItem(record: DecodedRecord, qos: QoS, verdict: QueuedMessage['verdict']): QueuedMessage {
  const { message, source: partition, offset } = record;
  return { message, origin: record, partition, offset, mqttTopic: message.topicName, qos, verdict };
}
