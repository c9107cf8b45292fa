// Builds and stores the backlog index. While any persistent subscription exists, it reads each new record once.

import { nextTurn } from '../../../storage/base/event-loop.ts';
import { withDeadline } from '../../../storage/base/timeout.ts';
import type { Mappings } from '../../mapping/mappings.ts';
import type { Hub, Partition, RecordRange, Timer, TopicView } from '../../port/index.ts';
import type { BacklogIndex } from '../backlog/backlog-index.ts';
import { encodeSnapshot, restoreSnapshot } from '../backlog/index-snapshot.ts';
import { PartitionIndex } from '../backlog/partition-index.ts';
import type { WatchedFilter } from '../backlog/watched-filters.ts';
import { STEPS_PER_TURN } from '../limits/work-turns.ts';
import { readableEndOf, readCommitted } from '../reader/log-reads.ts';
import type { RecordReader } from '../reader/record-reader.ts';
import type { LogSource } from '../subscriptions/log-source.ts';

/** A partition is indexed once it has this many new records, or else after the delay. */
const BATCH_RECORDS = 1024;
export const INDEX_DELAY_MS = 100;
const CATCH_UP_WAIT_MS = 200;
const READ_BYTES = 1024 * 1024;
const RUNS_PER_LIMIT_CHECK = 100_000;
/** Log bytes between snapshots, which a crash makes the hub index again: a minimum, and a multiple of their size. */
const SNAPSHOT_INTERVAL_BYTES = 16 * 1024 * 1024;
const SNAPSHOT_INTERVAL_FACTOR = 500;
/** The first snapshot is early, because without one a restart begins at the log ends. */
const FIRST_SNAPSHOT_BYTES = 64 * 1024;

interface BacklogIndexerOptions {
  readonly hub: Hub;
  readonly index: BacklogIndex;
  readonly reader: RecordReader;
  readonly mappings: Mappings;
  /** Describes every setting that determines a record's MQTT topic or QoS. A change invalidates the index. */
  routing(): string;
}

interface FollowedPartition {
  readonly index: PartitionIndex;
  readonly source: LogSource;
  /** The records before the index's coverage that returning sessions have needed since the last rebuild. */
  uncoveredDemand: number;
  /** Shared by the sessions that wait for the index to reach `end`. */
  target: { readonly end: number; readonly reached: Promise<void>; resolve(): void } | undefined;
  stopListening(): void;
}

export class BacklogIndexer {
  /** When indexing last started. Matches from before then are not in `queuedMatches`. */
  startedAtMs = Number.POSITIVE_INFINITY;
  readonly #options: BacklogIndexerOptions;
  readonly #followed = new Map<Partition, FollowedPartition>();
  /** Partitions with new records that wait for the timer, and those to be read now. */
  readonly #delayed = new Set<FollowedPartition>();
  readonly #due = new Set<FollowedPartition>();
  /** Set between {@link open} and {@link close}. Never rejects. */
  #store: ((snapshot: Buffer) => Promise<unknown>) | undefined;
  /** Set while the indexer is running. */
  #stopListening: (() => void) | undefined;
  #routing: string;
  #timer: Timer | undefined;
  #isIndexing = false;
  #indexing = Promise.resolve();
  #newRuns = 0;
  #unsavedBytes = 0;
  #snapshotDueBytes = FIRST_SNAPSHOT_BYTES;
  #snapshotWrite: Promise<unknown> | undefined;

  constructor(options: BacklogIndexerOptions) {
    this.#options = options;
    this.#routing = options.routing();
  }

