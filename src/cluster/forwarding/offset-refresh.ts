// Brings this node's view of topics and offsets up to date, so that a read sees every write acknowledged before it.
//
// After a linearizable read of the metadata, each such write belongs to a known leader epoch or an earlier one. A leader
// that has committed its epoch's start has them all below its high watermark, so no barrier is needed. If that read fails,
// a known leader may have been replaced: state topics then need the barrier, and other topics' offsets may lag.
import type { Partition, Topics, TopicView } from '../../../protocols/port/index.ts';
import { CoalescedWork } from '../../../storage/base/coalesced-work.ts';
import { delay, withDeadline } from '../../../storage/base/timeout.ts';
import type { ForwardingContext } from './context.ts';
import { LEADER_TIMEOUT_MS, REFRESH_CHECK_MS, retryDelayMs } from './limits.ts';
import type { OffsetSource } from './offset-source.ts';
import type { PartitionProxy } from './partition-proxy.ts';

interface RefreshParts {
  readonly topics: Topics;
  readonly sources: ReadonlyMap<number, OffsetSource>;
  proxyOf(partition: Partition): PartitionProxy | undefined;
}

/** A topic or a scope. */
type PartitionGroup = Pick<TopicView, 'partitions'>;
type Refresh = CoalescedWork<readonly Partition[]>;

export class OffsetRefresh {
  readonly #context: ForwardingContext;
  readonly #parts: RefreshParts;
  readonly #ofAllTopics: Refresh;
  readonly #byGroup = new WeakMap<PartitionGroup, Refresh>();
  /** The leader epoch in which a partition last timed out. Until it answers again, it delays a refresh only briefly. */
  readonly #timedOutEpochs = new WeakMap<PartitionProxy, number>();
  #isEtcdReachable = true;

  constructor(context: ForwardingContext, parts: RefreshParts) {
    this.#context = context;
    this.#parts = parts;
    this.#ofAllTopics = new CoalescedWork(() =>
      this.#refresh(parts.topics.list().flatMap(({ internal, partitions }) => (internal ? [] : partitions))),
    );
  }

  /** See {@link DataPlane.refreshOffsets}. */
  async run(name: string | undefined): Promise<readonly Partition[]> {
    const isSynced = await this.#syncMetadata();
    if (name === undefined) return this.#ofAllTopics.run();
    const topic = this.#parts.topics.get(name);
    if (topic === undefined) return [];
    const refresh = this.#refreshOf(topic);
    if (isSynced || !topic.internal) return refresh.run();
    const confirmedEnds = await Promise.all(
      topic.partitions.map((partition) => this.#parts.proxyOf(partition)?.commitTail(0)),
    );
    const stale = await refresh.run();
    return topic.partitions.filter(
      (partition, index) => confirmedEnds[index] === undefined || stale.includes(partition),
    );
  }

  /** See {@link DataPlane.refreshScope}. */
  async runFor(scope: PartitionGroup): Promise<readonly Partition[]> {
    await this.#syncMetadata();
    return this.#refreshOf(scope).run();
  }

  #refreshOf(group: PartitionGroup): Refresh {
    const refresh = this.#byGroup.get(group) ?? new CoalescedWork(() => this.#refresh(group.partitions));
    this.#byGroup.set(group, refresh);
    return refresh;
  }

  /** Returns whether the metadata is current. While etcd is down, readers should not each wait for its timeout. */
  async #syncMetadata(): Promise<boolean> {
    const { metadata, clock } = this.#context;
    const syncing = metadata.sync().then((isSynced) => {
      this.#isEtcdReachable = isSynced;
      return isSynced;
    });
    return (
      (await (this.#isEtcdReachable ? syncing : withDeadline(clock, REFRESH_CHECK_MS, syncing))) === true
    );
  }

  async #refresh(partitions: readonly Partition[]): Promise<readonly Partition[]> {
    const { clock } = this.#context;
    const deadlineMs = clock.monotonic() + LEADER_TIMEOUT_MS;
    const answered = new Set<OffsetSource>();
    let stale = partitions.flatMap((partition) => this.#parts.proxyOf(partition) ?? []);
    for (let failures = 0; ; failures++) {
      await withDeadline(clock, REFRESH_CHECK_MS, this.#pullLeaders(stale, answered));
      stale = stale.filter((proxy) => {
        if (!this.#isCurrent(proxy, answered)) return true;
        this.#timedOutEpochs.delete(proxy);
        return false;
      });
      if (clock.monotonic() >= deadlineMs)
        for (const proxy of stale) this.#timedOutEpochs.set(proxy, proxy.route.leaderEpoch);
      if (!stale.some((proxy) => this.#mayBecomeCurrent(proxy)))
        return stale.map(({ route }) => route.handle);
      await delay(clock, retryDelayMs(failures));
    }
  }

  #pullLeaders(proxies: readonly PartitionProxy[], answered: Set<OffsetSource>): Promise<unknown> {
    const sources = new Set(proxies.map(({ route }) => this.#parts.sources.get(route.leader)));
    return Promise.all(
      [...sources].map(async (source) => {
        if (source !== undefined && (await source.pull())) answered.add(source);
      }),
    );
  }

  #isCurrent({ route, isReportComplete }: PartitionProxy, answered: ReadonlySet<OffsetSource>): boolean {
    const { handle, leader } = route;
    if (handle.deleted) return true;
    if (leader === this.#context.nodeId) return handle.isLeader && handle.isEpochCommitted;
    const source = this.#parts.sources.get(leader);
    return source !== undefined && answered.has(source) && isReportComplete;
  }

  #mayBecomeCurrent(proxy: PartitionProxy): boolean {
    const { isOffline, leaderEpoch } = proxy.route;
    return !this.#context.isClosed && !isOffline && this.#timedOutEpochs.get(proxy) !== leaderEpoch;
  }
}
