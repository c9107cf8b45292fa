// On a single node, runs a retained tailer for each partition. Their positions are checkpointed periodically and at
// shutdown, which bounds the log that crash recovery reads again. A message that replaces another is written to the
// table only by the next checkpoint. Until then its source record is the durable copy, and must not be removed.

import { CoalescedWork } from '../../../../storage/base/coalesced-work.ts';
import { LazySet } from '../../../../storage/base/lazy-map.ts';
import type { Scope } from '../../../mapping/scopes.ts';
import type { AppendRejected, Hub, Partition, Published, Timer, TopicView } from '../../../port/index.ts';
import {
  CHECKPOINT_BYTES,
  CHECKPOINT_INTERVAL_MS,
  checkpointRecord,
  type IndexingOptions,
  type RetainedIndexing,
} from '../../delivery/retained/indexing.ts';
import { MARKER_KEY, MARKER_VALUE } from '../../delivery/retained/retained-record.ts';
import {
  RETAINED_TABLE,
  type RetainedChange,
  type RetainedTable,
  type RetainedUpdate,
} from '../../delivery/retained/retained-table.ts';
import type { IndexBacklog } from '../../delivery/retained/snapshots.ts';
import { RetainedTailer, type RetainedTailerOptions } from '../../delivery/retained/tailer.ts';
import type { SourcePartition } from '../../delivery/retained/topic-index.ts';

const MARKER_PARTITION_KEY = '';
const RELOADING: AppendRejected = { refused: 'storage', message: 'The retained messages are being reloaded' };

export class RetainedTailers implements RetainedIndexing {
  readonly #hub: Hub;
  readonly #table: RetainedTable;
  readonly #options: RetainedTailerOptions;
  readonly #tailers = new Map<Partition, RetainedTailer>();
  /** Tailers that may have unprocessed records. */
  readonly #laggingTailers = new LazySet<RetainedTailer>();
  /** Tailers that have advanced since the last checkpoint. */
  readonly #advancedTailers = new Set<RetainedTailer>();
  /** State partitions that are being loaded again, because a failed flush lost deferred changes. */
  readonly #reloadingPartitions = new Set<number>();
  /** State partitions that have been unloaded since the last rewind, and may therefore hold older messages. */
  readonly #stalePartitions = new Set<number>();
  /** Sources with messages that no checkpoint has covered. The value changes with every such write. */
  readonly #heldSources = new Map<SourcePartition, number>();
  /** Sources that have been unreadable since a crash. Their logs may hold newer messages than the table. */
  readonly #unrecoveredSources = new Set<SourcePartition>();
  /** Records below this offset may be removed at any time, so their messages are written at once. */
  readonly #removalEnds = new WeakMap<SourcePartition, number>();
  /** One at a time, so that an older position never overwrites a newer one. */
  readonly #checkpoints = new CoalescedWork(() => this.#checkpoint());
  readonly #recover: IndexingOptions['recover'];
  #reloadCount = 0;
  #bytesSinceCheckpoint = 0;
  #timer: Timer | undefined;
  #isCheckpointing = false;
  #stopListening: () => void = () => undefined;
  #closed = false;

