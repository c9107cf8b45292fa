// Bounds on the waits for order. Each includes the one before it, so that a healthy node is not blamed for a failed one.

/** How long a round waits for its partitions, and for each leader's lock. */
export const ROUND_WAIT_MS = 1000;
/** A lock that its holder has not released ends after this time. */
export const LOCK_LEASE_MS = 1500;
/** How long delivery waits for a leader's report. */
export const REPORT_WAIT_MS = 2000;
/** A node that has missed a deadline is skipped until it answers, and asked again at this interval. */
export const PROBE_INTERVAL_MS = 5000;
