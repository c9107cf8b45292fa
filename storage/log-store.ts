// Opens the data directory, manages the partition logs in it and owns their shared resources.

import { basename, dirname, join } from 'node:path';
import { assert } from './base/assert.ts';
import { BufferPool } from './base/buffer-pool.ts';
import { nextTurn } from './base/event-loop.ts';
import { KeyedMutex } from './base/keyed-mutex.ts';
import { LruList } from './base/lru-list.ts';
import { Semaphore } from './base/semaphore.ts';
import { withDeadline } from './base/timeout.ts';
import { ReadAheadBudget } from './cache/read-ahead.ts';
import { TailCache } from './cache/tail-cache.ts';
import { ClockKeeper } from './clock/clock-keeper.ts';
import { GuardedClock } from './clock/guarded-clock.ts';
import { Compaction, type CompactionOptions } from './compaction/compaction.ts';
import { Compression } from './compression/compression.ts';
import { StorageError, toStorageError } from './errors.ts';
import {
  loadNodeIdentity,
  type NodeIdentity,
  prepareDirectory,
  writeIdentity,
} from './files/data-directory.ts';
import { withDescriptorLimit } from './files/descriptor-budget.ts';
import { INDEX_DIRECTORY, MANIFEST_FILE } from './files/file-names.ts';
import { nodeFileSystem } from './files/file-system.ts';
import { withFlushMeter } from './files/flush-meter.ts';
import { FormatFeatures } from './files/format-features.ts';
import { MetadataRevisionFile } from './files/metadata-revision.ts';
import { OpenFiles } from './files/open-files.ts';
import { TopicDirectories } from './files/topic-directories.ts';
import { openCheckedIndex } from './indexes/checksums.ts';
import { IndexRemoval } from './indexes/removal.ts';
import { IndexCache } from './indexes/row-cache.ts';
import { Journal } from './journal/journal.ts';
import { type DirectoryLock, lockDirectory } from './leveldb/directory-lock.ts';
import {
  BLOCK_CACHE_BYTES_MAX,
  INDEX_CACHE_BYTES_MAX,
  LOG_CLOSES_MAX,
  LOG_DIR_FILES_OPEN_MAX,
  MAINTENANCE_STOP_WAIT_MS,
  METADATA_FILES_OPEN_MAX,
  METADATA_WRITES_MAX,
  OPEN_FILES_MAX,
  POOL_BYTES_MAX,
  READ_AHEAD_BYTES_MAX,
  SCANS_MAX,
  TOPIC_DELETIONS_MAX,
  VOLUME_CHECKPOINT_BYTES_MAX,
} from './limits.ts';
import type { LogConfig } from './log-config.ts';
import { LocalPlacement } from './log-dirs/local-placement.ts';
import { DEFAULT_LOG_DIR, type LogDir } from './log-dirs/log-dir.ts';
import { LogDirs } from './log-dirs/log-dirs.ts';
import { PartitionMover } from './log-dirs/partition-mover.ts';
import { keyOf, type PartitionName } from './log-dirs/placement-file.ts';
import { loadOrRebuildPlacement } from './log-dirs/placement-rebuild.ts';
import { Maintenance } from './maintenance.ts';
import { type MergeFailure, Merging } from './merging/merging.ts';
import { type OpenPartition, OpenPartitions } from './open-partitions.ts';
import { PartitionLog } from './partition/partition-log.ts';
import { RemovalGuards } from './partition/removal-guards.ts';
import { ProducerBudget } from './producers/budget.ts';
import { DirectoryScans } from './recovery/directory-scans.ts';
import {
  highestLeaderEpoch,
  type LogFailure,
  type ReplicaOptions,
  recoverLog,
  scanLogDirectory,
} from './recovery/recovery.ts';
import { Scrubber, type ScrubOptions, type ScrubStatus } from './repair/scrubber.ts';
import { CompressedSizes } from './segments/compressed-sizes.ts';
import { DescriptorSweep } from './segments/descriptor-sweep.ts';
import { SegmentFiles } from './segments/segment-files.ts';
import type { StoreContext } from './store-context.ts';
import { newCounters, type StoreCounters } from './store-counters.ts';
import { type LogStoreOptions, STORE_DEFAULTS } from './store-options.ts';
import { limitTotalSize } from './total-retention.ts';
import { FlushLinger } from './write/flush-linger.ts';
import { FlushScheduler } from './write/flush-scheduler.ts';
import { JournalWriter } from './write/journal-writer.ts';
import { GatheredWrites } from './write/segment-writes.ts';
import type { PendingWrite } from './write/write-group.ts';

