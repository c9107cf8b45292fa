// Opens the data directory and builds the resources that its logs share.

import { join } from 'node:path';
import { BufferPool } from './base/buffer-pool.ts';
import { CoalescedWork } from './base/coalesced-work.ts';
import { processDescriptors } from './base/descriptors.ts';
import { KeyedMutex } from './base/keyed-mutex.ts';
import { LruList } from './base/lru-list.ts';
import { scaleToMemory } from './base/memory-scale.ts';
import { Semaphore } from './base/semaphore.ts';
import { ReadAheadBudget } from './cache/read-ahead.ts';
import { TailCache } from './cache/tail-cache.ts';
import { ArrivalClock } from './clock/arrival-clock.ts';
import { toStorageError } from './errors.ts';
import { loadNodeIdentity, prepareDirectory, writeIdentity } from './files/data-directory.ts';
import { withDescriptorLimit } from './files/descriptor-budget.ts';
import { DiskProgress } from './files/disk-progress.ts';
import { INDEX_DIRECTORY, META_DIRECTORY, TOPICS_DIRECTORY } from './files/file-names.ts';
import { nodeFileSystem } from './files/file-system.ts';
import { withFlushMeter } from './files/flush-meter.ts';
import { FormatFeatures } from './files/format-features.ts';
import { LogEnds } from './files/log-ends.ts';
import { OpenFiles } from './files/open-files.ts';
import { ReserveFile } from './files/reserve-file.ts';
import { TopicDirectories } from './files/topic-directories.ts';
import { openCheckedIndex } from './indexes/checksums.ts';
import { IndexCache } from './indexes/row-cache.ts';
import { Journal } from './journal/journal.ts';
import { lockDirectory } from './leveldb/directory-lock.ts';
import {
  FILE_READS_BYTES_MAX,
  FILE_READS_MAX,
  INDEX_CACHE_BYTES_MAX,
  LOG_DIR_FILES_OPEN_MAX,
  METADATA_FILES_OPEN_MAX,
  METADATA_WRITES_MAX,
  OPEN_FILES_MAX,
  POOL_BYTES_MAX,
  READ_AHEAD_BYTES_MAX,
  SCANS_MAX,
  VOLUME_CHECKPOINT_BYTES_MAX,
} from './limits.ts';
import { DirectoryFence } from './log-dirs/directory-fence.ts';
import { LocalPlacement } from './log-dirs/local-placement.ts';
import { LogDirs } from './log-dirs/log-dirs.ts';
import { loadOrRebuildPlacement } from './log-dirs/placement-rebuild.ts';
import { LogStore } from './log-store.ts';
import { RemovalGuards } from './partition/removal-guards.ts';
import { ProducerBudget } from './producers/budget.ts';
import { CompressedSizes } from './segments/compressed-sizes.ts';
import { SegmentFiles } from './segments/segment-files.ts';
import { newCounters } from './store-counters.ts';
import { type LogStoreOptions, STORE_DEFAULTS } from './store-options.ts';
import { FlushLinger } from './write/flush-linger.ts';
import { FlushScheduler } from './write/flush-scheduler.ts';
import { JournalWriter } from './write/journal-writer.ts';
import { GatheredWrites } from './write/segment-writes.ts';
import type { PendingWrite } from './write/write-group.ts';