  /** Replaces the filters that are indexed for `owner`. */
  watch(owner: string, filters: readonly string[]): void {
    this.#options.index.watch(owner, filters);
    if (this.#options.index.filters.size === 0) this.#stop();
    else this.#start();
  }

  /** Starts indexing. Call after {@link watch} has been given the stored subscriptions. */
  open(snapshot: Buffer | undefined, store: (snapshot: Buffer) => Promise<unknown>): void {
    const { hub, index } = this.#options;
    this.#store = store;
    let restored: PartitionIndex[] | undefined;
    try {
      restored = snapshot && restoreSnapshot(snapshot, this.#routing, index.filters, hub.topics);
    } catch (error) {
      hub.log.warn('mqtt-backlog-not-indexed', { error });
    }
    this.#start(restored);
  }

  /** Discards the index if the routing settings have changed. */
  reconfigure(): void {
    const routing = this.#options.routing();
    if (routing === this.#routing) return;
    this.#routing = routing;
    this.#stop();
    this.#start();
  }

  /** Indexes the records that wait for the timer, and waits a limited time for the result. */
  async catchUp(waitMs = CATCH_UP_WAIT_MS): Promise<void> {
    if (this.#delayed.size === 0 && !this.#isIndexing) return;
    this.#indexDelayed();
    await withDeadline(this.#options.hub.clock, waitMs, this.#indexing);
  }

  async close(): Promise<void> {
    if (this.#unsavedBytes > 0) this.#saveSnapshot();
    this.#store = undefined;
    this.#stop();
    await this.#snapshotWrite;
  }

  #start(restored?: readonly PartitionIndex[]): void {
    const { hub, index } = this.#options;
    if (this.#store === undefined || this.#stopListening !== undefined || index.filters.size === 0) return;
    this.startedAtMs = hub.clock.now();
    this.#stopListening = hub.topics.onChange(({ kind, topic }) => {
      if (kind === 'deleted') for (const partition of topic.partitions) this.#unfollow(partition);
      else this.#followTopic(topic, 'logStartOffset');
    });
    for (const partitionIndex of restored ?? []) this.#follow(partitionIndex);
    for (const topic of hub.topics.list())
      this.#followTopic(topic, restored ? 'logStartOffset' : 'lastStableOffset');
  }

  #stop(): void {
    this.#stopListening?.();
    this.#stopListening = undefined;
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#unsavedBytes = 0;
    this.#snapshotDueBytes = FIRST_SNAPSHOT_BYTES;
    for (const partition of this.#followed.keys()) this.#unfollow(partition);
  }

  #followTopic(topic: TopicView, from: 'logStartOffset' | 'lastStableOffset'): void {
    if (topic.internal) return;
    for (const partition of topic.partitions)
      if (!this.#followed.has(partition)) this.#follow(new PartitionIndex(partition, partition[from]));
  }

  #follow(index: PartitionIndex): void {
    const { partition } = index;
    const name = this.#options.mappings.createTopicName(partition.topic, partition);
    const followed: FollowedPartition = {
      index,
      source: { partition, name, position: 0, closed: false },
      uncoveredDemand: 0,
      target: undefined,
      stopListening: partition.onAdvance(() => this.#schedule(followed)),
    };
    this.#followed.set(partition, followed);
    this.#options.index.addPartition(index);
    this.#schedule(followed);
  }

  #unfollow(partition: Partition): void {
    const followed = this.#followed.get(partition);
    if (followed === undefined) return;
    followed.stopListening();
    this.#delayed.delete(followed);
    this.#due.delete(followed);
    this.#followed.delete(partition);
    this.#options.index.removePartition(followed.index);
    followed.target?.resolve();
  }

  #schedule(followed: FollowedPartition): void {
    const { partition, position } = followed.index;
    if (partition.highWatermark === position) return;
    if (partition.highWatermark - position >= BATCH_RECORDS) {
      this.#due.add(followed);
      this.#startIndexing();
      return;
    }
    this.#delayed.add(followed);
    this.#timer ??= this.#options.hub.clock.setTimer(INDEX_DELAY_MS, () => {
      this.#timer = undefined;
      this.#indexDelayed();
    });
  }

  #indexDelayed(): void {
    for (const delayed of this.#delayed) this.#due.add(delayed);
    this.#delayed.clear();
    this.#startIndexing();
  }

  #startIndexing(): void {
    if (!this.#isIndexing) this.#indexing = this.#indexDue();
  }

