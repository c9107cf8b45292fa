// Opens, recovers and closes the partition logs of a store, and remembers the failures of closed ones.
import { dirname } from 'node:path';
import { assert } from './base/assert.ts';
import { Semaphore } from './base/semaphore.ts';
import { StorageError, toStorageError } from './errors.ts';
import type { NodeIdentity } from './files/data-directory.ts';
import { MANIFEST_FILE } from './files/file-names.ts';
import type { IndexRemoval } from './indexes/removal.ts';
import { LOG_CLOSES_MAX } from './limits.ts';
import type { LogConfig } from './log-config.ts';
import type { LocalPlacement } from './log-dirs/local-placement.ts';
import type { LogDir } from './log-dirs/log-dir.ts';
import { keyOf, type PartitionName } from './log-dirs/placement-file.ts';
import { type OpenPartition, OpenPartitions } from './open-partitions.ts';
import { PartitionLog } from './partition/partition-log.ts';
import { DirectoryScans } from './recovery/directory-scans.ts';
import {
  highestLeaderEpoch,
  type LogFailure,
  type ReplicaOptions,
  recoverLog,
  scanLogDirectory,
} from './recovery/recovery.ts';
import type { StoreContext } from './store-context.ts';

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

export class StorePartitions {
  readonly #onLogClosed: () => void;
  readonly #store: StoreContext;
  readonly #identity: NodeIdentity;
  readonly #placement: LocalPlacement;
  readonly #contexts = new WeakMap<LogDir, StoreContext>();
  readonly #partitions = new OpenPartitions();
  readonly #indexRemoval: IndexRemoval;
  /** Failures of closed logs by directory, kept until the log is reopened or deleted. */
  readonly #failures = new Map<string, LogFailure & { readonly topicId: string }>();
  /** The partitions that could not be opened since a crash. A stop is not clean while there are any. */
  readonly #unrecovered = new Set<string>();
  readonly #scans: DirectoryScans;
  #isClosing = false;

  constructor(
    store: StoreContext,
    identity: NodeIdentity,
    placement: LocalPlacement,
    indexRemoval: IndexRemoval,
    onLogClosed: () => void,
  ) {
    this.#store = store;
    this.#identity = identity;
    this.#placement = placement;
    this.#indexRemoval = indexRemoval;
    this.#onLogClosed = onLogClosed;
    this.#scans = new DirectoryScans(store);
  }

  opened(): PartitionLog[] {
    return this.#partitions.opened();
  }

