// Limits and intervals of replication.

/** Unacknowledged bytes per follower node. One more read may start while any of it is free. */
export const WINDOW_BYTES = 8 * 1024 * 1024;
/** Followers outside the ISR leave the rest of the window to those that producers wait for. */
export const CATCH_UP_WINDOW_BYTES = WINDOW_BYTES / 2;
/** A follower that catches up may exceed its leader's size on disk by this share of it, and at least by the minimum. */
export const CATCH_UP_EXCESS_SHARE = 0.25;
export const CATCH_UP_EXCESS_BYTES_MIN = 1024 * 1024;
/** Bytes per read, and the size at which a frame is sent. A batch is never split. */
export const READ_BYTES = 1024 * 1024;
export const MESSAGES_PER_FRAME_MAX = 500;
/** Open and waiting streams per connection. A connection that asks for more is closed. */
export const STREAMS_PER_LINK_MAX = 200_000;

/** Interval of timeout and lag checks. Lag is counted in ticks, so the leader's own stalls do not add to it. */
export const TICK_MS = 250;
/** A follower whose node has sent no heartbeat for this long leaves the ISR. */
export const SILENCE_MAX_MS = 2000;
/** How long the high watermark waits for a follower that is about to catch up. */
export const JOIN_WAIT_MS = 2 * TICK_MS;
/** How long a new epoch waits for a follower to cut off its uncommitted tail, if enough others are in sync. */
export const TRUNCATION_WAIT_MS = 2 * TICK_MS;
export const COMMIT_TIMEOUT_MS = 30_000;
/** Time limit of a barrier, and of replicating a log start offset. */
export const CONFIRMATION_TIMEOUT_MS = 5000;
export const CHECKPOINT_INTERVAL_MS = 5000;

export const RETRY_DELAY_MS = 1000;
export const RECONNECT_BACK_OFF = { minMs: 25, maxMs: RETRY_DELAY_MS };
export const REOPEN_BACK_OFF = { minMs: RETRY_DELAY_MS, maxMs: 30_000 };

/** Limit on the combined reads and writes of a node's repairs. */
export const REPAIR_BYTES_PER_SECOND = 128 * 1024 * 1024;
/** A source without an index reads its segment from the start. */
export const REPAIR_REQUEST_TIMEOUT_MS = 30_000;
export const REPAIR_BACK_OFF = { minMs: 100, maxMs: 30_000 };

/** Logs that are opened, truncated or deleted at once. */
export const LOG_CHANGES_MAX = 32;

/** A commit notice that no delivery waits for may ride on the next batches, while batches are at most this far apart. */
export const NOTICE_BATCH_GAP_MAX_MS = 10;
/** The interval at which such a notice is reconsidered. */
export const NOTICE_CHECK_MS = 15;
