// On a single node, runs a retained tailer for each partition. Their positions are checkpointed periodically and at
// shutdown, which bounds the log that crash recovery reads again.
import type { AppendRejected, Hub, Partition, Published, Timer, TopicView } from '../../port/index.ts';
import {
  CHECKPOINT_BYTES,
  CHECKPOINT_INTERVAL_MS,
  checkpointRecord,
  type IndexingOptions,
  type RetainedIndexing,
} from '../retained/indexing.ts';
import { MARKER_KEY, MARKER_VALUE } from '../retained/retained-record.ts';
import type { RetainedChange, RetainedTable } from '../retained/retained-table.ts';
import type { IndexBacklog } from '../retained/snapshots.ts';
import { RetainedTailer, type RetainedTailerOptions } from '../retained/tailer.ts';
import type { SourcePartition } from '../retained/topic-index.ts';

const RELOADING: AppendRejected = { refused: 'storage', message: 'The retained messages are being reloaded' };

export class RetainedTailers implements RetainedIndexing {
  readonly #hub: Hub;
  readonly #table: RetainedTable;
  readonly #options: RetainedTailerOptions;
  readonly #tailers = new Map<Partition, RetainedTailer>();
  /** Tailers that may have unprocessed records. */
  readonly #laggingTailers = new Set<RetainedTailer>();
  /** Tailers that have advanced since the last checkpoint. */
  readonly #advancedTailers = new Set<RetainedTailer>();
  /** State partitions that are being loaded again, because a failed flush lost deferred changes. */
  readonly #reloadingPartitions = new Set<number>();
  readonly #recover: IndexingOptions['recover'];
  #bytesSinceCheckpoint = 0;
  #timer: Timer | undefined;
  #checkpointWrite: Promise<undefined | AppendRejected> | undefined;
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
      write: (changes) => table.write(changes),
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
    if (!this.#table.hasMarker) await this.#skipExistingRecords();
    for (const topic of this.#hub.topics.list()) this.#add(topic);
    this.#removeStaleCheckpoints();
    this.#table.onPartitionState = (partition, isServing) => this.#onPartitionState(partition, isServing);
    await this.settled();
  }

  waitForOffset(partition: Partition, offset: number): Promise<Published | AppendRejected> {
    return this.#tailers.get(partition)?.waitForOffset(offset) ?? Promise.resolve({});
  }

  get isSettled(): boolean {
    return this.settled() === undefined;
  }

  /** Resolves when all tailers have caught up. Returns undefined if they already have. */
  settled(): Promise<unknown> | undefined {
    const catchUps: Promise<unknown>[] = [];
    for (const tailer of this.#laggingTailers) if (tailer.isBehind) catchUps.push(tailer.settled());
    return catchUps.length === 0 ? undefined : Promise.all(catchUps);
  }

  /** Returns undefined if all tailers have caught up. */
  backlog(): IndexBacklog | undefined {
    const indexed = this.settled();
    if (indexed === undefined) return undefined;
    const endOffsets = new Map<SourcePartition, number>();
    for (const { source, partition } of this.#laggingTailers) endOffsets.set(source, partition.highWatermark);
    return { endOffsets, indexed };
  }

  async delete(changes: readonly RetainedChange[]): Promise<undefined | AppendRejected> {
    const failure = await this.#table.write(changes);
    if (failure !== undefined) return failure;
    while (this.#checkpointWrite !== undefined) await this.#checkpointWrite;
    return this.#checkpoint();
  }

  /** Writes a final checkpoint, so that the next start reads nothing. */
  async close(): Promise<void> {
    if (this.#closed) return;
    this.#closed = true;
    this.#stopListening();
    this.#timer?.cancel();
    for (const tailer of this.#tailers.values()) tailer.close();
    await this.#checkpointWrite;
    await this.#checkpoint();
  }

  #onPartitionState(partition: number, isServing: boolean): void {
    if (isServing) this.#reloadingPartitions.delete(partition);
    else this.#reloadingPartitions.add(partition);
    if (this.#reloadingPartitions.size === 0 && !this.#closed) this.#recover(() => this.#rewind());
  }

  /** Restarts every tailer at its checkpoint, as after a crash. */
  #rewind(): Promise<unknown> | undefined {
    for (const tailer of this.#tailers.values()) tailer.close(RELOADING);
    this.#tailers.clear();
    this.#laggingTailers.clear();
    for (const topic of this.#hub.topics.list()) this.#add(topic);
    return this.settled();
  }

  #add(topic: TopicView): void {
    if (topic.internal) return;
    for (const partition of topic.partitions) {
      if (this.#tailers.has(partition)) continue;
      const source = this.#table.internSource(topic.topicId, partition.partition);
      const position = this.#table.positions.get(source) ?? partition.logStartOffset;
      const fromOffset = Math.min(position, partition.highWatermark);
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
      if (this.#table.positions.has(tailer.source)) records.push(checkpointRecord(tailer.source, null));
    }
    if (records.length > 0) void this.#table.writeInternal(records); // on failure, the next start cleans up
  }

  /** A new table ignores existing records, except those from the first open transaction onwards. */
  async #skipExistingRecords(): Promise<void> {
    const records = [];
    for (const topic of this.#hub.topics.list()) {
      if (topic.internal) continue;
      for (const { partition, lastStableOffset } of topic.partitions) {
        if (lastStableOffset === 0) continue;
        records.push(checkpointRecord(this.#table.internSource(topic.topicId, partition), lastStableOffset));
      }
    }
    const failure = await this.#table.writeInternal(records);
    if (failure === undefined) {
      await this.#table.writeInternal([{ partitionKey: '', key: MARKER_KEY, value: MARKER_VALUE }]);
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
    if (!tailer.isBehind) this.#laggingTailers.delete(tailer);
    this.#advancedTailers.add(tailer);
    this.#bytesSinceCheckpoint += bytes;
    if (this.#bytesSinceCheckpoint >= CHECKPOINT_BYTES)
      void this.#checkpoint(); // never rejects
    else if (!this.#closed) {
      this.#timer ??= this.#hub.clock.setTimer(CHECKPOINT_INTERVAL_MS, () => void this.#checkpoint());
    }
  }

  /** Only one write is in flight, so that an older position never overwrites a newer one. */
  async #checkpoint(): Promise<undefined | AppendRejected> {
    if (this.#checkpointWrite !== undefined) return undefined;
    this.#timer?.cancel();
    this.#timer = undefined;
    if (this.#advancedTailers.size === 0) return undefined;
    // Positions from before a rewind cover changes that were lost.
    if (this.#reloadingPartitions.size > 0) return RELOADING;
    const advancedTailers = [...this.#advancedTailers].filter(
      (tailer) => this.#tailers.get(tailer.partition) === tailer,
    );
    this.#advancedTailers.clear();
    this.#bytesSinceCheckpoint = 0;
    this.#checkpointWrite = this.#table.writeInternal(
      advancedTailers.map(({ source, position }) => checkpointRecord(source, position)),
    );
    const failure = await this.#checkpointWrite;
    this.#checkpointWrite = undefined;
    // A stale checkpoint only makes the next start slower.
    if (failure !== undefined) for (const tailer of advancedTailers) this.#advancedTailers.add(tailer);
    return failure;
  }
}
