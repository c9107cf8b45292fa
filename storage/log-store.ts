// An open data directory: its partition logs, their shared resources and the order in which they close.

import { basename, dirname } from 'node:path';
import { Semaphore } from './base/semaphore.ts';
import { withDeadline } from './base/timeout.ts';
import { STAMPS_PER_MS } from './base/wall-time.ts';
import { ClockKeeper } from './clock/clock-keeper.ts';
import { GuardedClock } from './clock/guarded-clock.ts';
import type { CompactionFailure } from './compaction/compaction.ts';
import type { Eraser } from './compaction/erasure.ts';
import type { MergeFailure } from './compaction/merging.ts';
import type { Compression } from './compression/compression.ts';
import { toStorageError } from './errors.ts';
import { type NodeIdentity, writeIdentity } from './files/data-directory.ts';
import type { FormatFeature } from './files/format-features.ts';
import { MetadataRevisionFile } from './files/metadata-revision.ts';
import type { TopicDirectories } from './files/topic-directories.ts';
import { IndexRemoval } from './indexes/removal.ts';
import type { DirectoryLock } from './leveldb/directory-lock.ts';
import { BLOCK_CACHE_BYTES_MAX, FILE_READS_BYTES_MAX, MAINTENANCE_STOP_WAIT_MS } from './limits.ts';
import { FileWatch } from './log-dirs/file-watch.ts';
import type { LocalPlacement } from './log-dirs/local-placement.ts';
import { DEFAULT_LOG_DIR } from './log-dirs/log-dir.ts';
import type { LogDirs } from './log-dirs/log-dirs.ts';
import { PartitionMover } from './log-dirs/partition-mover.ts';
import type { PartitionName } from './log-dirs/placement-file.ts';
import type { PartitionLog } from './partition/partition-log.ts';
import { readLastRecord } from './recovery/last-record.ts';
import type { ScrubStatus } from './repair/scrubber.ts';
import type { StoreContext } from './store-context.ts';
import type { StoreCounters } from './store-counters.ts';
import { type MaintenanceSettings, StoreMaintenance } from './store-maintenance.ts';
import { type PartitionOptions, StorePartitions } from './store-partitions.ts';
import { TopicDeletion } from './topic-deletion.ts';
import { DraftBatch } from './write/draft-batch.ts';

/** Buffer memory and its limit, for one purpose. */
export interface BufferUse {
  readonly use: string;
  readonly bytes: number;
  readonly bytesMax: number;
}

const LAST_RECORD_READS_MAX = 8;
const LAST_RECORD_BATCHES_MAX = 64;

export class LogStore {
  readonly identity: NodeIdentity;
  /** Unused on a shared volume, where the cluster places and moves the partitions. */
  readonly placement: LocalPlacement;
  readonly mover: PartitionMover;
  readonly compression: Compression;
  /** Undefined unless the store was opened with a {@link GuardedClock}. */
  readonly clockKeeper: ClockKeeper | undefined;
  /** Called whenever a log has closed, which lets a long shutdown be told from a hung one. */
  onLogClosed: (() => void) | undefined = undefined;
  readonly #directory: string;
  readonly #lock: DirectoryLock | undefined;
  readonly #topics: TopicDirectories;
  readonly #store: StoreContext;
  readonly #partitions: StorePartitions;
  readonly #deletion: TopicDeletion;
  readonly #maintenance: StoreMaintenance;
  readonly #fileWatch: FileWatch | undefined;
  #closing: Promise<void> | undefined;

