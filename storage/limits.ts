// Fixed limits of the store.

/** Maximum size of a batch, including its header frame. Lengths are u32, and Buffer positions must stay below 2^31. */
export const BATCH_BYTES_MAX = 1024 * 1024 * 1024;

/** Maximum segment size. The index stores positions in 32 bits, and Kafka's `segment.bytes` is an int32. */
export const SEGMENT_BYTES_MAX = 2 ** 31 - 1;

/** Size of a partition's first tail cache chunk (its write buffer). It is small because most partitions are idle. */
export const CHUNK_BYTES_MIN = 16 * 1024;

/**
 * With this many chunks in the cache, a first chunk has the pool's smallest size. Thousands of partitions that write at
 * once would otherwise overfill the cache, lose the use of the journal, and flush one by one.
 */
export const CROWDED_CACHE_CHUNKS = 512;

/** Chunks double up to this size, which balances allocation frequency against eviction granularity. */
export const CHUNK_BYTES_MAX = 1024 * 1024;

/** Limits of a batch that combines single-record appends, so that reading one record never decodes many more. */
export const SHARED_BATCH_BYTES_MAX = 64 * 1024;
export const SHARED_BATCH_RECORDS_MAX = 1000;

/** Maximum unflushed bytes across all logs. Above this, appends are rejected as `busy`. */
export const UNFLUSHED_BYTES_MAX = 512 * 1024 * 1024;

/**
 * With this many unflushed bytes across all logs, every write is flushed regardless of the flush policy, so only a slow
 * disk reaches UNFLUSHED_BYTES_MAX.
 */
export const UNFLUSHED_BYTES_HIGH = 256 * 1024 * 1024;

/** How often free space is measured while appends arrive or space is low. */
export const DISK_CHECK_INTERVAL_MS = 1000;

/** Maximum written but unflushed bytes per log. Bounds the duration of a flush and the data that recovery rewrites. */
export const UNFLUSHED_LOG_BYTES_MAX = 16 * 1024 * 1024;
/** The first `unflushedMax` of a manifest, and so the fewest offsets that a log skips after it may have lost its tail. */
export const UNFLUSHED_RECORDS_BOUND_MIN = 1000;
/** Time for which read errors must persist before readers skip the range, and so between two scans of its segment. */
export const READ_ERROR_CONFIRM_MS = 30_000;
/** Shortest time between the manifest writes that record how far a growing log is flushed. */
export const MANIFEST_REFRESH_MS = 10 * 60_000;
/** Offsets that a log skips if it has lost its end, and only an earlier end is known. */
export const UNKNOWN_END_MARGIN = 1_000_000_000;
/** Gaps in one manifest. Beyond this, the smallest of the older half is forgotten. */
export const RECORDED_GAPS_MAX = 64;
/** How long a recorded gap is reported. Nothing can bring its records back, and a compacted log never deletes it. */
export const GAP_REPORT_MS = 7 * 24 * 3_600_000;
/** How long damage that retention never deletes waits for an intact copy of its file. */
export const DAMAGE_KEPT_MS = 7 * 24 * 3_600_000;
/** The search for the transactions that were open at a gap ends after this many bytes without a transactional batch. */
export const GAP_LOOK_BEHIND_BYTES = 256 * 1024 * 1024;

/** Longest time that a batch with `defersFlush` stays unflushed in a log that otherwise flushes every batch. */
export const DEFERRED_FLUSH_MS = 60_000;

/** Pending bytes at which the write of a single log starts before the end of the event-loop iteration. */
export const EARLY_FLUSH_BYTES = 64 * 1024;
/** Replaces `EARLY_FLUSH_BYTES` for several logs together. It is higher because every write has a fixed cost per log. */
export const EARLY_SHARED_FLUSH_BYTES = 128 * 1024;

/** Commits of this size or more bypass the journal: writing them twice costs more than sharing a flush saves. */
export const JOURNAL_COMMIT_BYTES_MAX = 128 * 1024;

/** Maximum bytes per journal flush. */
export const JOURNAL_BLOCK_BYTES_MAX = 1024 * 1024;

/** Largest journal file that replay loads into memory. */
export const JOURNAL_FILE_BYTES_MAX = 1024 * 1024 * 1024;

/** Longest time between checkpoints of a journal in use, and between attempts to resume a failed one. */
export const JOURNAL_CHECKPOINT_INTERVAL_MS = 60_000;

/** Concurrent write-backs of a checkpoint, which leave one of libuv's four threads for the journal. */
export const JOURNAL_WRITE_BACKS_MAX = 3;

