// Store options and their defaults.

import type { BacklogGuard } from './backlog-guard.ts';
import type { Clock, Logger, Random } from './base/environment.ts';
import { FULL_COMPACTION_MAP_BYTES, FULL_TAIL_CACHE_BYTES } from './base/memory-scale.ts';
import type { FileSystem } from './files/file-system.ts';
import type { FormatFeature } from './files/format-features.ts';
import type { IndexDatabase } from './indexes/database.ts';
import type { LogDirConfig } from './log-dirs/log-dir.ts';
import type { SharedVolume } from './volume/shared-volume.ts';

export interface LogStoreOptions {
  /** The data directory, which is created if missing. Its parent must exist. */
  readonly directory: string;
  readonly nodeId: number;
  /** The cluster that the directory belongs to, or joins if it is empty. Absent for a single node. */
  readonly clusterId?: string;
  /** Holds the logs in place of the data directory. Disables the journal, preallocation and relaxed flushing. */
  readonly volume?: SharedVolume | undefined;
  /** The volume pool. */
  readonly logDirs?: readonly LogDirConfig[] | undefined;
  /** Limit on the bytes that a move between log directories copies while its log is open. */
  readonly moveBytesPerSecond?: number;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  /** Called once the directory is locked and known to be this node's, before any write. A rejection aborts the open. */
  readonly onOwned?: () => Promise<void>;
  /** Added to the features that `node.json` lists. */
  readonly formatFeatures?: readonly FormatFeature[];
  /** A single node's partition counts, by topic. Called before `onOwned`, and only to rebuild `volumes.json`. */
  readonly partitionCounts?: () => Promise<ReadonlyMap<string, number>>;
  /** Replaces node:fs, for tests. */
  readonly fileSystem?: FileSystem;
  /** Replaces LevelDB in `index/`, for tests. The directory is then not locked. */
  readonly index?: IndexDatabase;
  /** Minimum bytes of log between two entries of the sparse offset index. */
  readonly indexIntervalBytes?: number;
  /** Store-wide cache limit, including memory charged through {@link LogStore.chargeExternalBytes}. */
  readonly tailCacheBytes?: number;
  /** Older chunks take at most a quarter of `tailCacheBytes`. Unset, their age does not matter. */
  readonly tailCacheAgeMaxMs?: number;
  /** Log bytes between a partition's recovery checkpoints. */
  readonly checkpointBytes?: number;
  /** Time limit for one flush. If it is exceeded, the partition rejects appends until it is reopened. */
  readonly flushTimeoutMs?: number;
  /** Time for which a flush waits for more records of sporadic publishers. 0 disables the wait. */
  readonly flushLingerMs?: number;
  /** If above 0, a record that gets no acknowledgement is committed once written, and flushed within this time. */
  readonly unacknowledgedFlushMs?: number;
  /** Minimum pending bytes to start a second concurrent flush. */
  readonly concurrentFlushBytes?: number;
  /** Size limit of the journal. 0 disables it, but an existing journal is still replayed. */
  readonly journalBytes?: number;
  /** Number of partitions that must be committing at once for the journal to be used. */
  readonly journalPartitionsMin?: number;
  /** Segment size at which preallocation starts, on file systems that overwrite in place. `Infinity` disables it. */
  readonly preallocateAfterBytes?: number;
  /** Appends are rejected when free space is below this. 0 disables the reserve. */
  readonly diskReserveBytes?: number;
  /** Store-wide limit on tracked producers, enforced by LRU eviction. */
  readonly producersMax?: number;
  /** Idle time after which a producer's state expires. */
  readonly producerExpirationMs?: number;
  /** Limit on the total size of the logs outside the pool, enforced by each maintenance cycle. Default: none. */
  readonly retentionBytes?: number;
  /** The first value of `StoreContext.backlogs.guard`. */
  readonly backlogGuard?: BacklogGuard;
  /** Interval between maintenance cycles. 0 disables the timer. */
  readonly checkIntervalMs?: number;
  /** Size of the key map allocated during compaction, at 32 bytes per key. */
  readonly compactionMapBytes?: number;
  /** The memory of the process, which sizes the buffer pool and read-ahead. */
  readonly memoryBytes?: number;
  /** Limit on compaction's combined reads and writes. `Infinity` disables it. Only the default rises with the write rate. */
  readonly compactionBytesPerSecond?: number;
  /** Whether closed segments are compressed. Compressed segments are readable either way. */
  readonly compression?: 'zstd' | 'none';
  /** Uncompressed size of a block, which is the unit of reading and of damage. */
  readonly compressionBlockBytes?: number;
  /** Smaller segments are not compressed, because they occupy one disk block anyway. */
  readonly compressionSegmentBytesMin?: number;
  /** Limit on the uncompressed bytes that compression reads, including its read-back. `Infinity` disables it. */
  readonly compressionBytesPerSecond?: number;
  /** Time between the starts of two verifications of all logs. 0 disables them. */
  readonly scrubIntervalMs?: number;
  readonly scrubBytesPerSecond?: number;
}

export const STORE_DEFAULTS = {
  indexIntervalBytes: 4 * 1024,
  tailCacheBytes: FULL_TAIL_CACHE_BYTES,
  checkpointBytes: 64 * 1024 * 1024,
  flushTimeoutMs: 30_000,
  flushLingerMs: 0,
  concurrentFlushBytes: 32 * 1024,
  journalBytes: 64 * 1024 * 1024,
  journalPartitionsMin: 2,
  preallocateAfterBytes: 256 * 1024,
  diskReserveBytes: 0,
  producersMax: 100_000,
  producerExpirationMs: 24 * 3_600_000,
  checkIntervalMs: 300_000,
  compactionMapBytes: FULL_COMPACTION_MAP_BYTES,
  compactionBytesPerSecond: 64 * 1024 * 1024,
  compression: 'none',
  compressionBlockBytes: 64 * 1024,
  compressionSegmentBytesMin: 4 * 1024 + 1,
  compressionBytesPerSecond: 64 * 1024 * 1024,
  moveBytesPerSecond: Number.POSITIVE_INFINITY,
  scrubIntervalMs: 0,
  scrubBytesPerSecond: 8 * 1024 * 1024,
} as const;
