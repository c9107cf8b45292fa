// Keeps this node's retained index current in a cluster. A partition's leader copies its changes to the table, which
// every node follows, so a reader waits first for those leaders and then for its own index.
import { CoalescedWork } from '../../../../../storage/base/coalesced-work.ts';
import { mapConcurrently } from '../../../../../storage/base/concurrently.ts';
import { nextTurn } from '../../../../../storage/base/event-loop.ts';
import type { Scope } from '../../../../mapping/scopes.ts';
import type {
  AppendRejected,
  Hub,
  MultiNode,
  Partition,
  Published,
  TopicView,
} from '../../../../port/index.ts';
import {
  checkpointRecord,
  type IndexingOptions,
  type RetainedIndexing,
} from '../../../delivery/retained/indexing.ts';
import {
  RETAINED_TABLE,
  type RetainedChange,
  type RetainedTable,
} from '../../../delivery/retained/retained-table.ts';
import type { IndexBacklog } from '../../../delivery/retained/snapshots.ts';
import type { SourcePartition } from '../../../delivery/retained/topic-index.ts';
import { ForwardedWrites } from './forwarded-writes.ts';
import { LeaderTailers } from './leader-tailers.ts';

const WAIT_METHOD = 'mqtt.retained.wait';
const PUBLISHER_TIMEOUT_MS = 15_000;
const READER_TIMEOUT_MS = 5000;
const CONCURRENT_WAITS_MAX = 256;

interface WaitRequest extends SourcePartition {
  readonly leaderEpoch: number;
  /** The record to wait for. If undefined, all readable records. */
  readonly offset: number | undefined;
}

type Result = Published | AppendRejected;

const NOT_RETAINED: AppendRejected = {
  refused: 'timeout',
  message: 'The message was stored but is not retained yet',
  isUncertain: true,
};
const UNCONFIRMED: AppendRejected = {
  refused: 'not-leader',
  message: `A partition of ${RETAINED_TABLE} is unavailable`,
};

export class ClusterIndexing implements RetainedIndexing {
  readonly #hub: Hub;
  readonly #multiNode: MultiNode;
  readonly #table: RetainedTable;
  readonly #writes: ForwardedWrites;
  readonly #tailers: LeaderTailers;
  readonly #catchUps = new WeakMap<Scope, CoalescedWork<void>>();
  readonly #tableRefreshes = new CoalescedWork(() => this.#refreshTable());
  /** The function that stops listening to each partition. */
  readonly #watched = new Map<Partition, () => void>();
  /** The partitions that have advanced since the index last included them. */
  readonly #advanced = new Set<Partition>();
  /** A copy of the high watermarks, which snapshots share until one changes. */
  #endOffsets: ReadonlyMap<Partition, number> | undefined;
  /** The table's partitions that the last catch-up could not confirm. Their messages may be stale, and are withheld. */
  #unconfirmed: readonly number[] = [];
  /** Set during the turn in which {@link prepare} resolves, to the index's version when it began. */
  #prepared: { readonly version: number } | undefined;
  /** The partitions whose end the last refresh could not learn. */
  #unavailable: ReadonlySet<Partition> = new Set();
  #stopSteps: (() => void)[] = [];

  constructor(multiNode: MultiNode, options: IndexingOptions) {
    this.#hub = options.hub;
    this.#multiNode = multiNode;
    this.#table = options.table;
    this.#writes = new ForwardedWrites({ ...options, multiNode });
    this.#tailers = new LeaderTailers({ ...options, multiNode, writes: this.#writes });
  }