  /** Reads the due partitions round-robin. An unreadable one is retried when it next advances. Never rejects. */
  async #indexDue(): Promise<void> {
    this.#isIndexing = true;
    let bytesSinceYield = 0;
    for (const followed of this.#due) {
      this.#due.delete(followed);
      try {
        bytesSinceYield += await this.#indexNextRange(followed);
      } catch (error) {
        followed.index.restartAt(followed.index.partition.lastStableOffset);
        this.#options.hub.log.warn('mqtt-backlog-not-indexed', { error });
      }
      const { target, index } = followed;
      if (target !== undefined && (index.position >= target.end || !this.#due.has(followed))) {
        followed.target = undefined;
        target.resolve();
      }
      if (bytesSinceYield < READ_BYTES * 2) continue;
      bytesSinceYield = 0;
      await nextTurn();
    }
    this.#isIndexing = false;
  }

  /** Returns the number of bytes indexed. */
  async #indexNextRange(followed: FollowedPartition): Promise<number> {
    const { mappings, index: backlog } = this.#options;
    const { index } = followed;
    const { partition } = index;
    index.checkTruncation();
    if (index.position < partition.logStartOffset) index.restartAt(partition.logStartOffset);
    const { position, leaderEpoch } = index;
    if (position >= readableEndOf(partition, mappings)) return 0;
    const range = await readCommitted(partition, position, READ_BYTES, mappings);
    if (range.refused !== undefined) return 0;
    const bytes = range.end - range.start;
    const isCurrent = this.#followed.get(partition) === followed && partition.leaderEpoch === leaderEpoch;
    if (isCurrent && index.position === position && range.nextOffset > position) {
      index.cover(backlog.filters.generation);
      await this.#indexRange(followed, range);
      if (this.#followed.get(partition) === followed) this.#due.add(followed);
      this.#unsavedBytes += bytes;
      if (this.#unsavedBytes >= this.#snapshotDueBytes && this.#snapshotWrite === undefined)
        this.#saveSnapshot();
    }
    range.release?.();
    return bytes;
  }

  async #indexRange(followed: FollowedPartition, range: RecordRange): Promise<void> {
    const { index, source } = followed;
    const { partition, leaderEpoch, marks } = index;
    const { reader, index: backlog } = this.#options;
    let lastMatch: unknown;
    let filters: readonly WatchedFilter[] = [];
    reader.open(range);
    let yieldAtSteps = backlog.filters.steps + STEPS_PER_TURN;
    while (reader.next(index.position)) {
      if (backlog.filters.steps >= yieldAtSteps) {
        const { offset } = reader;
        backlog.advance(index, offset);
        await nextTurn();
        const isCurrent = this.#followed.get(partition) === followed && partition.leaderEpoch === leaderEpoch;
        if (!isCurrent || index.position !== offset || index.marks !== marks) return;
        yieldAtSteps = backlog.filters.steps + STEPS_PER_TURN;
      }
      const match = reader.matchName(source);
      if (match !== lastMatch) filters = backlog.filters.match(match.topic);
      lastMatch = match;
      if (filters.length === 0) continue;
      const isQos0 = reader.readQos(match) === 0;
      for (const filter of filters) if (index.add(filter, reader.offset, isQos0)) this.#newRuns++;
    }
    backlog.advance(index, range.nextOffset);
    if (this.#newRuns < RUNS_PER_LIMIT_CHECK) return;
    this.#newRuns = 0;
    backlog.enforceLimits();
  }

  /** If the write fails, the previous snapshot remains valid. */
  #saveSnapshot(): void {
    const { index } = this.#options;
    index.enforceLimits();
    const snapshot = encodeSnapshot(this.#routing, index.filters, [...index.partitions.values()]);
    this.#unsavedBytes = 0;
    this.#snapshotDueBytes = Math.max(SNAPSHOT_INTERVAL_BYTES, snapshot.length * SNAPSHOT_INTERVAL_FACTOR);
    this.#snapshotWrite = this.#store?.(snapshot).then(() => {
      this.#snapshotWrite = undefined;
    });
  }
}
