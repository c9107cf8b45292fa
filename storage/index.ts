// The storage API. Other layers import only from this file and from base/.

export {
  type BacklogGuard,
  type Shortage,
  type SparedSegment,
  type StoredLog,
  UNKNOWN_BACKLOGS,
} from './backlog-guard.ts';
export type { Clock, Logger, Random, Timer } from './base/environment.ts';
export { Histogram } from './base/histogram.ts';
export type {
  BatchOptions,
  BatchPosition,
  RecordRange,
  RetentionLimits,
  SegmentView,
  StatePartitionState,
  TimestampedOffset,
} from './base/log-types.ts';
export { STAMPS_PER_MS } from './base/wall-time.ts';
export { ArrivalClock } from './clock/arrival-clock.ts';
export { loadGuardedClock } from './clock/clock-file.ts';
export type { CompactionFailure } from './compaction/compaction.ts';
export { type LogErasure, uncheckedSegments } from './compaction/erasure.ts';
export type { MergeFailure } from './compaction/merging.ts';
export {
  errorCodeOf,
  isOutOfDescriptors,
  StorageError,
  type StorageErrorCode,
  toStorageError,
} from './errors.ts';
export { CacheFiles } from './files/cache-files.ts';
export { isMemberDirectory, type NodeIdentity } from './files/data-directory.ts';
export { refuseForeignDirectory } from './files/directory-owner.ts';
export { type FileSystem, nodeFileSystem, type OpenFile } from './files/file-system.ts';
export { type FormatFeature, UNTRACKED_FEATURES } from './files/format-features.ts';
export { readLogEnds } from './files/log-ends.ts';
export { asFields } from './files/metadata-file.ts';
export { listTopicDirectories } from './files/topic-directories.ts';
export { hasTrialMark, removeTrialMark } from './files/trial-mark.ts';
export { AbortedBatches } from './format/aborted-batches.ts';
export { STAMP_BYTES_MAX } from './format/arrival-stamp.ts';
export { BatchCursor } from './format/batch-cursor.ts';
export { excerptsOf, type LocatedExcerpt } from './format/excerpt.ts';
export { BATCH_FRAME_BYTES } from './format/frame.ts';
export { withChecksums } from './indexes/checksums.ts';
export type { IndexDatabase } from './indexes/database.ts';
export { openLevelIndex } from './indexes/database.ts';
export { findTopicsOnDisk, type TopicOnDisk } from './inspect/topics.ts';
export { type DirectoryLock, lockDirectory } from './leveldb/directory-lock.ts';
export { levelDatabaseExists } from './leveldb/verify.ts';
export { MOVE_LIVE_PASSES_MAX, MOVE_REMAINDER_BYTES, MOVE_RETRY_MS } from './limits.ts';
export { DEFAULT_LOG_CONFIG, type LogConfig } from './log-config.ts';
export {
  DEFAULT_LOG_DIR,
  type LogDir,
  type LogDirConfig,
  type LogDirIdentities,
  type MoveStatus,
} from './log-dirs/log-dir.ts';
export type { LogDirs } from './log-dirs/log-dirs.ts';
export type { PartitionHost } from './log-dirs/partition-mover.ts';
export type { PartitionName } from './log-dirs/placement-file.ts';
export type { BufferUse, LogStore } from './log-store.ts';
export { openLogStore } from './open-store.ts';
export type { PartitionLog } from './partition/partition-log.ts';
export { sequenceAfter } from './producers/producer-state.ts';
export { readLastRecord } from './recovery/last-record.ts';
export type { ScrubStatus } from './repair/scrubber.ts';
export {
  assertMetaKey,
  counterKeyOf,
  type MetaChange,
  type MetaCondition,
  type MetaEntry,
  type MetaStore,
  type MetaTransaction,
  type MetaWatch,
  openMetaStore,
  type TransactResult,
} from './state/meta-store.ts';
export {
  forEachStateRecord,
  type StateLog,
  type StateRecord,
  StateTable,
  type StateTableOptions,
  stampOf,
  stateRecordAt,
  writeStateRecords,
} from './state/state-table.ts';
export type { StoreCounters } from './store-counters.ts';
export type { LogStoreOptions } from './store-options.ts';
export type { PartitionOptions } from './store-partitions.ts';
export { Throttle } from './throttle.ts';
export type { BatchWriter } from './write/batch-writer.ts';
export { copyBatch, DetachedBatch, type EncodedBatch } from './write/detached-batch.ts';
export { FlushLinger } from './write/flush-linger.ts';
export type { Append, WriteProgress } from './write/write-group.ts';
