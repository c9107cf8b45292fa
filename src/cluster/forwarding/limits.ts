// Limits and intervals of forwarding and remote reads.
import { backOffMs } from '../../../storage/base/retry-timer.ts';

/** A log recognises a producer's last five batches as duplicates. */
export const BATCHES_IN_FLIGHT_MAX = 5;
/** Rounds leave the other places to ordinary batches. */
export const ROUNDS_IN_FLIGHT_MAX = 3;
/** A client that pauses for fewer commit times may only be waiting for its acknowledgements, so its batch is not held. */
export const PAUSE_COMMITS_MIN = 4;
/** Unacknowledged bytes on one node. The front ends apply backpressure below this; beyond it, writes are refused. */
export const QUEUED_BYTES_MAX = 256 * 1024 * 1024;
/** Memory that a queued batch or cached range uses in addition to its records. */
export const BATCH_OVERHEAD_BYTES = 1024;
/** The same for a held write, which shares its connection's batch. */
export const HELD_OVERHEAD_BYTES = 256;
/** Outlasts a failover, and the removal of a lagging follower from the ISR. */
export const FORWARD_TIMEOUT_MS = 15_000;
export const PRODUCER_EPOCH_MAX = 32_767;

/** How long a read, query or offset refresh waits for a leader. */
export const LEADER_TIMEOUT_MS = 5000;
/** Concurrent reads from one node, and the size of each. A batch is never split. */
export const READS_PER_LEADER_MAX = 32;
export const READ_BYTES_MAX = 1024 * 1024;
/** Limits of the cache of remote reads. The age bounds how long a record outlives its removal by compaction. */
export const CACHED_BYTES_MAX = 16 * 1024 * 1024;
export const CACHED_RANGE_AGE_MAX_MS = 2000;
/** A watch without changes is answered after this time, which detects a dead connection. */
export const WATCH_HOLD_MS = 10_000;
/** How often a refresh that waits for a node checks whether it still leads. */
export const REFRESH_CHECK_MS = 100;

export const retryDelayMs = (failures: number): number => backOffMs({ minMs: 2, maxMs: 200 }, failures);
