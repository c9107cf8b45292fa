// Feeds the last-value index from the logs, and stores its checkpoints. A partition is read when enough has been
// appended to it, when a reader needs its newest records, or before records leave its log. Appends cause no reads
// until the partition is in use: a reader has needed it, or its records can outdate a retained message.

import { mayRun, nextSlice, yieldIfDue } from '../../../../storage/base/scheduler.ts';
import { Semaphore } from '../../../../storage/base/semaphore.ts';
import type {
  ErasedMessages,
  Hub,
  LastValue,
  Partition,
  RecordCursor,
  RecordRange,
  TopicView,
} from '../../../port/index.ts';
import { markCommittedOnly } from '../../../records/committed.ts';
import { countOffsets } from '../../../records/lag.ts';
import { encodeCheckpoint, restoreCheckpoint } from './checkpoint.ts';
import type { LastValueIndex } from './last-value-index.ts';
import type { RetainedValues } from './retained-values.ts';
import type { Source } from './source.ts';

/** A partition is indexed once it has this many new records or bytes. */
const BATCH_RECORDS = 512;
const BATCH_BYTES = 2 * 1024 * 1024;
const READ_BYTES = 256 * 1024;
const READS_MAX = 4;
const RECORDS_PER_CHECK = 256;
/** Log bytes between checkpoints, which a crash makes the hub index again: a minimum, and a multiple of their size. */
const CHECKPOINT_INTERVAL_BYTES = 16 * 1024 * 1024;
const CHECKPOINT_INTERVAL_FACTOR = 16;
const CHECKPOINT_INTERVAL_MS = 10_000;
const TOMBSTONES_PER_SWEEP_MIN = 1024;

interface Follower {
  /** Never reset. A position in the checkpoint carries it across a restart. */
  isInUse: boolean;
  /** The partition is read when it reaches either. */
  dueOffset: number;
  dueBytes: number;
  logStartOffset: number;
  /** The read in progress. Resolves with false if it failed. */
  step: Promise<boolean> | undefined;
  stopListening(): void;
}

export class Indexer {
  readonly index: LastValueIndex;
  /** The log bytes that have been indexed since the start. */
  indexedBytes = 0;
  readonly #hub: Hub;
  readonly #routing: string;
  readonly #retained: RetainedValues;
  readonly #cursor: RecordCursor;
  readonly #followers = new Map<Partition, Follower>();
  readonly #reads = new Semaphore(READS_MAX);
  readonly #stopListening: () => void;
  /** Set while a checkpoint is being restored or encoded. Never rejects. */
  #pause: Promise<unknown> | undefined;
  #sweeping: Promise<void> | undefined;
  #isSweepDue = false;
  /** Whether retained messages may lack rows, because their records left the log before they were indexed. */
  #lacksRetained = true;
  #addingRetained: Promise<void> | undefined;
  #saving: Promise<void> | undefined;
  #backfills = 0;
  /** `indexedBytes` at the latest checkpoint. */
  #savedBytes = 0;
  #checkpointBytes = 0;
  #savedAtMs: number;
  #isClosed = false;