/** How long a checkpoint waits for its last write-backs before it copies their bytes to a new journal file instead. */
export const JOURNAL_WRITE_BACK_WAIT_MS = 1000;

/** Segments replayed concurrently at startup. */
export const JOURNAL_REPLAYS_MAX = 16;

/** Adjacent chunks are copied into one write up to this size, because each synchronous write costs a flush. */
export const GATHERED_WRITE_BYTES_MAX = 512 * 1024;

/** Copies held by gathered writes at one time: enough to keep libuv's threads busy. */
export const GATHERED_WRITES_MAX = 32;

/** Maximum preallocated space of one log and, below, of all logs together. */
export const PREALLOCATED_LOG_BYTES_MAX = 512 * 1024;
export const PREALLOCATED_BYTES_MAX = 256 * 1024 * 1024;

/** Maximum bytes per preallocation write. Each delays a concurrent flush by about 0.5 ms. */
export const PREALLOCATION_SLICE_BYTES_MAX = 64 * 1024;

/** Concurrent preallocation writes: half of libuv's four threads, leaving the rest for appends. */
export const PREALLOCATIONS_MAX = 2;

/** Maintenance releases a log's preallocated space after this long without appends. */
export const PREALLOCATION_IDLE_MS = 60_000;

/** Largest write that triggers preallocation. Above this, writing zeros first would cost more than it saves. */
export const PREALLOCATION_WRITE_BYTES_MAX = 16 * 1024;

/** Preallocation requires this much free space above the reserve. */
export const PREALLOCATION_FREE_BYTES_MIN = 1024 * 1024 * 1024;

/** Maximum number of segment file descriptors kept open. */
export const OPEN_FILES_MAX = 800;
/** Minimum interval between releases of the closed segments' descriptors. */
export const DESCRIPTOR_SWEEP_MS = 3_600_000;

/** Maximum number of descriptors open at once for metadata files, directories and recovery. */
export const METADATA_FILES_OPEN_MAX = 100;

/** Cached read positions per partition. This many sequential readers avoid index lookups. */
export const READ_POSITIONS_MAX = 16;

/** Minimum file read if the index does not give the size. It covers a default index interval of small batches. */
export const READ_BYTES_MIN = 8 * 1024;
/** The same for a search. Copying these bytes costs less than a second read to complete the batch. */
export const ISOLATED_READ_BYTES_MIN = 64 * 1024;

/** Concurrent file reads for all readers of all logs, and the total of the bytes that they request. */
export const FILE_READS_MAX = 16;
export const FILE_READS_BYTES_MAX = 16 * 1024 * 1024;

/**
 * A larger read is a long job for the thread pool. Only three of those start per event-loop iteration, which is too few
 * for lookups of single records.
 */
export const SHORT_READ_BYTES_MAX = 64 * 1024;

/** Bytes read from a segment file by one prefetch. In benchmarks, larger blocks did not speed up reads. */
export const READ_AHEAD_BLOCK_BYTES = 512 * 1024;

/** Maximum size of a block kept in the read-ahead cache. */
export const READ_AHEAD_BLOCK_BYTES_MAX = 1024 * 1024;

/** Maximum prefetched blocks per log: enough for two sequential readers with two blocks each. */
export const READ_AHEAD_BLOCKS_MAX = 4;

/** Maximum prefetched bytes across all logs: enough for sixteen sequential readers with two blocks each. */
export const READ_AHEAD_BYTES_MAX = 16 * 1024 * 1024;

/** Concurrent prefetches: half of libuv's four threads, leaving the rest for appends. */
export const READ_AHEADS_MAX = 2;

/** A prefetched block that is unused for this long may be evicted. */
export const READ_AHEAD_IDLE_MS = 5000;

/** Size limit of the store-wide cache of aborted-transaction index rows. */
export const ABORTED_CACHE_BYTES_MAX = 4 * 1024 * 1024;

/** Size limit of the store-wide offset index cache. It covers about 8 GiB of log at 16 KiB per batch. */
export const INDEX_CACHE_BYTES_MAX = 8 * 1024 * 1024;

/** Records in the tail cache are read from the file by a worker thread only if this much of the file follows them. */
export const THREAD_READ_LAG_BYTES_MIN = 4 * 1024 * 1024;

/** Caps a client's requested read size. The first batch may exceed it. */
export const FILE_READ_BYTES_MAX = 4 * 1024 * 1024;

/** Read size for recovery and index rebuilds. */
export const SCAN_BYTES = 1024 * 1024;

