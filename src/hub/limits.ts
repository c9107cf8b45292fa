/** Maximum stored size of a batch: far above the front ends' limits and far below the store's. */
export const BATCH_BYTES_MAX = 256 * 1024 * 1024;

/** Maximum partitions across all topics. Each costs a handle, metadata and a directory. */
export const PARTITIONS_MAX = 200_000;
/** A smaller heap allows one partition for this many bytes. An idle partition takes about a quarter of that. */
export const HEAP_BYTES_PER_PARTITION = 16 * 1024;

/** Partitions opened concurrently: enough to keep the disk busy while bounding memory. */
export const PARTITION_OPEN_CONCURRENCY = 32;

/** IDs reserved in the MetaStore at a time. Log IDs are u32, enough for 16 million blocks. */
export const PRODUCER_ID_BLOCK = 1000;
export const LOG_ID_BLOCK = 256;

/** Default size of a tailer's read, in stored bytes. */
export const TAILER_READ_BYTES = 1024 * 1024;

/** Exponential backoff after a tailer's read fails. */
export const TAILER_BACK_OFF = { minMs: 1000, maxMs: 30_000 };

/** Free space required to reopen a partition that failed on a full disk. */
export const REOPENING_FREE_BYTES = 8 * 1024 * 1024;

/** Exponential backoff between attempts to reopen a partition. Writes can be refused for `maxMs` after a fault has ended. */
export const REOPENING_BACK_OFF = { minMs: 1000, maxMs: 3000 };

/** Topics that reopen concurrently. One may hang, and more would take the threads that flushes need. */
export const REOPENING_TOPICS_MAX = 2;

/** Replicas of a topic whose replication factor is not configured, once the cluster has that many nodes. */
export const DEFAULT_REPLICATION_FACTOR = 3;

/** Topics that a single node creates concurrently. Their file operations queue with the flushes of other topics. */
export const TOPIC_CREATIONS_MAX = 32;