  /**
   * @param routing describes every setting that determines a record's MQTT topic
   * @param previousClosed resolves when the replaced indexer has stored its checkpoint
   */
  constructor(
    hub: Hub,
    index: LastValueIndex,
    routing: string,
    retained: RetainedValues,
    previousClosed: Promise<void>,
  ) {
    this.index = index;
    this.#retained = retained;
    this.#hub = hub;
    this.#routing = routing;
    this.#cursor = hub.cursor();
    this.#savedAtMs = hub.clock.monotonic();
    this.#stopListening = hub.topics.onChange(({ kind, topic }) => {
      if (kind === 'deleted') for (const partition of topic.partitions) this.#unfollow(partition);
      else this.#follow(topic);
    });
    for (const topic of hub.topics.list()) this.#follow(topic);
    void this.#backfill(this.#paused(this.#restore(previousClosed)).then(() => retained.confirmLoaded()));
  }

  /** Whether the records that existed at the start, at a truncation or at a first use are still being read. */
  get isBackfilling(): boolean {
    return this.#backfills > 0;
  }

  /** The committed records that the partitions in use have yet to index. */
  get unindexedRecords(): number {
    let count = 0;
    for (const { partition, nextOffset } of this.index.sources.values())
      if (this.#isInUse(partition)) count += countOffsets(partition, nextOffset, partition.lastStableOffset);
    return count;
  }

  /** The offsets up to which records are committed now. */
  ends(partitions: Iterable<Partition> = this.#followers.keys()): Map<Partition, number> {
    const ends = new Map<Partition, number>();
    for (const partition of partitions) ends.set(partition, partition.lastStableOffset);
    return ends;
  }

  /** Indexes the records below `ends`, whose partitions are then in use. Resolves with false if one cannot be read. */
  async reach(ends: ReadonlyMap<Partition, number>): Promise<boolean> {
    await this.#pause;
    const behind = [...ends].filter(([partition, end]) => this.#isBehind(partition, end));
    const firstUses = Number(behind.some(([partition]) => !this.#isInUse(partition)));
    for (const [partition, end] of ends) {
      // A removal needs only the oldest records. Later callers extend their wait only during a backfill.
      const restEnd = partition.lastStableOffset - BATCH_RECORDS;
      if (!this.#isInUse(partition) && end < restEnd && this.#isBehind(partition, restEnd))
        void this.#backfill(undefined, partition);
      this.#use(partition);
    }
    this.#backfills += firstUses;
    const results = await Promise.all(behind.map(([partition, end]) => this.#reach(partition, end)));
    this.#backfills -= firstUses;
    while (this.#addingRetained !== undefined) await this.#addingRetained;
    if (this.#lacksRetained) {
      this.#addingRetained = this.#addRetained().finally(() => {
        this.#addingRetained = undefined;
      });
      await this.#addingRetained;
    }
    return !results.includes(false);
  }

  #isInUse(partition: Partition): boolean {
    return this.#followers.get(partition)?.isInUse === true;
  }

  #use(partition: Partition): void {
    const follower = this.#followers.get(partition);
    if (follower === undefined || follower.isInUse) return;
    follower.isInUse = true;
    follower.logStartOffset = partition.logStartOffset;
    this.#lacksRetained ||= this.index.sources.get(partition)!.position < partition.logStartOffset;
  }

  async #addRetained(): Promise<void> {
    if (!(await this.#retained.confirmLoaded())) return;
    const { index } = this;
    this.#lacksRetained = index.omitsRetained = false;
    // A sweep comes first, because it makes room.
    this.#sweep();
    await this.#sweeping;
    for await (const value of this.#retained.withoutRecords()) {
      while (this.#pause !== undefined) await this.#pause;
      if (this.#isClosed) return;
      index.addRetained(value);
    }
  }

  /** Removes the rows of erased records, also from the checkpoint. Rejects if a partition cannot be read. */
  async erase({ topicIds, includes }: ErasedMessages): Promise<void> {
    await this.#pause;
    const partitions = [...this.#followers.keys()].filter(
      (partition) => this.#isInUse(partition) && topicIds.includes(partition.topicId),
    );
    // A read that began before the rewrite may still add such rows.
    if (!(await this.reach(this.ends(partitions)))) throw new Error('the last values cannot be updated');
    for (let row = 1; row !== 0 && !this.#isClosed; row = this.index.erase(row, includes)) {
      await nextSlice('indexes');
      while (this.#pause !== undefined) await this.#pause;
    }
    while ((this.#saving ?? this.#pause) !== undefined) await (this.#saving ?? this.#pause);
    if (this.#isClosed) throw new Error('the last values are being replaced');
    this.#startSave();
    await this.#saving;
  }

  /** Marks the retained messages that the partition's indexed records below `endOffset` have superseded. */
  async markSuperseded(partition: Partition, endOffset: number): Promise<void> {
    const source = this.index.sources.get(partition);
    for (let row = 1; row !== 0 && source?.isVerified === true && !this.#isClosed;) {
      const messages: LastValue[] = [];
      row = this.index.findSuperseded(row, source, endOffset, messages);
      if (messages.length > 0) await this.#retained.markSuperseded(messages);
      await yieldIfDue('indexes');
    }
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#stopListening();
    for (const follower of this.#followers.values()) follower.stopListening();
    await this.#saving;
    if (this.indexedBytes > this.#savedBytes) await this.#save();
  }

  #follow({ internal, partitions }: TopicView): void {
    for (const partition of internal ? [] : partitions) {
      if (this.#followers.has(partition)) continue;
      const follower: Follower = {
        isInUse: false,
        dueOffset: partition.lastStableOffset + BATCH_RECORDS,
        dueBytes: partition.byteSize + BATCH_BYTES,
        logStartOffset: partition.logStartOffset,
        step: undefined,
        stopListening: partition.onAdvance(() => this.#onAdvance(partition, follower)),
      };
      this.#followers.set(partition, follower);
      this.index.addSource(partition);
    }
  }

  #unfollow(partition: Partition): void {
    this.#followers.get(partition)?.stopListening();
    if (!this.#followers.delete(partition)) return;
    this.index.removeSource(partition);
    this.#sweep();
  }

  /** Runs for every flush, so it only compares numbers. */
  #onAdvance(partition: Partition, follower: Follower): void {
    const { logStartOffset, lastStableOffset, byteSize } = partition;
    if (follower.isInUse && logStartOffset !== follower.logStartOffset) {
      const { position, omittedEnd } = this.index.sources.get(partition)!;
      this.#lacksRetained ||=
        position < logStartOffset || omittedEnd > follower.logStartOffset || this.index.omitsRetained;
      follower.logStartOffset = logStartOffset;
      follower.dueBytes = Math.min(follower.dueBytes, byteSize + BATCH_BYTES);
      this.#sweep();
    }
    if (lastStableOffset < follower.dueOffset && byteSize < follower.dueBytes) return;
    follower.dueOffset = lastStableOffset + BATCH_RECORDS;
    follower.dueBytes = byteSize + BATCH_BYTES;
    if (!follower.isInUse) {
      if (this.#retained.dependOn(partition)) void this.#backfill(undefined, partition);
      // One caller is enough for a partition that is far behind.
    } else if (follower.step === undefined) void this.#keepUp(partition);
  }

  async #keepUp(partition: Partition): Promise<void> {
    const source = this.index.sources.get(partition)!;
    // Only another pass frees the rows whose records compaction has removed.
    if (source.hasOmissions && source.compactionCount !== partition.compactionCount) this.#restart(partition);
    let isReached: boolean;
    do isReached = await this.#reach(partition, partition.lastStableOffset);
    while (isReached && this.#isBehind(partition, partition.lastStableOffset - BATCH_RECORDS));
  }

  #isBehind(partition: Partition, end: number): boolean {
    const source = this.index.sources.get(partition);
    return source !== undefined && !this.#isClosed && (source.nextOffset < end || !source.isVerified);
  }

  async #reach(partition: Partition, end: number): Promise<boolean> {
    while (this.#isBehind(partition, end)) {
      const follower = this.#followers.get(partition)!;
      follower.step ??= this.#reads.run(async () => {
        const isDone = await this.#step(partition).catch((error: unknown) => this.#onError(error));
        follower.step = undefined;
        return isDone;
      });
      if (!(await follower.step)) return !this.#isBehind(partition, end);
    }
    return true;
  }

  async #step(partition: Partition): Promise<boolean> {
    await nextSlice('indexes');
    // A sweep comes first, because it makes room.
    await this.#sweeping;
    await this.#pause;
    const source = this.index.sources.get(partition);
    if (source === undefined || this.#isClosed) return true;
    if (!source.isVerified) return this.#verify(source);
    const { nextOffset: offset } = source;
    const { leaderEpoch } = partition;
    const range = await partition.read({ offset, maxBytes: READ_BYTES, upTo: 'lastStable' });
    if (range.refused !== undefined) return offset < partition.logStartOffset;
    try {
      const work = this.#indexRange(source, range, offset);
      for (let isDone = false; !isDone; source.verifiedEpoch = leaderEpoch) {
        if (!mayRun('indexes')) await nextSlice('indexes');
        while (this.#pause !== undefined) await this.#pause;
        if (this.index.sources.get(partition) !== source || this.#isClosed) return true;
        if (range.nextOffset <= offset) return false;
        isDone = work.next().done === true;
      }
    } finally {
      range.release?.();
    }
    return true;
  }

  /** Yields where it can pause. The source then matches its rows, as a checkpoint requires. */
  *#indexRange(source: Source, range: RecordRange, fromOffset: number): Generator<void> {
    const cursor = this.#hub.cursor();
    const { index } = this;
    const hadOmissions = source.hasOmissions;
    cursor.reset(markCommittedOnly(range));
    while (cursor.nextBatch()) {
      while (!index.addBatch(source, cursor, fromOffset, RECORDS_PER_CHECK)) {
        source.batchEpoch = cursor.batchLeaderEpoch;
        yield;
      }
    }
    cursor.reset({ ...range, committedOnly: false });
    while (cursor.nextBatch()) source.batchEpoch = cursor.batchLeaderEpoch;
    source.position = range.nextOffset;
    if (source.hasOmissions && !hadOmissions)
      this.#hub.log.warn('mqtt-last-values-full', {
        topic: source.partition.topic,
        bytesMax: index.bytesMax,
      });
    if (index.newTombstones > TOMBSTONES_PER_SWEEP_MIN + index.table.size / 4) void this.#dropTombstones();
    this.indexedBytes += range.end - range.start;
    if (this.#hub.clock.monotonic() - this.#savedAtMs >= CHECKPOINT_INTERVAL_MS) this.#saveIfDue();
  }

  /** Checks that the last indexed batch is still in the log, and with it all earlier ones. If not, starts again. */
  async #verify(source: Source): Promise<boolean> {
    const { partition, position, batchEpoch } = source;
    const { leaderEpoch, hasKnownEnd, logStartOffset, logEndOffset } = partition;
    if (!hasKnownEnd) return false;
    const end = partition.endOfEpoch(batchEpoch);
    let isIntact =
      position <= logStartOffset || (end?.leaderEpoch === batchEpoch && position <= end.endOffset);
    if (!isIntact && position <= logEndOffset) {
      const range = await partition.read({ offset: position - 1, maxBytes: 1, upTo: 'highWatermark' });
      if (range.refused !== undefined || range.nextOffset < position) return false;
      this.#cursor.reset({ ...range, committedOnly: false });
      isIntact = this.#cursor.nextBatch() && this.#cursor.batchLeaderEpoch === batchEpoch;
      range.release?.();
    }
    if (isIntact && position <= logEndOffset) source.verifiedEpoch = leaderEpoch;
    else if (this.index.sources.get(partition) === source) this.#restart(partition);
    return true;
  }

  #restart(partition: Partition): void {
    this.index.addSource(partition);
    this.#lacksRetained = true;
    this.#sweep();
    void this.#backfill(this.#sweeping, partition);
  }

  /** Reads one partition, or all that are in use and far behind. The others wait for a reader, which keeps a start cheap. */
  async #backfill(ready: Promise<unknown> | undefined, only?: Partition): Promise<void> {
    this.#backfills++;
    await ready;
    const ends = [...this.ends(only && [only])].filter(([partition, end]) => {
      if (only !== undefined) return true;
      if (!this.#isInUse(partition) && !this.#retained.dependOn(partition)) return false;
      const { position, nextOffset } = this.index.sources.get(partition)!;
      return end - nextOffset >= (position === 0 ? 1 : BATCH_RECORDS);
    });
    await this.reach(new Map(ends));
    this.#backfills--;
    if (!this.#isClosed) this.#saveIfDue();
  }

  async #dropTombstones(): Promise<void> {
    this.index.newTombstones = 0;
    const ends = this.ends();
    if (!(await this.reach(ends))) return;
    for (const [partition, source] of this.index.sources) source.settledEnd = ends.get(partition) ?? 0;
    this.#sweep();
  }

  #sweep(): void {
    this.#isSweepDue = true;
    this.#sweeping ??= this.#sweepWhileDue();
  }

  async #sweepWhileDue(): Promise<void> {
    while (this.#isSweepDue) {
      await nextSlice('indexes');
      this.#isSweepDue = false;
      for (let row = this.index.sweep(1); row !== 0 && !this.#isClosed; row = this.index.sweep(row))
        await nextSlice('indexes');
    }
    this.#sweeping = undefined;
  }

  async #restore(previousClosed: Promise<void>): Promise<void> {
    const { cacheFiles, topics } = this.#hub;
    try {
      await previousClosed;
      const checkpoint = await cacheFiles?.read('last-values');
      this.#checkpointBytes = checkpoint?.length ?? 0;
      if (checkpoint !== undefined) await restoreCheckpoint(checkpoint, this.index, this.#routing, topics);
      for (const { partition, position } of this.index.sources.values())
        if (position > 0) this.#use(partition);
    } catch (error) {
      this.#onError(error);
      for (const partition of this.#followers.keys()) this.index.addSource(partition);
      this.#sweep();
    }
  }

  #saveIfDue(): void {
    const dueBytes = Math.max(CHECKPOINT_INTERVAL_BYTES, this.#checkpointBytes * CHECKPOINT_INTERVAL_FACTOR);
    const isDue = this.indexedBytes - this.#savedBytes >= dueBytes;
    if (isDue && this.#saving === undefined && this.#pause === undefined) this.#startSave();
  }

  #startSave(): void {
    this.#saving = this.#save().then(() => {
      this.#saving = undefined;
    });
  }

  /** If the write fails, the previous checkpoint remains valid. */
  async #save(): Promise<void> {
    this.#savedBytes = this.indexedBytes;
    this.#savedAtMs = this.#hub.clock.monotonic();
    try {
      const checkpoint = await this.#paused(encodeCheckpoint(this.index, this.#routing));
      this.#checkpointBytes = checkpoint.reduce((sum, { length }) => sum + length, 0);
      await this.#hub.cacheFiles?.write('last-values', checkpoint);
    } catch (error) {
      this.#onError(error);
    }
  }

  #paused<Result>(work: Promise<Result>): Promise<Result> {
    const resume = () => {
      this.#pause = undefined;
    };
    this.#pause = work.then(resume, resume);
    return work;
  }

  #onError(error: unknown): false {
    this.#hub.log.warn('mqtt-last-values-failed', { error });
    return false;
  }
}