/** Read size for header-only scans: covers many small batches, yet skips most of a large one. */
export const HEADER_SCAN_BYTES = 64 * 1024;

/** How far recovery searches for a valid batch after a corrupt one. */
export const CORRUPTION_SEARCH_BYTES_MAX = 64 * 1024 * 1024;

/** Concurrent recovery and index scans. Each holds SCAN_BYTES of memory. */
export const SCANS_MAX = 4;

/** Segments up to this size are scanned instead of reindexed when an index entry is missing. */
export const UNINDEXED_BYTES_MAX = 1024 * 1024;
/** A segment of any size is reindexed once a read has had to skip this much more than the index interval. */
export const SKIPPED_BYTES_MAX = 32 * 1024;

/** Capacity reserved for a batch of unknown size. */
export const BATCH_INITIAL_BYTES = 1024;

/** `.cut` files (copies of truncated tails) kept per partition. */
export const CUT_FILES_MAX = 3;

/** Truncations of a replica whose records are kept, and for how long. */
export const REPLICA_CUTS_MAX = 10;
export const REPLICA_CUT_AGE_MAX_MS = 7 * 24 * 3_600_000;

/** Trailing zeros kept in a `.cut` file, since a batch may end in zeros. */
export const CUT_ZEROS_MAX = 4096;

/** How long shutdown waits for maintenance to end before it starts to close the logs. */
export const MAINTENANCE_STOP_WAIT_MS = 500;

/** Maximum number of deleted topics whose logs are closed in one event-loop iteration. */
export const TOPIC_DELETIONS_MAX = 8;

/** Logs closed concurrently at shutdown. With no limit, thousands would advance in step and none finish until the end. */
export const LOG_CLOSES_MAX = 32;

/** Concurrent directory renames for topic deletion. */
export const RENAMES_MAX = 2;

/** Concurrent background metadata writes, which must not saturate libuv's four threads. */
export const METADATA_WRITES_MAX = 2;

/** Maximum total size of the free buffers kept in the pool: enough for the blocks of a few large fetches. */
export const POOL_BYTES_MAX = 24 * 1024 * 1024;

/** Throttled work reports its bytes, and notices a cancellation, at least this often. */
export const THROTTLE_CHECK_MS = 1;

/** Burst size of the throttle, in seconds' worth of its rate. */
export const THROTTLE_BURST_SECONDS = 0.02;

/** Longest throttle pause, so that compaction notices a stop request promptly. */
export const THROTTLE_PAUSE_MAX_MS = 100;

/** Size of compaction's write buffer. */
export const COMPACTION_BUFFER_BYTES = 1024 * 1024;

/**
 * Compaction flushes its output after this many bytes, so that it does not delay the flushes of appends. On a busy
 * disk, a flush took 7 ms with nothing pending, 14 ms with 1 MiB and 30 ms with 8 MiB.
 */
export const COMPACTION_FLUSH_BYTES = 1024 * 1024;

/** Compaction runs tracked for tombstone expiry. Beyond this, the oldest is merged into the next. */
export const COMPACTION_ROUNDS_MAX = 64;

/** Exponential backoff after a failed compaction. */
export const COMPACTION_BACK_OFF = { minMs: 60_000, maxMs: 3_600_000 };

/** Upper limit of `checkpointBytes` on a shared volume, where clients wait for the recovery scan at every failover. */
export const VOLUME_CHECKPOINT_BYTES_MAX = 8 * 1024 * 1024;

/** How often the scrubber checks whether a pass is due. The first check is this long after startup. */
export const SCRUB_CHECK_INTERVAL_MS = 60_000;
/** The scrubber saves its position after a segment, but not more often than this. */
export const SCRUB_SAVE_INTERVAL_MS = 30_000;

/** While a log is compressed, its segments close at this size or age, so that quiet topics benefit too. */
export const COMPRESSED_SEGMENT_BYTES_MAX = 64 * 1024 * 1024;
export const COMPRESSED_SEGMENT_AGE_MAX_MS = 24 * 3_600_000;
/** A log with this many segments no longer closes them early. A shared volume's manifest lists at most 100,000 files. */
export const EARLY_ROLL_SEGMENTS_MAX = 50_000;