  async start(): Promise<void> {
    const { topics } = this.#hub;
    this.#stopSteps = [
      this.#writes.close,
      topics.onChange(({ kind, topic }) => (kind === 'deleted' ? this.#unwatch(topic) : this.#watch(topic))),
      this.#multiNode.peers.handle(WAIT_METHOD, (request: WaitRequest) => this.#serve(request)),
    ];
    for (const topic of topics.list()) this.#watch(topic);
    // Readers that start at the end of a partition need to know where that is.
    await this.#multiNode.dataPlane.refreshOffsets();
  }

  isSettled(scope: Scope): boolean {
    return this.#prepared !== undefined && this.#advancedIn(scope).length === 0;
  }

  /** The record is committed, so it will be retained even if this fails. */
  async waitForOffset(partition: Partition, offset: number): Promise<Result> {
    const result = (await this.#askLeader(partition, offset, PUBLISHER_TIMEOUT_MS)) ?? NOT_RETAINED;
    return result.refused === undefined ? result : { ...result, isUncertain: true };
  }

  /** Without the barrier, a replaced leader that lacks the latest records could answer. */
  async confirmCopied(partition: Partition): Promise<Result> {
    const endOffset = await this.#multiNode.dataPlane.commitTail(partition);
    return endOffset === undefined ? NOT_RETAINED : this.waitForOffset(partition, endOffset - 1);
  }

  async confirmTable(): Promise<boolean> {
    await this.#tableRefreshes.run();
    return this.#unconfirmed.length === 0;
  }

  async settled(scope: Scope): Promise<void> {
    const unavailable = await this.#multiNode.dataPlane.refreshScope(scope);
    const others = [...this.#unavailable].filter((partition) => !partition.deleted && !scope.has(partition));
    this.#unavailable = new Set([...others, ...unavailable]);
    await this.#catchUp(scope);
  }

  /**
   * The index can get ahead of the offsets at which the subscription will start. An open snapshot keeps the values that
   * are replaced meanwhile, so that the subscriber does not receive a newer value before older ones.
   */
  async prepare(scope: Scope): Promise<void> {
    const { version } = this.#table.index;
    const indexed = this.settled(scope);
    const snapshot = this.#table.snapshots.open({ endOffsets: new Map(), indexed });
    await indexed;
    const prepared = { version: Math.min(version, this.#prepared?.version ?? version) };
    this.#prepared = prepared;
    void nextTurn().then(() => {
      snapshot.close();
      if (this.#prepared === prepared) this.#prepared = undefined;
    });
  }

  /** Entries after `indexVersion` may be ahead of this node's offsets, also in a later turn than {@link prepare}. */
  backlog(scope: Scope, indexVersion = this.#prepared?.version): IndexBacklog {
    const { topics } = this.#hub;
    const unavailable = this.#unavailable;
    const unconfirmedAtStart = this.#unconfirmed;
    this.#endOffsets ??= new Map(
      [...this.#watched.keys()].map((partition) => [partition, partition.highWatermark]),
    );
    const endOffsets = this.#endOffsets;
    const get = ({ topicId, partition }: SourcePartition): number | undefined => {
      const handle = topics.getById(topicId)?.partitions[partition];
      // No later value can follow from a deleted or offline partition.
      const hasEnded = handle === undefined || unavailable.has(handle);
      return hasEnded ? Number.POSITIVE_INFINITY : endOffsets.get(handle);
    };
    return {
      endOffsets: { get },
      indexed: this.isSettled(scope) ? undefined : this.#catchUp(scope),
      version: indexVersion,
      isWithheld: (statePartition) => this.#unconfirmed.includes(statePartition),
      mayBeStale: ({ statePartition }) => unconfirmedAtStart.includes(statePartition),
    };
  }

  /** A deletion selects its topics from the index, so it would miss some if the index is stale. */
  async store(changes: readonly RetainedChange[]): Promise<undefined | AppendRejected> {
    const hasOnlyMarks = changes.length > 0 && changes.every(({ value }) => value !== null);
    if (this.#unconfirmed.length > 0 && !hasOnlyMarks) return UNCONFIRMED;
    return this.#table.write(changes, this.#writes.writerFor());
  }

  async close(): Promise<void> {
    for (const stop of [...this.#stopSteps, ...this.#watched.values()]) stop();
    this.#tailers.close();
  }

  #watch({ internal, partitions }: TopicView): void {
    for (const partition of internal ? [] : partitions) {
      if (this.#watched.has(partition)) continue;
      let highWatermark = 0;
      const update = (): void => {
        this.#tailers.update(partition);
        if (partition.highWatermark === highWatermark) return;
        highWatermark = partition.highWatermark;
        this.#advanced.add(partition);
        this.#endOffsets = undefined;
      };
      this.#watched.set(partition, partition.onAdvance(update));
      update();
    }
  }

  #unwatch({ topicId, partitions }: TopicView): void {
    for (const partition of partitions) {
      this.#watched.get(partition)?.();
      this.#watched.delete(partition);
      this.#advanced.delete(partition);
    }
    const sources = [...this.#table.positions.keys()].filter((source) => source.topicId === topicId);
    // This succeeds on the one node that leads the checkpoints' partition.
    void this.#table.writeInternal(sources.map((source) => checkpointRecord(source, null)));
  }

  #advancedIn(scope: Scope): Partition[] {
    if (scope.isEverything) return [...this.#advanced];
    return scope.partitions.filter((partition) => this.#advanced.has(partition));
  }

  #catchUp(scope: Scope): Promise<void> {
    const work = this.#catchUps.getOrInsertComputed(
      scope,
      () => new CoalescedWork(() => this.#indexChanges(scope)),
    );
    return work.run();
  }

  /** Indexes the changes below the high watermarks that this node knows. Those of an unavailable partition stay pending. */
  async #indexChanges(scope: Scope): Promise<void> {
    const { clock } = this.#hub;
    const deadlineMs = clock.monotonic() + READER_TIMEOUT_MS;
    const copiedEnds = new Map<Partition, number>();
    await mapConcurrently(this.#advancedIn(scope), CONCURRENT_WAITS_MAX, async (partition) => {
      const { highWatermark } = partition;
      const result = await this.#askLeader(partition, undefined, deadlineMs - clock.monotonic());
      if (result !== undefined && result.refused === undefined) copiedEnds.set(partition, highWatermark);
    });
    await this.#tableRefreshes.run();
    for (const [partition, end] of copiedEnds)
      if (partition.highWatermark === end) this.#advanced.delete(partition);
  }

  async #refreshTable(): Promise<void> {
    const { topics, log } = this.#hub;
    const stale = await this.#multiNode.dataPlane.refreshOffsets(RETAINED_TABLE);
    const unconfirmed: number[] = [];
    for (const handle of topics.get(RETAINED_TABLE)!.partitions) {
      if (stale.includes(handle) || !(await this.#table.whenApplied(handle.partition, handle.highWatermark)))
        unconfirmed.push(handle.partition);
    }
    if (unconfirmed.length > this.#unconfirmed.length)
      log.warn('mqtt-retained-withheld', { partitions: unconfirmed });
    this.#unconfirmed = unconfirmed;
  }

  #askLeader(handle: Partition, offset: number | undefined, timeoutMs: number): Promise<Result | undefined> {
    const { topicId, partition } = handle;
    return this.#multiNode.dataPlane.askLeader<WaitRequest, Result>(
      handle,
      WAIT_METHOD,
      (leaderEpoch) => ({ topicId, partition, leaderEpoch, offset }),
      timeoutMs,
    );
  }

  async #serve({ topicId, partition, leaderEpoch, offset }: WaitRequest): Promise<Result | undefined> {
    const handle = this.#hub.topics.getById(topicId)?.partitions[partition];
    const tailer = handle?.leaderEpoch === leaderEpoch ? this.#tailers.tailerOf(handle) : undefined;
    if (tailer === undefined) return undefined;
    const result = await tailer.waitForOffset(offset);
    const isDeposed =
      result.refused === 'fenced-epoch' || this.#tailers.tailerOf(tailer.partition) !== tailer;
    return isDeposed ? undefined : result;
  }
}