  constructor(
    directory: string,
    lock: DirectoryLock | undefined,
    identity: NodeIdentity,
    topics: TopicDirectories,
    placement: LocalPlacement,
    maintenance: MaintenanceSettings,
    store: StoreContext,
  ) {
    this.#directory = directory;
    this.#lock = lock;
    this.identity = identity;
    this.#topics = topics;
    this.#store = store;
    this.placement = placement;
    if (store.clock instanceof GuardedClock)
      this.clockKeeper = new ClockKeeper(store.clock, store, directory);
    const indexRemoval = new IndexRemoval(store.index);
    this.#partitions = new StorePartitions(store, identity, placement, indexRemoval, () =>
      this.onLogClosed?.(),
    );
    this.mover = new PartitionMover({
      ...store,
      dirs: store.logDirs,
      placement,
      bytesPerSecond: maintenance.moveBytesPerSecond,
      settle: (partition, path) => this.#partitions.settle(partition, path),
      onMoved: (from, to) => this.#partitions.onMoved(from, to),
    });
    this.#deletion = new TopicDeletion({ store, topics, placement, mover: this.mover, indexRemoval });
    this.#maintenance = new StoreMaintenance(store, directory, maintenance, () => this.#partitions.opened());
    this.compression = this.#maintenance.compression;
    if (store.fence.isActive) this.#fileWatch = new FileWatch(store, () => this.#partitions.opened());
  }

  /** Resolves once older releases refuse the data directory. */
  requireFormat(feature: FormatFeature): Promise<void> {
    return this.#store.features.require(feature);
  }

  /**
   * Defers background metadata writes during startup, until the returned function is called. Call this before opening
   * the first log, and resume before closing the store.
   */
  pauseMetadataWrites(): () => void {
    return this.#store.metadataWrites.acquireAll();
  }

  /**
   * Continues the arrival stamps, and a single node's time ({@link GuardedClock.resumeAfter}), from the newest records,
   * unless a clean stop has saved them. Call it once the logs are open. Never rejects.
   */
  async resumeClock(): Promise<void> {
    const { clock, arrivals } = this.#store;
    const { previousStopWasClean, isClusterMember } = this.identity;
    const guarded = clock instanceof GuardedClock ? clock : undefined;
    if (previousStopWasClean && guarded?.storedArrivalStamp !== undefined) return;
    const reads = new Semaphore(LAST_RECORD_READS_MAX);
    const records = await Promise.all(
      Array.from(this.#partitions.opened(), (log) =>
        reads
          .run(() => readLastRecord(log, LAST_RECORD_BATCHES_MAX))
          .catch(() => ({ timestampMs: 0, stamp: 0 })),
      ),
    );
    for (const { stamp } of records) arrivals.observe(stamp);
    if (previousStopWasClean || guarded === undefined) return;
    if (!isClusterMember && !guarded.isCertain)
      guarded.resumeAfter(records.map(({ timestampMs }) => timestampMs));
    const arrivalTimesMs = records.map(
      ({ stamp, timestampMs }) => Math.floor(stamp / STAMPS_PER_MS) || timestampMs,
    );
    guarded.excludeFromBootStep(arrivalTimesMs, !isClusterMember);
  }

  get directory(): string {
    return this.#directory;
  }

  get metadataRevision(): MetadataRevisionFile {
    return new MetadataRevisionFile(this.#store.fileSystem, this.#directory);
  }

  /** Only for a cluster's replicas and for snapshots. */
  get context(): StoreContext {
    return this.#store;
  }

  get logDirs(): LogDirs {
    return this.#store.logDirs;
  }

  /** The name of a topic's directory in the data directory, which has one for every topic. */
  topicDirectoryName(topic: string): string {
    return basename(dirname(this.#topics.partitionDirectory(topic, 0)));
  }

  get counters(): Readonly<StoreCounters> {
    return this.#store.counters;
  }

  get eraser(): Eraser {
    return this.#maintenance.eraser;
  }

  get scrubStatus(): ScrubStatus {
    return this.#maintenance.scrubStatus;
  }

  get compactionFailures(): readonly CompactionFailure[] {
    return this.#maintenance.compactionFailures;
  }

  /** The logs whose last merge of segments failed. */
  get mergeFailures(): readonly MergeFailure[] {
    return this.#maintenance.mergeFailures;
  }

  get buffers(): readonly BufferUse[] {
    const { cache, reads, readAhead, segmentFiles, pool } = this.#store;
    return [
      { use: 'tail', bytes: cache.bytes, bytesMax: cache.bytesMax },
      { use: 'file_reads', bytes: reads.bytes, bytesMax: FILE_READS_BYTES_MAX },
      { use: 'read_ahead', bytes: readAhead.bytes, bytesMax: readAhead.bytesMax },
      { use: 'blocks', bytes: segmentFiles.cachedBytes, bytesMax: BLOCK_CACHE_BYTES_MAX },
      { use: 'free', bytes: pool.bytes, bytesMax: pool.bytesMax },
    ];
  }

  clearPool(): void {
    this.#store.pool.clear();
  }

  draft(byteLengthHint: number, stagedBytes: number): DraftBatch {
    return new DraftBatch(this.#store.pool, byteLengthHint, stagedBytes);
  }

  /** Charges another cache's change in size against `tailCacheBytes`. The tail cache keeps at least a quarter. */
  chargeExternalBytes(bytes: number): void {
    this.#store.cache.chargeExternalBytes(bytes);
  }

  /** Whether appends are rejected because free space is below the reserve. */
  get isDiskSpaceLow(): boolean {
    return this.#store.disk.isLow;
  }

  /** Measures total and usable disk space. Resolves to undefined if the query fails, and never rejects. */
  diskSpace(): Promise<{ readonly totalBytes: number; readonly usableBytes: number } | undefined> {
    return this.logDirs.space(DEFAULT_LOG_DIR);
  }

  /**
   * Creates or recovers a log, which must not be open. @throws StorageError fenced-epoch, sticky, corrupt, format, io,
   * closed, offline
   */
  async openPartition(options: PartitionOptions): Promise<PartitionLog> {
    const log = await this.#partitions.open(options);
    this.#maintenance.watch(log);
    return log;
  }

  /** Flushes and closes one partition, which may then be opened again. A healthy log leaves no journal entry. */
  closePartition(log: PartitionLog): Promise<void> {
    return this.#partitions.close(log);
  }

  /**
   * Returns the highest leader epoch on disk, or 0. The next open reuses the directory scan. @throws StorageError
   * format, io, offline
   */
  diskLeaderEpoch(topic: string, topicId: string, partition: number): Promise<number> {
    return this.#partitions.diskLeaderEpoch(topic, topicId, partition);
  }

  /** Lists the topics that have a directory, whether or not they are in the metadata. @throws StorageError io */
  async topicsOnDisk(): Promise<readonly string[]> {
    try {
      return await this.#topics.names();
    } catch (error) {
      throw toStorageError(error, `reading ${this.#directory}`);
    }
  }

  /**
   * Marks open partitions as deleted at once, and resolves when the name is durably free. Safe to retry.
   * @param logIds ids of the partitions that are not open
   * @throws StorageError io
   */
  async deleteTopic(topic: string, topicId: string, logIds: readonly number[] = []): Promise<void> {
    await this.#deletion.delete(topic, topicId, this.#partitions.takeTopic(topicId), logIds);
  }

  /** Only for storage/replica/. See {@link LocalPlacement.deletePartition}. */
  deletePlacedPartition(name: PartitionName): Promise<void> {
    return this.mover.deleting(name.topicId, name.partition, () => this.placement.deletePartition(name));
  }

  /** Starts a maintenance cycle soon. Requests within a short time share one. */
  requestMaintenance(): void {
    this.#maintenance.request();
  }

  /** Runs a maintenance cycle, or joins the current one. Never rejects: failures are logged and retried next cycle. */
  maintain(): Promise<void> {
    return this.#maintenance.run();
  }

  /** On a full disk, frees space for the last writes of a stop. Never rejects. */
  async makeRoomToStop(): Promise<void> {
    const { reserveFile, volume, disk } = this.#store;
    const freedBytes = (await reserveFile?.lendToStop()) ?? 0;
    if (volume === undefined) disk.recordFreed(freedBytes);
  }

  /** Flushes, writes checkpoints and manifests, releases the directory. Idempotent. @throws StorageError io */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    const { fileSystem, index, files, journal, journalWriter, clock, fence } = this.#store;
    this.#partitions.stopOpening();
    this.#fileWatch?.stop();
    if (fence.isActive) await withDeadline(clock, MAINTENANCE_STOP_WAIT_MS, fence.check());
    // A log that hangs in maintenance or recovery must not keep the others from flushing and closing.
    const maintenanceStopped = Promise.all([
      this.mover.close(),
      this.#maintenance.stop(),
      this.#store.reserveFile?.close(),
    ]);
    await withDeadline(clock, MAINTENANCE_STOP_WAIT_MS, maintenanceStopped);
    const { isCleanStop, failedClose } = await this.#partitions.closeAll();
    await maintenanceStopped;
    await journal.close();
    journalWriter.close();
    await this.#store.logEnds?.close();
    await this.clockKeeper?.stop();
    await this.#topics.settled();
    await files.close();
    await this.logDirs.close();
    await this.placement.close();
    try {
      await writeIdentity(
        fileSystem,
        this.#directory,
        {
          ...this.identity,
          features: this.#store.features.listed.filter(
            (name) => name !== 'volumes' || !this.placement.file.isUnused,
          ),
        },
        isCleanStop,
      );
    } catch (error) {
      // The fence has logged its error, and leaves nothing to save.
      if (error !== fence.error) throw toStorageError(error, `closing ${this.#directory}`);
    } finally {
      this.#store.pool.close();
      await this.#store.reserveFile?.reclaim();
      await fence.close();
      await index.close().finally(() => this.#lock?.close());
    }
    if (failedClose !== undefined) throw toStorageError(failedClose.reason, `closing ${this.#directory}`);
  }
}