/** A segment is compressed only if that saves this fraction of its size. */
export const COMPRESSION_SAVING_MIN = 0.1;
/** Blocks that are compressed to estimate the saving. */
export const COMPRESSION_SAMPLES = 8;
/** Read size of compression, which also bounds the checksumming between two turns of the event loop. */
export const COMPRESSION_READ_BYTES = 256 * 1024;
/** Size limits count this share of an expected compressed size, so that a sampling error deletes nothing. */
export const EXPECTED_SIZE_SHARE = 0.75;
/** Size limits count the bytes on disk once free space has been below the reserve for this long. */
export const COMPRESSION_GRACE_MS = 60_000;
/** With less free space than this above the reserve, all maintenance starts at once. */
export const SCARCE_SPACE_BYTES = COMPRESSED_SEGMENT_BYTES_MAX;
/** Spared segments leave `SCARCE_SPACE_BYTES` above the reserve, or this part of a disk that is too small for that. */
export const SPARING_FREE_RATIO_MAX = 0.1;
/** While space is scarce, a log is compacted at this dirty ratio and size. Less would rewrite it for every few records. */
export const SCARCE_DIRTY_RATIO = 0.1;
export const SCARCE_DIRTY_BYTES_MIN = 1024 * 1024;
/** Minimum time between two maintenance cycles outside the check interval. */
export const MAINTENANCE_PAUSE_MS = 1000;
/** A log is checked this many times per `max.compaction.lag.ms`. */
export const COMPACTION_LAG_CHECKS = 10;
/** An active segment of this size closes early if its compressed copy might otherwise not fit on the disk. */
export const SCARCE_SEGMENT_BYTES_MIN = 1024 * 1024;
/** Segments that are compressed at once without the rate limit. Two of libuv's four threads stay free for appends. */
export const URGENT_COMPRESSIONS_MAX = 2;
/** Compression lets compaction run after this long. */
export const COMPRESSION_ROUND_MS = 60_000;

/** A log with fewer segments is not merged. */
export const MERGE_SEGMENTS_MIN = 8;
/** Size limit of a merged segment. Beyond it, a file's fixed costs no longer matter. */
export const MERGED_BYTES_MAX = 4 * 1024 * 1024;
/** Up to this total size, segments merge whatever their proportions. Above it, a merge must double the largest. */
export const MERGE_EAGER_BYTES_MAX = 16 * 1024;
/** Segments per merge, which bounds the time that closing the log waits for their deletion. */
export const MERGE_SOURCES_MAX = 64;
/** Merging lets compaction and compression run after this long. */
export const MERGE_ROUND_MS = 60_000;
/** A merged segment spans at most one of this many parts of its log's retention time and size. */
export const RETENTION_STEPS = 20;
/** No larger segment has several leader epochs, so recovery need not search one. A repair can enlarge a merged segment. */
export const MULTI_EPOCH_BYTES_MAX = 4 * MERGED_BYTES_MAX;

/** Segments of one log whose headers recovery reads concurrently. */
export const SEGMENT_PROBES_MAX = 4;

/** Most bytes that one call decompresses. */
export const DECOMPRESSION_RUN_BYTES_MAX = 1024 * 1024;
/** Longest span that a fetch thread has decompressed in advance. It holds at most about twice as much. */
export const DECOMPRESSION_AHEAD_BYTES_MAX = 3 * 1024 * 1024;
/** Size limit of the store-wide cache of block tables and decompressed blocks, and of a scan's own cache. */
export const BLOCK_CACHE_BYTES_MAX = 8 * 1024 * 1024;
export const SCAN_BLOCK_CACHE_BYTES_MAX = 1024 * 1024 + 1024;

/** Interval at which each pool volume's identity file is read. */
export const LOG_DIR_CHECK_INTERVAL_MS = 5000;
/** Time between checks for removed or replaced files. */
export const FILE_WATCH_INTERVAL_MS = 3000;
/** Logs without new records that one such check covers. Any others take turns. */
export const FILE_WATCH_IDLE_LOGS_MAX = 256;
/** Idle logs whose changes the kernel reports instead. Each takes up to two of a user's inotify watches, at least 8,192. */
export const FILE_WATCH_NOTIFIED_LOGS_MAX = 2048;
export const FILE_WATCH_CHECKS_MAX = 2;
export const MOVE_BLOCK_BYTES = 256 * 1024;
/** A move closes the log after a pass that wrote at most this much, or after MOVE_LIVE_PASSES_MAX passes. */
export const MOVE_REMAINDER_BYTES = 8 * 1024 * 1024;
export const MOVE_LIVE_PASSES_MAX = 4;
export const MOVE_RETRY_MS = 5000;
/** Short-lived descriptors for the identity and topic files of pool volumes. */
export const LOG_DIR_FILES_OPEN_MAX = 8;