/** @throws StorageError locked, data-directory, format, io */
export async function openLogStore(options: LogStoreOptions): Promise<LogStore> {
  const { directory, log, volume, fileSystem: baseFileSystem = nodeFileSystem } = options;
  const fence = new DirectoryFence(directory, log);
  const localFileSystem = options.index === undefined ? fence.guard(baseFileSystem) : baseFileSystem;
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
  const diskProgress = new DiskProgress(clock);
  const rawFileSystem = withFlushMeter(
    diskProgress.watch(logDirs.guard(volume?.mountIn(localFileSystem) ?? localFileSystem)),
    counters,
  );
  const metadataFilesMax = Math.min(METADATA_FILES_OPEN_MAX, processDescriptors().metadataFilesMax);
  const fileSystem = withDescriptorLimit(rawFileSystem, metadataFilesMax);
  await prepareDirectory(fileSystem, directory);
  const { reserveBytes } = logDirs.main.disk;
  const reserveFile =
    options.index === undefined
      ? new ReserveFile({ fileSystem: localFileSystem, directory, clock, log, reserveBytes })
      : undefined;
  const lock = options.index === undefined ? await lockDirectory(directory, 'hub', reserveFile) : undefined;
  let { index } = options;
  let openedPlacement: LocalPlacement | undefined;
  try {
    if (lock !== undefined) await fence.pin('.');
    const { memoryBytes = Infinity } = options;
    const pool = new BufferPool(scaleToMemory(POOL_BYTES_MAX, memoryBytes), { clock });
    const files = new OpenFiles(rawFileSystem, OPEN_FILES_MAX);
    const segmentFiles = new SegmentFiles(files);
    const { tailCacheBytes = STORE_DEFAULTS.tailCacheBytes, tailCacheAgeMaxMs: ageMaxMs } = options;
    const cache = new TailCache(
      tailCacheBytes,
      pool,
      ageMaxMs === undefined ? undefined : { clock, ageMaxMs },
    );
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
    });
    const journalContents = await journal.load();
    // Opening the index rewrites its files, so it follows every check that can refuse the directory.
    index ??= await openCheckedIndex(join(directory, INDEX_DIRECTORY), log);
    const nodeFile = new CoalescedWork(() =>
      writeIdentity(fileSystem, directory, { ...identity, features: features.listed }, false),
    );
    const features: FormatFeatures = new FormatFeatures(
      [...(identity.features ?? []), ...(options.formatFeatures ?? [])],
      () => nodeFile.run(),
    );
    const topics = new TopicDirectories(fileSystem, directory, log);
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
    const opening = [topics.open().then(() => nodeFile.run()), disk.open()];
    await Promise.allSettled(opening); // leave nothing in flight if one fails
    await Promise.all(opening);
    if (fence.isActive && volume === undefined) await fence.pin(TOPICS_DIRECTORY);
    if (fence.isActive && !identity.isClusterMember) await fence.pin(META_DIRECTORY);
    if (volume === undefined) await placement.open();
    if (journalContents !== undefined) await journal.replay(journalContents);
    await journal.replaySetAside();
    // Only now, because a replay can take all the free space.
    await reserveFile?.releaseIfShort('all');
    const scheduler = new FlushScheduler();
    const pendingWrites = new LruList<PendingWrite>();
    logDirs.main.overwritesInPlace = await overwriteCheck;
    const maintenance = {
      moveBytesPerSecond: options.moveBytesPerSecond ?? STORE_DEFAULTS.moveBytesPerSecond,
      checkIntervalMs: options.checkIntervalMs ?? STORE_DEFAULTS.checkIntervalMs,
      random: options.random,
      mapBytes: options.compactionMapBytes ?? STORE_DEFAULTS.compactionMapBytes,
      bytesPerSecond: options.compactionBytesPerSecond ?? STORE_DEFAULTS.compactionBytesPerSecond,
      keepsUpWithAppends: options.compactionBytesPerSecond === undefined,
      compressionBytesPerSecond:
        options.compressionBytesPerSecond ?? STORE_DEFAULTS.compressionBytesPerSecond,
      scrubIntervalMs: options.scrubIntervalMs ?? STORE_DEFAULTS.scrubIntervalMs,
      scrubBytesPerSecond: options.scrubBytesPerSecond ?? STORE_DEFAULTS.scrubBytesPerSecond,
    };
    const store = new LogStore(directory, lock, identity, topics, placement, maintenance, {
      fileSystem,
      logEnds: volume ? undefined : await LogEnds.load({ fileSystem, clock, log }, directory),
      logDirs,
      fence,
      reserveFile,
      features,
      volume,
      disk,
      index,
      substituteIndex: options.index,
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
      backlogs: { guard: options.backlogGuard },
      retentionCutoff: { stamp: 0 },
      gatheredWrites: new GatheredWrites(pool),
      reads: new Semaphore(FILE_READS_MAX, FILE_READS_BYTES_MAX),
      readAhead: new ReadAheadBudget({
        bytesMax: scaleToMemory(READ_AHEAD_BYTES_MAX, memoryBytes),
        files: segmentFiles,
        pool,
        clock: options.clock,
        counters,
        onSizeChange: (bytes) => cache.chargeExternalBytes(bytes),
      }),
      scheduler,
      linger: new FlushLinger(options.clock, options.flushLingerMs ?? STORE_DEFAULTS.flushLingerMs),
      unacknowledgedFlushMs: options.unacknowledgedFlushMs ?? 0,
      journal,
      journalWriter: new JournalWriter({
        journal,
        scheduler,
        cache,
        disk,
        clock,
        counters,
        diskProgress,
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
      arrivals: new ArrivalClock(clock),
      clock: options.clock,
      log,
      counters,
      compression: options.compression ?? STORE_DEFAULTS.compression,
      indexIntervalBytes: options.indexIntervalBytes ?? STORE_DEFAULTS.indexIntervalBytes,
      checkpointBytes: Math.min(
        options.checkpointBytes ?? STORE_DEFAULTS.checkpointBytes,
        volume ? VOLUME_CHECKPOINT_BYTES_MAX : Number.POSITIVE_INFINITY,
      ),
      diskProgress,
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
    await fence.close();
    await lock?.close();
    throw toStorageError(error, `opening ${directory}`);
  }
}
