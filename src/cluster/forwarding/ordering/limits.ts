// Bounds on the waits for order. Each includes the one before it, so that delivery outwaits an abandoned lock.

/** How long a round waits for its partitions, and for each leader's lock. */
export const ROUND_WAIT_MS = 1000;
/** A lock that its holder has not released ends after this time. */
export const LOCK_LEASE_MS = 1500;
/** How long delivery waits for a leader's report. */
export const REPORT_WAIT_MS = 2000;
/** A node that has not answered by then is probed until it does. */
export const REQUEST_TIMEOUT_MS = 5000;
