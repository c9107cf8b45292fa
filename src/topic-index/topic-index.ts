// Implements the port's `TopicIndex`, and owns the database and the indexes of the partitions. See README.md.
import type {
  MetricSink,
  Partition,
  RecordRange,
  Timer,
  TopicIndex,
  TopicQuery,
  TopicQueryOptions,
} from '../../protocols/port/index.ts';
import { Semaphore } from '../../storage/base/semaphore.ts';
import { SizedCache } from '../../storage/base/sized-cache.ts';
import { sum } from '../../storage/base/sum.ts';
import { withDeadline } from '../../storage/base/timeout.ts';
import { errorCodeOf } from '../../storage/index.ts';
import { type IndexHost, isRemote, type LocalPartition } from './context.ts';
import { Follower, SMALL_LOG_BYTES } from './follower.ts';
import { OPEN_SPANS_BYTES, OpenSpanBudget } from './open-span-budget.ts';
import { hashRouting, manifestName, PartitionIndex } from './partition-index.ts';
import { IndexQuery, type QueryContext } from './query.ts';
import { RemoteIndex } from './remote.ts';
import { type DatabaseSource, RowStore } from './row-store.ts';
import { StoredSpans } from './stored-spans.ts';

const LOG_READS_MAX = 4;
const ROW_CACHE_BYTES = 8 * 1024 * 1024;
const RESULT_CACHE_BYTES = 8 * 1024 * 1024;
export const SWEEP_INTERVAL_MS = 600_000;
const CLOSE_WAIT_MS = 2000;

export class HubTopicIndex implements TopicIndex {
  readonly #hub: IndexHost;
  readonly #context: QueryContext;
  readonly #partitions = new Map<Partition, PartitionIndex>();
  readonly #subscriptions: ((() => void) | undefined)[];
  #routing: { readonly version: number; readonly hash: string } | undefined;
  #follower: Follower | undefined;
  #holders = 0;
  #failures = 0;
  #sweepTimer: Timer | undefined;
  #closing: Promise<void> | undefined;