  constructor({ hub, table, rules, recover }: IndexingOptions) {
    this.#recover = recover;
    this.#hub = hub;
    this.#table = table;
    this.#options = {
      hub,
      cursor: hub.cursor(),
      ...rules,
      write: (changes) => this.#write(changes),
      onOpened: ({ source }) => this.#unrecoveredSources.delete(source),
      onBehind: (tailer) => this.#laggingTailers.add(tailer),
      onMoved: (tailer, bytes) => this.#onMoved(tailer, bytes),
    };
  }

  /** Resolves when crash recovery has finished or failed. */
  async start(): Promise<void> {
    this.#stopListening = this.#hub.topics.onChange(({ kind, topic }) => {
      if (kind === 'deleted') this.#remove(topic);
      else this.#add(topic);
    });
    // The marker is also missing if its partition failed to load. Skipping records would then lose unwritten messages.
    if (!this.#table.hasMarker && this.#table.leads(MARKER_PARTITION_KEY)) await this.#skipExistingRecords();
    for (const topic of this.#hub.topics.list()) this.#add(topic);
    for (const { partition, source } of this.#tailers.values())
      if (partition.openError !== undefined && this.#hub.settings.followsCrash)
        this.#unrecoveredSources.add(source);
    this.#removeStaleCheckpoints();
    this.#table.onPartitionState = (partition, isServing) => this.#onPartitionState(partition, isServing);
    this.#hub.guardRemovals((log, endOffset) => this.#beforeRemoval(log, endOffset));
    await this.settled();
  }

  waitForOffset(partition: Partition, offset: number): Promise<Published | AppendRejected> {
    return this.#tailers.get(partition)?.waitForOffset(offset) ?? Promise.resolve({});
  }

  isSettled(scope: Scope): boolean {
    return this.settled(scope) === undefined;
  }

  /** Resolves when the scope's tailers, or all, have caught up. Returns undefined if they already have. */
  settled(scope?: Scope): Promise<unknown> | undefined {
    return this.#awaitLagging(scope, (tailer) => tailer.settled());
  }

  #awaitLagging(
    scope: Scope | undefined,
    wait: (tailer: RetainedTailer) => Promise<unknown>,
  ): Promise<unknown> | undefined {
    const catchUps: Promise<unknown>[] = [];
    for (const tailer of this.#laggingTailers)
      if (tailer.isBehind && scope?.has(tailer.partition) !== false) catchUps.push(wait(tailer));
    return catchUps.length === 0 ? undefined : Promise.all(catchUps);
  }

  /** Returns undefined if the index is current. */
  backlog(scope: Scope): IndexBacklog | undefined {
    const settled = this.#awaitLagging(scope, (tailer) => tailer.settledAfterRetry());
    if (settled === undefined && this.#stalePartitions.size + this.#unrecoveredSources.size === 0)
      return undefined;
    const endOffsets = new Map<SourcePartition, number>();
    for (const { source, partition } of this.#laggingTailers) endOffsets.set(source, partition.highWatermark);
    const stalePartitions = [...this.#stalePartitions];
    const staleSources = new Set(this.#unrecoveredSources);
    const indexed = settled?.then(() => {
      for (const tailer of this.#laggingTailers)
        if (tailer.isRecoveryBlocked) staleSources.add(tailer.source);
    });
    return {
      endOffsets,
      indexed,
      staleSources,
      isWithheld: (partition) => stalePartitions.includes(partition),
    };
  }

  isOutdated(source: SourcePartition): boolean {
    return this.#unrecoveredSources.has(source);
  }

  async store(changes: readonly RetainedChange[]): Promise<undefined | AppendRejected> {
    const failure = await this.#table.write(changes);
    return failure ?? this.#checkpoints.run();
  }

  /** Writes a final checkpoint, so that the next start reads nothing. */
  async close(): Promise<void> {
    if (this.#closed) return;
    this.#closed = true;
    this.#stopListening();
    this.#timer?.cancel();
    for (const tailer of this.#tailers.values()) tailer.close();
    await this.#checkpoints.run();
  }

  async #write(changes: readonly RetainedChange[]): Promise<undefined | AppendRejected> {
    const remaining: RetainedChange[] = [];
    // A change in memory must not overtake an earlier one that is written.
    const writtenTopics = new Set<string>();
    let source: SourcePartition | undefined;
    let replayStart = 0;
    for (const change of changes) {
      if (isUpdate(change) && change.source !== source) {
        source = change.source;
        replayStart = this.#replayStartOf(source);
      }
      const mayDefer = isUpdate(change) && change.sourceOffset >= replayStart;
      if (mayDefer && !writtenTopics.has(change.topic) && this.#table.replaceInMemory(change)) continue;
      remaining.push(change);
      writtenTopics.add(change.topic);
    }
    if (source !== undefined && remaining.length < changes.length)
      this.#heldSources.set(source, (this.#heldSources.get(source) ?? 0) + 1);
    if (this.#table.isWriteBackDue) this.#checkpointUnlessRunning();
    return remaining.length === 0 ? undefined : this.#table.write(remaining);
  }

  /** The first offset that recovery is certain to read. A checkpoint can exceed the end of a log that lost its tail. */
  #replayStartOf(source: SourcePartition): number {
    if (!this.#table.hasMarker) return Number.POSITIVE_INFINITY;
    return Math.max(this.#table.positions.get(source) ?? 0, this.#removalEnds.get(source) ?? 0);
  }

  /** Makes the table independent of the records below `endOffset`. If that fails, returns their last checkpoint. */
  async #beforeRemoval({ topicId, partition }: SourcePartition, endOffset: number): Promise<number> {
    const handle = this.#hub.topics.getById(topicId)?.partitions[partition];
    const tailer = handle && this.#tailers.get(handle);
    if (tailer === undefined) return endOffset;
    const { source } = tailer;
    this.#removalEnds.set(source, Math.max(endOffset, this.#removalEnds.get(source) ?? 0));
    const checkpointed = (): number => this.#table.positions.get(source) ?? 0;
    if (checkpointed() >= endOffset) return endOffset;
    // The tailer would skip removed records, and their publishes be acknowledged without a copy. A read error ends the
    // wait, so that a corrupt segment can expire.
    if (tailer.isBehind) await tailer.settled();
    if (tailer.isRecoveryBlocked) return checkpointed();
    if (!this.#heldSources.has(source)) return endOffset;
    const failure = await this.#checkpoints.run();
    return failure === undefined && this.#tailers.get(tailer.partition) === tailer
      ? endOffset
      : checkpointed();
  }

  #onPartitionState(partition: number, isServing: boolean): void {
    this.#reloadCount++;
    this.#stalePartitions.add(partition);
    if (isServing) this.#reloadingPartitions.delete(partition);
    else this.#reloadingPartitions.add(partition);
    if (this.#reloadingPartitions.size === 0 && !this.#closed) this.#recover(() => this.#rewind());
  }

  /** Restarts every tailer at its checkpoint, as after a crash. */
  #rewind(): Promise<unknown> | undefined {
    for (const tailer of this.#tailers.values()) tailer.close(RELOADING);
    this.#tailers.clear();
    this.#laggingTailers.clear();
    this.#stalePartitions.clear();
    for (const topic of this.#hub.topics.list()) this.#add(topic);
    return this.settled();
  }

  #add(topic: TopicView): void {
    if (topic.internal) return;
    for (const partition of topic.partitions) {
      if (this.#tailers.has(partition)) continue;
      const source = this.#table.internSource(topic.topicId, partition.partition);
      const position = this.#table.positions.get(source) ?? partition.logStartOffset;
      // The end of a partition whose volume is offline is not known yet.
      const fromOffset =
        partition.openError === undefined ? Math.min(position, partition.highWatermark) : position;
      const tailer = new RetainedTailer(partition, source, fromOffset, this.#options);
      this.#tailers.set(partition, tailer);
    }
  }

  #remove(topic: TopicView): void {
    const records = [];
    for (const partition of topic.partitions) {
      const tailer = this.#tailers.get(partition);
      if (tailer === undefined) continue;
      tailer.close();
      this.#tailers.delete(partition);
      this.#advancedTailers.delete(tailer);
      this.#laggingTailers.delete(tailer);
      this.#unrecoveredSources.delete(tailer.source);
      if (this.#table.positions.has(tailer.source)) records.push(checkpointRecord(tailer.source, null));
    }
    if (records.length > 0) void this.#table.writeInternal(records); // on failure, the next start cleans up
  }

  /** A new table ignores existing records, except those from the first open transaction onwards. */
  async #skipExistingRecords(): Promise<void> {
    const records = [];
    // A cluster's table has no marker either, but is not new: it reads a partition without a checkpoint from the start.
    const isNew = !this.#hub.settings.topicsFromCluster?.includes(RETAINED_TABLE);
    for (const topic of isNew ? this.#hub.topics.list() : []) {
      if (topic.internal) continue;
      for (const { partition, lastStableOffset } of topic.partitions) {
        if (lastStableOffset === 0) continue;
        records.push(checkpointRecord(this.#table.internSource(topic.topicId, partition), lastStableOffset));
      }
    }
    const failure = await this.#table.writeInternal(records);
    if (failure === undefined) {
      await this.#table.writeInternal([
        { partitionKey: MARKER_PARTITION_KEY, key: MARKER_KEY, value: MARKER_VALUE },
      ]);
    }
  }

  #removeStaleCheckpoints(): void {
    const tailedSources = new Set([...this.#tailers.values()].map(({ source }) => source));
    const records = [];
    for (const source of this.#table.positions.keys()) {
      if (!tailedSources.has(source)) records.push(checkpointRecord(source, null));
    }
    if (records.length > 0) void this.#table.writeInternal(records); // on failure, the next start cleans up
  }

  #onMoved(tailer: RetainedTailer, bytes: number): void {
    if (this.#laggingTailers.size > 0 && !tailer.isBehind) this.#laggingTailers.delete(tailer);
    this.#advancedTailers.add(tailer);
    this.#bytesSinceCheckpoint += bytes;
    if (this.#bytesSinceCheckpoint >= CHECKPOINT_BYTES) this.#checkpointUnlessRunning();
    if (this.#advancedTailers.size > 0) this.#scheduleCheckpoint();
  }

  #scheduleCheckpoint(): void {
    if (this.#closed) return;
    this.#timer ??= this.#hub.clock.setTimer(CHECKPOINT_INTERVAL_MS, () => void this.#checkpoints.run());
  }

  #checkpointUnlessRunning(): void {
    if (!this.#isCheckpointing) void this.#checkpoints.run(); // never rejects
  }

  async #checkpoint(): Promise<undefined | AppendRejected> {
    this.#timer?.cancel();
    this.#timer = undefined;
    if (this.#advancedTailers.size === 0 && this.#heldSources.size === 0) return undefined;
    // Positions from before a rewind cover changes that were lost.
    if (this.#reloadingPartitions.size > 0) return RELOADING;
    const advancedTailers = [...this.#advancedTailers].filter(
      (tailer) => this.#tailers.get(tailer.partition) === tailer,
    );
    this.#advancedTailers.clear();
    this.#bytesSinceCheckpoint = 0;
    this.#isCheckpointing = true;
    const failure = await this.#writeCheckpoint(advancedTailers);
    this.#isCheckpointing = false;
    if (failure === undefined) return undefined;
    for (const tailer of advancedTailers) this.#advancedTailers.add(tailer);
    this.#scheduleCheckpoint();
    return failure;
  }

  /** Writes the unwritten messages, and then the positions that they cover. */
  async #writeCheckpoint(tailers: readonly RetainedTailer[]): Promise<undefined | AppendRejected> {
    const records = tailers.map(({ source, position }) => checkpointRecord(source, position));
    const heldSources = [...this.#heldSources];
    const reloadCount = this.#reloadCount;
    const failure =
      (await this.#table.writeBack()) ??
      (reloadCount === this.#reloadCount ? await this.#table.writeInternal(records) : RELOADING);
    if (failure !== undefined) {
      if (heldSources.length > 0) this.#hub.log.error('mqtt-retained-not-written', { ...failure });
      return failure;
    }
    for (const [source, writeCount] of heldSources)
      if (this.#heldSources.get(source) === writeCount) this.#heldSources.delete(source);
    return undefined;
  }
}

function isUpdate(change: RetainedChange): change is RetainedUpdate {
  return 'source' in change;
}
