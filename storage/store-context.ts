// Resources and settings shared by all partitions of a store.

import type { BacklogGuard } from './backlog-guard.ts';
import type { BufferPool } from './base/buffer-pool.ts';
import type { Clock, Logger } from './base/environment.ts';
import type { KeyedMutex } from './base/keyed-mutex.ts';
import type { LruList } from './base/lru-list.ts';
import type { Semaphore } from './base/semaphore.ts';
import type { ReadAheadBudget } from './cache/read-ahead.ts';
import type { TailCache } from './cache/tail-cache.ts';
import type { ArrivalClock } from './clock/arrival-clock.ts';
import type { DiskProgress } from './files/disk-progress.ts';
import type { DiskSpace } from './files/disk-space.ts';
import type { FileSystem } from './files/file-system.ts';
import type { FormatFeatures } from './files/format-features.ts';
import type { LogEnds } from './files/log-ends.ts';
import type { OpenFiles } from './files/open-files.ts';
import type { ReserveFile } from './files/reserve-file.ts';
import type { IndexDatabase } from './indexes/database.ts';
import type { IndexCache } from './indexes/row-cache.ts';
import type { Journal } from './journal/journal.ts';
import type { DirectoryFence } from './log-dirs/directory-fence.ts';
import type { LogDirs } from './log-dirs/log-dirs.ts';
import type { RemovalGuards } from './partition/removal-guards.ts';
import type { ProducerBudget } from './producers/budget.ts';
import type { CompressedSizes } from './segments/compressed-sizes.ts';
import type { SegmentFiles } from './segments/segment-files.ts';
import type { StoreCounters } from './store-counters.ts';
import type { SharedVolume } from './volume/shared-volume.ts';
import type { FlushLinger } from './write/flush-linger.ts';
import type { FlushScheduler } from './write/flush-scheduler.ts';
import type { JournalWriter } from './write/journal-writer.ts';
import type { GatheredWrites } from './write/segment-writes.ts';
import type { PendingWrite } from './write/write-group.ts';

export interface StoreContext {
  readonly fileSystem: FileSystem;
  readonly features: FormatFeatures;
  readonly volume?: SharedVolume | undefined;
  readonly logDirs: LogDirs;
  readonly fence: DirectoryFence;
  /** Undefined on a simulated file system. */
  readonly reserveFile?: ReserveFile | undefined;
  /** Undefined on a shared volume, where other nodes extend the logs. */
  readonly logEnds?: LogEnds | undefined;
  /** The data directory's free space. A log on a pool volume gets a context with that volume's instead. */
  readonly disk: DiskSpace;
  readonly files: OpenFiles;
  readonly segmentFiles: SegmentFiles;
  readonly compressedSizes: CompressedSizes;
  /** By a log's directory. Keeps its compaction and compression from overlapping. */
  readonly rewrites: KeyedMutex;
  readonly cache: TailCache;
  readonly pool: BufferPool;
  readonly gatheredWrites: GatheredWrites;
  readonly scheduler: FlushScheduler;
  readonly linger: FlushLinger;
  readonly unacknowledgedFlushMs: number;
  readonly journal: Journal;
  readonly journalWriter: JournalWriter;
  readonly index: IndexDatabase;
  /** The option `index`, which also replaces the LevelDB of other indexes. */
  readonly substituteIndex?: IndexDatabase | undefined;
  readonly indexCache: IndexCache;
  /**
   * Bounds the file reads of all logs, and with them their buffers. Segments take turns, so a burst in one does not
   * delay the readers of others. A read must not wait for another read.
   */
  readonly reads: Semaphore;
  readonly readAhead: ReadAheadBudget;
  readonly producers: ProducerBudget;
  readonly removalGuards: RemovalGuards;
  /** Without a guard, retention spares nothing. */
  readonly backlogs: { guard: BacklogGuard | undefined };
  /** Records with a higher arrival stamp age from their arrival. The others keep the age of their timestamps. */
  readonly retentionCutoff: { stamp: number };
  /** Limits concurrent recovery and index scans, each of which holds a large buffer. */
  readonly scans: Semaphore;
  /** Limits concurrent background metadata writes. */
  readonly metadataWrites: Semaphore;
  readonly clock: Clock;
  readonly arrivals: ArrivalClock;
  readonly log: Logger;
  readonly counters: StoreCounters;
  readonly compression: 'zstd' | 'none';
  readonly indexIntervalBytes: number;
  readonly checkpointBytes: number;
  readonly diskProgress: DiskProgress;
  readonly flushTimeoutMs: number;
  /** One token for each write of a log or the journal that the disk has not completed, even after its timeout; oldest first. */
  readonly pendingWrites: LruList<PendingWrite>;
  readonly concurrentFlushBytes: number;
  readonly preallocateAfterBytes: number;
  /** Number of preallocation writes in flight across all logs. */
  readonly zeroFills: { inFlight: number };
}