  async open(options: PartitionOptions): Promise<PartitionLog> {
    const key = keyOf(options);
    if (!this.#identity.previousStopWasClean && options.replica === undefined && !options.epochDirectory)
      this.#unrecovered.add(key);
    const log = await this.#openPartition(options);
    this.#unrecovered.delete(key);
    return log;
  }

  async #openPartition(options: PartitionOptions): Promise<PartitionLog> {
    if (!this.#isClosing && !options.epochDirectory && this.#placement.concerns(options)) {
      await this.#placement.prepare(options).catch((error: unknown) => {
        throw toStorageError(error, `placing ${options.topic}-${options.partition}`);
      });
    }
    if (this.#isClosing) throw new StorageError('closed', 'the store is closed');
    const directory = options.epochDirectory ?? this.#placement.directoryOf(options);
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

  async close(log: PartitionLog): Promise<void> {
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

  async diskLeaderEpoch(topic: string, topicId: string, partition: number): Promise<number> {
    const volume = this.#placement.file.volumeOf({ topicId, partition });
    const directory = this.#placement.directoryOf({ topic, topicId, partition });
    try {
      if (!(await this.#placement.topicsOn(volume).has(topic, topicId))) return 0;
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

  /** Forgets a topic's partitions, and marks the open ones as deleted. */
  takeTopic(topicId: string): OpenPartition[] {
    this.#scans.clear();
    const partitions = this.#partitions.takeTopic(topicId);
    for (const { opened } of partitions) opened?.markDeleted();
    for (const [directory, failure] of this.#failures) {
      if (failure.topicId !== topicId) continue;
      failure.abandon();
      this.#failures.delete(directory);
    }
    return partitions;
  }

  /** Checks that a closed partition's files are complete and unused, so that they can move. */
  async settle(partition: PartitionName, directory: string): Promise<void> {
    if (this.#partitions.has(directory)) throw new StorageError('busy', `${directory} is still open`);
    this.#settledFailure(directory);
    await this.#store.journal.release(partition);
  }

  onMoved(from: string, to: string): void {
    this.#scans.clear();
    // Recovery must still cut off what the failed log never acknowledged.
    const failure = this.#failures.get(from);
    for (const directory of [from, to]) this.#failures.delete(directory);
    if (failure !== undefined) this.#failures.set(to, failure);
  }

  /** Makes every later `open` fail. */
  stopOpening(): void {
    this.#isClosing = true;
  }

  /** Closes every log. Never rejects. */
  async closeAll(): Promise<{
    readonly isCleanStop: boolean;
    readonly failedClose: PromiseRejectedResult | undefined;
  }> {
    const partitions = this.#partitions.all();
    const closes = new Semaphore(LOG_CLOSES_MAX);
    const closeResults = await Promise.allSettled(
      partitions.map(async ({ log }) => {
        const opened = await log.catch(() => undefined);
        if (opened !== undefined) await closes.run(() => this.#closeLog(opened));
      }),
    );
    const failedClose = closeResults.find((result) => result.status === 'rejected');
    const isCleanStop =
      failedClose === undefined &&
      this.#unrecovered.size === 0 &&
      partitions.every(({ opened }) => opened?.failed === undefined);
    return { isCleanStop, failedClose };
  }

  async #open(directory: string, options: PartitionOptions): Promise<PartitionLog> {
    const { topic, topicId, logId, leaderEpoch } = options;
    const { fileSystem, journal } = this.#store;
    const cachedScan = this.#scans.take(directory, topicId);
    // This call reserves `directory`. An await between choosing the path and this call would let another topic take it.
    await this.#placement.topicsOn(this.#placement.file.volumeOf(options)).ensure(topic, topicId);
    const scan = cachedScan ?? (await this.#scans.scan(directory));
    if (scan === undefined) await fileSystem.mkdir(directory);
    // Without a manifest the log was never fully opened, so its directory entry may not be durable yet.
    if (!scan?.names.includes(MANIFEST_FILE)) await fileSystem.syncDirectory(dirname(directory));
    const failure = this.#settledFailure(directory);
    // Recovery needs complete segments, and may truncate or reuse the files of a failed or deleted log.
    if (!scan?.names.length || failure !== undefined || journal.isRetaining(options))
      await journal.release(options);
    const directoryScan = scan ?? { names: [], manifest: undefined };
    const { floor = 0, bound = 0 } = this.#store.logEnds?.get(options) ?? {};
    const recovered = await recoverLog(
      this.#store,
      directory,
      logId,
      directoryScan,
      leaderEpoch,
      failure,
      options.replica,
      { floor, bound, journaledOffset: journal.setAsideEndOffset(options) },
    );
    this.#failures.delete(directory);
    return PartitionLog.open(this.#contextAt(directory), { ...options, directory }, recovered);
  }

  async #openOnVolume(directory: string, options: PartitionOptions): Promise<PartitionLog> {
    const { logId, leaderEpoch } = options;
    // Other nodes may have truncated or compacted the segments since this node indexed them.
    await this.#indexRemoval.remove([logId]);
    const scan = await scanLogDirectory(this.#store, directory);
    const recovered = await recoverLog(this.#store, directory, logId, scan, leaderEpoch, undefined);
    return PartitionLog.open(this.#contextAt(directory), { ...options, directory }, recovered);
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
    const dir = this.#store.logDirs.containing(directory);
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

  #closeLog(log: PartitionLog): Promise<void> {
    return log.close().finally(this.#onLogClosed);
  }
}