/** Buffer memory and its limit, for one purpose. */
export interface BufferUse {
  readonly use: string;
  readonly bytes: number;
  readonly bytesMax: number;
}

export interface PartitionOptions {
  readonly topic: string;
  readonly topicId: string;
  readonly partition: number;
  /** The log's key in the index: a u32 that is never reused within the store. */
  readonly logId: number;
  /** The caller increments the leader epoch for each open. It must be at least {@link LogStore.diskLeaderEpoch}. */
  readonly leaderEpoch: number;
  readonly config: LogConfig;
  /** Internal logs may use most of the disk reserve. Default false. */
  readonly internal?: boolean;
  /** Opens the log as one of several replicas. */
  readonly replica?: ReplicaOptions;
  /** On a shared volume, the path of the leader epoch's directory. */
  readonly epochDirectory?: string;
}

/** @throws StorageError locked, data-directory, format, io */
export async function openLogStore(options: LogStoreOptions): Promise<LogStore> {
  const { directory, log, volume, fileSystem: localFileSystem = nodeFileSystem } = options;
  const { clock, random, flushTimeoutMs = STORE_DEFAULTS.flushTimeoutMs } = options;
  const counters = newCounters();
  const logDirs = new LogDirs(
    {
      fileSystem: volume?.fileSystem ?? localFileSystem,
      clock,
      log,
      timeoutMs: flushTimeoutMs,
      unwrittenBytes: () => counters.unflushedBytes,
    },
    {
      path: volume?.directory ?? directory,
      reserveBytes: options.diskReserveBytes ?? STORE_DEFAULTS.diskReserveBytes,
      retentionBytes: options.retentionBytes,
    },
    options.logDirs ?? [],
  );
  const rawFileSystem = withFlushMeter(
    logDirs.guard(volume?.mountIn(localFileSystem) ?? localFileSystem),
    counters,
  );
  const fileSystem = withDescriptorLimit(rawFileSystem, METADATA_FILES_OPEN_MAX);
  await prepareDirectory(fileSystem, directory);
  const lock = options.index === undefined ? await lockDirectory(directory, 'hub') : undefined;
  let { index } = options;
  let openedPlacement: LocalPlacement | undefined;
  try {
    const pool = new BufferPool(POOL_BYTES_MAX);
    const files = new OpenFiles(rawFileSystem, OPEN_FILES_MAX);
    const segmentFiles = new SegmentFiles(files);
    const cache = new TailCache(options.tailCacheBytes ?? STORE_DEFAULTS.tailCacheBytes, pool);
    const identity = await loadNodeIdentity(
      fileSystem,
      directory,
      options.nodeId,
      options.random,
      options.clusterId,
    );
    // The guarded file system refuses pool directories until they are online. A shared volume's pool is in etcd.
    const localPool = volume === undefined ? (options.logDirs ?? []) : [];
    const unguarded = withDescriptorLimit(localFileSystem, LOG_DIR_FILES_OPEN_MAX);
    const placementFile = await loadOrRebuildPlacement(
      unguarded,
      directory,
      identity,
      localPool,
      log,
      options.partitionCounts,
    );
    await options.onOwned?.();
    const journal: Journal = new Journal({
      fileSystem: rawFileSystem,
      dataDirectory: directory,
      clock,
      random,
      log,
      counters,
      rootOf: (partition) => placement.rootOf(partition),
      writeFormatVersion: () => topics.writeVersion(),
    });
    const journalContents = await journal.load();
    // Opening the index rewrites its files, so it follows every check that can refuse the directory.
    index ??= await openCheckedIndex(join(directory, INDEX_DIRECTORY), log);
    const features: FormatFeatures = new FormatFeatures(
      identity.features ?? [],
      options.allowsFormatFeatures ?? (() => options.clusterId === undefined),
      () => topics.writeVersion(),
    );
    const topics = new TopicDirectories(fileSystem, directory, log, (version) =>
      writeIdentity(
        fileSystem,
        directory,
        { ...identity, features: features.listed },
        false,
        Math.max(version, journal.formatVersion),
      ),
    );
    const { disk } = logDirs.main;
    const placement: LocalPlacement = new LocalPlacement({
      // Unguarded, because it also inspects offline directories.
      fileSystem: unguarded,
      dataDirectory: directory,
      mainTopics: topics,
      file: placementFile,
      dirs: logDirs,
      identity,
      features,
      random,
      log,
      lock: lock && ((path) => lockDirectory(path, 'hub')),
    });
    openedPlacement = placement;
    const overwriteCheck = fileSystem.overwritesInPlace(directory).catch(() => false);
    const opening = [topics.open(), disk.open()];
    await Promise.allSettled(opening); // leave nothing in flight if one fails
    await Promise.all(opening);
    if (volume === undefined) await placement.open();
    if (journalContents !== undefined) await journal.replay(journalContents);
    const scheduler = new FlushScheduler();
    const pendingWrites = new LruList<PendingWrite>();
    logDirs.main.overwritesInPlace = await overwriteCheck;
    const maintenance = {
      moveBytesPerSecond: options.moveBytesPerSecond ?? STORE_DEFAULTS.moveBytesPerSecond,
      checkIntervalMs: options.checkIntervalMs ?? STORE_DEFAULTS.checkIntervalMs,
      random: options.random,
      mapBytes: options.compactionMapBytes ?? STORE_DEFAULTS.compactionMapBytes,
      bytesPerSecond: options.compactionBytesPerSecond ?? STORE_DEFAULTS.compactionBytesPerSecond,
      compressionBytesPerSecond:
        options.compressionBytesPerSecond ?? STORE_DEFAULTS.compressionBytesPerSecond,
      scrubIntervalMs: options.scrubIntervalMs ?? STORE_DEFAULTS.scrubIntervalMs,
      scrubBytesPerSecond: options.scrubBytesPerSecond ?? STORE_DEFAULTS.scrubBytesPerSecond,
    };
    const store = new LogStore(directory, lock, identity, topics, placement, maintenance, {
      fileSystem,
      logDirs,
      features,
      volume,
      disk,
      index,
      indexCache: new IndexCache(INDEX_CACHE_BYTES_MAX),
      files,
      segmentFiles,
      compressedSizes: new CompressedSizes(segmentFiles, {
        blockBytes: options.compressionBlockBytes ?? STORE_DEFAULTS.compressionBlockBytes,
        segmentBytesMin: options.compressionSegmentBytesMin ?? STORE_DEFAULTS.compressionSegmentBytesMin,
      }),
      rewrites: new KeyedMutex(),
      cache,
      pool,
      removalGuards: new RemovalGuards(),
      gatheredWrites: new GatheredWrites(pool),
      readAhead: new ReadAheadBudget({
        files: segmentFiles,
        pool,
        clock: options.clock,
        counters,
        onSizeChange: (bytes) => cache.chargeExternalBytes(bytes),
      }),
      scheduler,
      linger: new FlushLinger(options.clock, options.flushLingerMs ?? STORE_DEFAULTS.flushLingerMs),
      journal,
      journalWriter: new JournalWriter({
        journal,
        scheduler,
        cache,
        disk,
        clock,
        counters,
        flushTimeoutMs,
        pendingWrites,
        // A successor on another node could not read the journal.
        journalBytes: volume ? 0 : (options.journalBytes ?? STORE_DEFAULTS.journalBytes),
        partitionsMin: options.journalPartitionsMin ?? STORE_DEFAULTS.journalPartitionsMin,
      }),
      producers: new ProducerBudget({
        guard: clock.guard,
        producersMax: options.producersMax ?? STORE_DEFAULTS.producersMax,
        expirationMs: options.producerExpirationMs ?? STORE_DEFAULTS.producerExpirationMs,
        counters,
      }),
      scans: new Semaphore(SCANS_MAX),
      metadataWrites: new Semaphore(METADATA_WRITES_MAX),
      clock: options.clock,
      log,
      counters,
      compression: options.compression ?? STORE_DEFAULTS.compression,
      indexIntervalBytes: options.indexIntervalBytes ?? STORE_DEFAULTS.indexIntervalBytes,
      checkpointBytes: Math.min(
        options.checkpointBytes ?? STORE_DEFAULTS.checkpointBytes,
        volume ? VOLUME_CHECKPOINT_BYTES_MAX : Number.POSITIVE_INFINITY,
      ),
      flushTimeoutMs,
      pendingWrites,
      concurrentFlushBytes: options.concurrentFlushBytes ?? STORE_DEFAULTS.concurrentFlushBytes,
      zeroFills: { inFlight: 0 },
      preallocateAfterBytes: options.preallocateAfterBytes ?? STORE_DEFAULTS.preallocateAfterBytes,
    });
    await store.clockKeeper?.start();
    return store;
  } catch (error) {
    await logDirs.close();
    await openedPlacement?.close();
    await index?.close();
    await lock?.close();
    throw toStorageError(error, `opening ${directory}`);
  }
}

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
  readonly #contexts = new WeakMap<LogDir, StoreContext>();
  readonly #partitions = new OpenPartitions();
  readonly #indexRemoval: IndexRemoval;
  /** Keeps the deletion of thousands of topics from blocking the event loop. */
  readonly #deletions = new Semaphore(TOPIC_DELETIONS_MAX);
  readonly #maintenance: Maintenance<PartitionLog>;
  /** Failures of closed logs by directory, kept until the log is reopened or deleted. */
  readonly #failures = new Map<string, LogFailure & { readonly topicId: string }>();
  /** The partitions that could not be opened since a crash. A stop is not clean while there are any. */
  readonly #unrecovered = new Set<string>();
  readonly #merging: Merging;
  readonly #scrubber: Scrubber;
  readonly #scans: DirectoryScans;
  #closing: Promise<void> | undefined;

  constructor(
    directory: string,
    lock: DirectoryLock | undefined,
    identity: NodeIdentity,
    topics: TopicDirectories,
    placement: LocalPlacement,
    maintenance: CompactionOptions &
      ScrubOptions & {
        readonly checkIntervalMs: number;
        readonly moveBytesPerSecond: number;
        readonly compressionBytesPerSecond: number;
      },
    store: StoreContext,
  ) {
    this.#directory = directory;
    this.#lock = lock;
    this.identity = identity;
    this.#topics = topics;
    this.#store = store;
    this.#scans = new DirectoryScans(store);
    this.placement = placement;
    if (store.clock instanceof GuardedClock)
      this.clockKeeper = new ClockKeeper(store.clock, store, directory);
    this.mover = new PartitionMover({
      ...store,
      dirs: store.logDirs,
      placement,
      bytesPerSecond: maintenance.moveBytesPerSecond,
      settle: (partition, path) => this.#settle(partition, path),
      onMoved: (from, to) => this.#onMoved(from, to),
    });
    this.#indexRemoval = new IndexRemoval(store.index);
    const compression = new Compression(store, maintenance.compressionBytesPerSecond);
    this.compression = compression;
    store.logDirs.onSpaceScarce = () => void compression.freeSpace(() => this.#partitions.opened());
    const compaction = new Compaction(store, maintenance, (...job) => compression.compressNow(...job));
    this.#merging = new Merging(store, maintenance.bytesPerSecond, (...job) =>
      compression.compressNow(...job),
    );
    const descriptors = new DescriptorSweep(store.files, store.clock);
    this.#maintenance = new Maintenance({
      clock: store.clock,
      log: store.log,
      checkIntervalMs: maintenance.checkIntervalMs,
      logs: () => this.#partitions.opened(),
      maintainShared: () => {
        store.producers.expire(store.clock.now());
        descriptors.runIfDue(this.#partitions.opened());
      },
      limitSize: (logs, stopped) => this.#limitSizes(logs, stopped),
      compact: (logs, stopped) => compaction.run(logs, stopped),
      merge: (logs, stopped) => this.#merging.run(logs, stopped),
      compress: (logs, stopped) => compression.run(logs, stopped),
    });
    this.#maintenance.start();
    this.#scrubber = new Scrubber(store, directory, maintenance, () => this.#partitions.opened());
  }

  /**
   * Defers background metadata writes during startup, until the returned function is called. Call this before opening
   * the first log, and resume before closing the store.
   */
  pauseMetadataWrites(): () => void {
    return this.#store.metadataWrites.acquireAll();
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

  get scrubStatus(): ScrubStatus {
    return this.#scrubber.status;
  }

  /** The logs whose last merge of segments failed. */
  get mergeFailures(): readonly MergeFailure[] {
    return this.#merging.failures(this.#partitions.opened());
  }

  get buffers(): readonly BufferUse[] {
    const { cache, readAhead, segmentFiles, pool } = this.#store;
    return [
      { use: 'tail', bytes: cache.bytes, bytesMax: cache.bytesMax },
      { use: 'read_ahead', bytes: readAhead.bytes, bytesMax: READ_AHEAD_BYTES_MAX },
      { use: 'blocks', bytes: segmentFiles.cachedBytes, bytesMax: BLOCK_CACHE_BYTES_MAX },
      { use: 'free', bytes: pool.bytes, bytesMax: POOL_BYTES_MAX },
    ];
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
    const key = keyOf(options);
    if (!this.identity.previousStopWasClean && options.replica === undefined && !options.epochDirectory)
      this.#unrecovered.add(key);
    const log = await this.#openPartition(options);
    this.#unrecovered.delete(key);
    return log;
  }

  async #openPartition(options: PartitionOptions): Promise<PartitionLog> {
    if (this.#closing === undefined && !options.epochDirectory && this.placement.concerns(options)) {
      await this.placement.prepare(options).catch((error: unknown) => {
        throw toStorageError(error, `placing ${options.topic}-${options.partition}`);
      });
    }
    if (this.#closing !== undefined) throw new StorageError('closed', 'the store is closed');
    const directory = options.epochDirectory ?? this.placement.directoryOf(options);
    assert(!this.#partitions.has(directory), `${directory} is not already open`);
    const recovery = options.epochDirectory
      ? this.#openOnVolume(directory, options)
      : this.#open(directory, options);
    const log = recovery.then(
      (opened) => {
        opening.opened = opened;
        return opened;
      },
      (error: unknown) => {
        this.#partitions.remove(opening);
        throw toStorageError(error, `opening ${directory}`);
      },
    );
    const { topicId, logId } = options;
    const opening: OpenPartition = { directory, topicId, logId, log, opened: undefined };
    this.#partitions.add(opening);
    return log;
  }

  /** Flushes and closes one partition, which may then be opened again. A healthy log leaves no journal entry. */
  async closePartition(log: PartitionLog): Promise<void> {
    const { directory } = log;
    const open = this.#partitions.get(directory);
    if (open === undefined || (await open.log) !== log) return;
    try {
      await this.#closeLog(log);
      if (log.failed === undefined) await this.#store.journal.release(log);
    } finally {
      const { failure } = log;
      // Its topic may have been deleted meanwhile. An epoch directory is never opened again.
      if (this.#partitions.remove(open) && failure !== undefined && !this.#store.volume) {
        this.#failures.set(directory, { ...failure, topicId: open.topicId });
      }
    }
  }

  /**
   * Returns the highest leader epoch on disk, or 0. The next open reuses the directory scan. @throws StorageError
   * format, io, offline
   */
  async diskLeaderEpoch(topic: string, topicId: string, partition: number): Promise<number> {
    const volume = this.placement.file.volumeOf({ topicId, partition });
    const directory = this.placement.directoryOf({ topic, topicId, partition });
    try {
      if (!(await this.placement.topicsOn(volume).has(topic, topicId))) return 0;
      // A failed log may still have a file creation in flight.
      const isCacheable = !this.#partitions.has(directory) && !this.#failures.has(directory);
      const scan = await (isCacheable
        ? this.#scans.scanAndCache(directory, topicId)
        : this.#scans.scan(directory));
      return scan === undefined ? 0 : highestLeaderEpoch(scan);
    } catch (error) {
      throw toStorageError(error, `reading ${directory}`);
    }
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
    this.#scans.clear();
    const partitions = this.#partitions.takeTopic(topicId);
    for (const { opened } of partitions) opened?.markDeleted();
    for (const [directory, failure] of this.#failures) {
      if (failure.topicId !== topicId) continue;
      failure.abandon();
      this.#failures.delete(directory);
    }
    try {
      await this.#deletions.run(() => this.#abandon(partitions));
      await this.#deleteFiles(topic, topicId);
      this.#store.journal.discardTopic(topicId);
      await this.#indexRemoval.remove([...logIds, ...partitions.map(({ logId }) => logId)]);
    } catch (error) {
      throw toStorageError(error, `deleting ${topic}`);
    }
  }

  /** Only for storage/replica/. See {@link LocalPlacement.deletePartition}. */
  deletePlacedPartition(name: PartitionName): Promise<void> {
    return this.mover.deleting(name.topicId, name.partition, () => this.placement.deletePartition(name));
  }

  /** Runs a maintenance cycle, or joins the current one. Never rejects: failures are logged and retried next cycle. */
  maintain(): Promise<void> {
    return this.#maintenance.run();
  }

  /** Flushes, writes checkpoints and manifests, releases the directory. Idempotent. @throws StorageError io */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #open(directory: string, options: PartitionOptions): Promise<PartitionLog> {
    const { topic, topicId, logId, leaderEpoch } = options;
    const { fileSystem, journal } = this.#store;
    const cachedScan = this.#scans.take(directory, topicId);
    // This call reserves `directory`. An await between choosing the path and this call would let another topic take it.
    await this.placement.topicsOn(this.placement.file.volumeOf(options)).ensure(topic, topicId);
    const scan = cachedScan ?? (await this.#scans.scan(directory));
    if (scan === undefined) await fileSystem.mkdir(directory);
    // Without a manifest the log was never fully opened, so its directory entry may not be durable yet.
    if (!scan?.names.includes(MANIFEST_FILE)) await fileSystem.syncDirectory(dirname(directory));
    const failure = this.#settledFailure(directory);
    // Recovery needs complete segments, and may truncate or reuse the files of a failed or deleted log.
    if (!scan?.names.length || failure !== undefined || journal.isRetaining(options))
      await journal.release(options);
    const directoryScan = scan ?? { names: [], manifest: undefined };
    const recovered = await recoverLog(
      this.#store,
      directory,
      logId,
      directoryScan,
      leaderEpoch,
      failure,
      options.replica,
    );
    this.#failures.delete(directory);
    const log = new PartitionLog(this.#contextAt(directory), { ...options, directory }, recovered);
    return log;
  }

  async #openOnVolume(directory: string, options: PartitionOptions): Promise<PartitionLog> {
    const { logId, leaderEpoch } = options;
    // Other nodes may have truncated or compacted the segments since this node indexed them.
    await this.#indexRemoval.remove([logId]);
    const scan = await scanLogDirectory(this.#store, directory);
    const recovered = await recoverLog(this.#store, directory, logId, scan, leaderEpoch, undefined);
    return new PartitionLog(this.#contextAt(directory), { ...options, directory }, recovered);
  }

  async #deleteFiles(topic: string, topicId: string): Promise<void> {
    const { volume } = this.#store;
    if (volume === undefined) {
      return this.mover.deleting(topicId, undefined, async () => {
        await this.#topics.delete(topic, topicId);
        await this.placement.deleteTopic(topic, topicId);
      });
    }
    await volume.deleteTopic(topicId);
    const deletions = volume.poolNames.map(async (name) => {
      await this.logDirs.verified(name);
      await volume.named(name).deleteTopic(topicId);
    });
    await Promise.allSettled(deletions); // an offline volume does not stop the others
    await Promise.all(deletions);
  }

  #settledFailure(directory: string): LogFailure | undefined {
    const failure = this.#failures.get(directory);
    if (failure?.isSettled() !== false) return failure;
    throw new StorageError(
      'sticky',
      `cannot reopen ${directory}: a write issued before the failure is still in flight`,
    );
  }

  /** The context of the logs in one log directory. */
  #contextAt(directory: string): StoreContext {
    const dir = this.logDirs.containing(directory);
    let context = this.#contexts.get(dir);
    if (context === undefined) {
      // Preallocation speeds up flushes only on file systems that overwrite in place.
      const mayPreallocate = dir.overwritesInPlace && this.#store.volume === undefined;
      const preallocateAfterBytes = mayPreallocate
        ? this.#store.preallocateAfterBytes
        : Number.POSITIVE_INFINITY;
      context = { ...this.#store, disk: dir.disk, preallocateAfterBytes };
      this.#contexts.set(dir, context);
    }
    return context;
  }

  async #settle(partition: PartitionName, directory: string): Promise<void> {
    if (this.#partitions.has(directory)) throw new StorageError('busy', `${directory} is still open`);
    this.#settledFailure(directory);
    await this.#store.journal.release(partition);
  }

  #onMoved(from: string, to: string): void {
    this.#scans.clear();
    // Recovery must still cut off what the failed log never acknowledged.
    const failure = this.#failures.get(from);
    for (const directory of [from, to]) this.#failures.delete(directory);
    if (failure !== undefined) this.#failures.set(to, failure);
  }

  async #limitSizes(logs: readonly PartitionLog[], stopped: () => boolean): Promise<void> {
    for (const dir of this.logDirs.list()) {
      const { retentionBytes } = dir.config;
      if (retentionBytes === undefined) continue;
      const held = logs.filter(({ directory }) => this.logDirs.containing(directory) === dir);
      await limitTotalSize(held, retentionBytes, this.#store.log, stopped);
    }
  }

  async #abandon(partitions: readonly OpenPartition[]): Promise<void> {
    const abandoning = partitions.map(async ({ log }) => {
      const opened = await log.catch(() => undefined);
      // A log that was still opening has not been marked yet.
      opened?.markDeleted();
      await opened?.abandon();
    });
    await Promise.all(abandoning);
    await nextTurn();
  }

  #closeLog(log: PartitionLog): Promise<void> {
    return log.close().finally(() => this.onLogClosed?.());
  }

  async #close(): Promise<void> {
    const { fileSystem, index, files, journal, journalWriter, clock } = this.#store;
    // A log that hangs in maintenance or recovery must not keep the others from flushing and closing.
    const maintenanceStopped = Promise.all([
      this.mover.close(),
      this.#maintenance.stop(),
      this.#scrubber.stop(),
    ]);
    await withDeadline(clock, MAINTENANCE_STOP_WAIT_MS, maintenanceStopped);
    const partitions = this.#partitions.all();
    const closes = new Semaphore(LOG_CLOSES_MAX);
    const closeResults = await Promise.allSettled(
      partitions.map(async ({ log }) => {
        const opened = await log.catch(() => undefined);
        if (opened !== undefined) await closes.run(() => this.#closeLog(opened));
      }),
    );
    await maintenanceStopped;
    await journal.close();
    journalWriter.close();
    await this.clockKeeper?.stop();
    await this.#topics.settled();
    await files.close();
    await this.logDirs.close();
    await this.placement.close();
    const failedClose = closeResults.find((result) => result.status === 'rejected');
    try {
      const isCleanStop =
        failedClose === undefined &&
        this.#unrecovered.size === 0 &&
        partitions.every(({ opened }) => opened?.failed === undefined);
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
        Math.max(this.#topics.layoutVersion, journal.formatVersion),
      );
    } catch (error) {
      throw toStorageError(error, `closing ${this.#directory}`);
    } finally {
      await index.close().finally(() => this.#lock?.close());
    }
    if (failedClose !== undefined) throw toStorageError(failedClose.reason, `closing ${this.#directory}`);
  }
}