  constructor(hub: IndexHost, database: DatabaseSource) {
    const store = new RowStore(database, (error) => this.#report(error));
    const peers = hub.cluster.multiNode?.peers;
    const remote =
      peers &&
      new RemoteIndex(hub, peers, {
        indexOf: (partition) => this.#partitions.get(partition),
        routing: () => this.#routingHash(),
        find: (partition, lookup) =>
          new IndexQuery(this.#context, lookup.filters, lookup).findLocally(partition, lookup),
      });
    this.#hub = hub;
    this.#context = {
      hub,
      store,
      remote,
      stored: new StoredSpans(store, hub.memory.scale(ROW_CACHE_BYTES)),
      results: new SizedCache(hub.memory.scale(RESULT_CACHE_BYTES)),
      budget: new OpenSpanBudget(hub.memory.scale(OPEN_SPANS_BYTES)),
      reads: new Semaphore(LOG_READS_MAX),
      merges: new Semaphore(1),
      counters: { indexedBytes: 0 },
      lookups: { index: 0, scan: 0 },
      isFollowing: () => this.#holders > 0,
      indexOf: (partition) => this.#indexOf(partition),
      onStoreError: (error) => this.#onStoreError(error),
    };
    hub.memory.pressure.caches.add(() => this.#clearCaches());
    this.#subscriptions = [
      remote?.close,
      hub.cacheSpace?.onScarce(() => {
        if (this.#storedBytes > 0 || this.#partitions.size === 0) this.#removeAll();
      }),
      hub.mapping.mappings.onReplaced(() => {
        for (const index of this.#partitions.values())
          if (index.routing !== this.#routingHash()) index.close();
      }),
      hub.topics.onChange(({ kind, topic }) => {
        if (kind !== 'deleted') return;
        for (const partition of topic.partitions) this.#forget(partition);
        store.clear(`${topic.topicId} `).catch(this.#context.onStoreError);
      }),
    ];
  }

  query(filters: readonly string[], options?: TopicQueryOptions): TopicQuery {
    return new IndexQuery(this.#context, filters, options);
  }

  firstLevelOf(partition: Partition, from: number, to: number): string | undefined {
    if (isRemote(partition)) return this.#context.remote?.firstLevelOf(partition, from, to);
    const index = this.#partitions.get(partition);
    return index?.isValid ? index.firstLevelOf(from, to) : undefined;
  }

  readExcerpt(partition: Partition, offset: number): Promise<RecordRange | undefined> | undefined {
    if (isRemote(partition)) return this.#context.remote?.readExcerpt(partition, offset);
    const index = this.#partitions.get(partition);
    return index?.hasExcerptsAt(offset) ? index.readExcerpt(offset) : undefined;
  }

  keepCurrent(): () => void {
    if (this.#holders++ === 0 && this.#closing === undefined)
      this.#follower = new Follower(this.#hub, this.#context.indexOf);
    let isHeld = true;
    return () => {
      if (isHeld && --this.#holders === 0) this.#follower?.close();
      isHeld = false;
    };
  }

  async caughtUp(): Promise<void> {
    await this.#follower?.running;
  }

  collectMetrics(sink: MetricSink): void {
    const { budget, counters, lookups } = this.#context;
    sink.add('topic_index_memory_bytes', budget.memoryBytes);
    sink.add('topic_index_stored_bytes', this.#storedBytes);
    sink.add('topic_index_lag_records', this.#follower?.lag ?? 0);
    sink.add('topic_index_read_bytes_total', counters.indexedBytes);
    sink.add('topic_index_failures_total', this.#failures);
    for (const [result, count] of Object.entries(lookups))
      sink.add('topic_index_lookups_total', count, { result });
  }

  /** Calls {@link sweep} at an interval. */
  startSweeping(): void {
    if (this.#closing !== undefined) return;
    this.#sweepTimer = this.#hub.clock.setTimer(SWEEP_INTERVAL_MS, () => {
      void this.sweep().then(() => this.startSweeping());
    });
  }

  /** Deletes the spans of deleted records and topics, and of replicas that have left this node. Never rejects. */
  async sweep(): Promise<void> {
    try {
      await this.#loadStoredPartitions();
    } catch (error) {
      this.#onStoreError(error);
    }
    for (const [partition, index] of this.#partitions) {
      if (index.isValid) await index.maintain();
      else this.#forget(partition);
    }
  }

  /** Stores the open spans. Call before the logs close. Idempotent, and never rejects. */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    const { budget, store } = this.#context;
    const clock = this.#hub.clock.realTime ?? this.#hub.clock;
    this.#sweepTimer?.cancel();
    this.#follower?.close();
    for (const unsubscribe of this.#subscriptions) unsubscribe?.();
    const irreplaceable = [...this.#partitions.values()].flatMap((index) => index.irreplaceableSpans);
    await withDeadline(clock, CLOSE_WAIT_MS, budget.storeAll(SMALL_LOG_BYTES, irreplaceable));
    for (const partition of this.#partitions.keys()) this.#forget(partition);
    await store.close().catch((error: unknown) => this.#report(error));
  }

  /** Visits the manifests from last to first, and deletes those without a replica. */
  async #loadStoredPartitions(): Promise<void> {
    const { store } = this.#context;
    const { topics, cluster } = this.#hub;
    for (let name = await store.floor('\xff'); name !== undefined && this.#closing === undefined;) {
      const [topicId = '', number] = name.split(' ');
      const partition = topics.getById(topicId)?.partitions[Number(number)];
      const index = partition && this.#indexOf(partition);
      const isAssigned =
        partition && cluster.replicasOf(partition.topic, partition.partition).includes(cluster.nodeId);
      const manifest = manifestName({ topicId, partition: Number(number) });
      if (!name.startsWith(manifest)) return this.#removeAll();
      await (index !== undefined || isAssigned ? index?.loading : store.clear(manifest));
      name = await store.floor(manifest.trimEnd());
    }
  }

  get #storedBytes(): number {
    return sum(this.#partitions.values(), ({ storedBytes }) => storedBytes);
  }

  #routingHash(): string {
    const { mapping } = this.#hub;
    const { version } = mapping.mappings;
    if (this.#routing?.version !== version) this.#routing = { version, hash: hashRouting(mapping.routing) };
    return this.#routing.hash;
  }

  #indexOf(partition: Partition): PartitionIndex | undefined {
    if (this.#closing !== undefined) return undefined;
    const known = this.#partitions.get(partition);
    if (known?.isValid) return known;
    this.#forget(partition);
    const local = partition as LocalPartition;
    if (local.log === undefined || partition.deleted || partition.openError !== undefined) return undefined;
    const index = new PartitionIndex(this.#context, local, local.log, this.#routingHash());
    this.#partitions.set(partition, index);
    return index;
  }

  #forget(partition: Partition): void {
    this.#partitions.get(partition)?.close();
    this.#partitions.delete(partition);
  }

  #clearCaches(): void {
    this.#context.stored.clearCache();
    this.#context.results.clear();
  }

  #removeAll(): void {
    for (const partition of this.#partitions.keys()) this.#forget(partition);
    this.#clearCaches();
    this.#context.store.removeAll().catch((error: unknown) => this.#report(error));
  }

  #onStoreError(error: unknown): void {
    if (errorCodeOf(error) === 'closed') return;
    this.#report(error);
    // A damaged file would also fail LevelDB's compactions, so no part of the database is kept.
    if (errorCodeOf(error) === 'corrupt') this.#removeAll();
  }

  #report(error: unknown): void {
    this.#failures++;
    this.#hub.log.warn('mqtt-backlog-not-indexed', { error });
  }
}
