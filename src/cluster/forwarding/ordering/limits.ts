// Bounds on the waits for order. Each includes the one before it, so that delivery outwaits an abandoned lock.

/** A round gives up its locks after this time, or after two commit times if that is longer. */
export const LOCK_WAIT_MIN_MS = 200;
/** How long a publish waits for its predecessor, and the longest that a round waits for its locks. */
export const ROUND_WAIT_MS = 1000;
/** A lock that its holder has not released ends after this time. */
export const LOCK_LEASE_MS = 1500;
/** How long delivery waits for a leader's report. */
export const REPORT_WAIT_MS = 2000;
/** A node that has not answered by then is probed until it does. */
export const REQUEST_TIMEOUT_MS = 5000;

/** For at least this long after a batch with `acks=1`, delivery asks the leaders of the scopes with its topic. */
export const EARLY_ACKNOWLEDGEMENT_MS = 3_600_000;

/** A leader that answers this many times faster than a round's slowest is locked afterwards. */
export const NEAR_LEADER_FACTOR = 4;
/** A sender takes locks only if its held writes would need more round trips than this without them. */
export const UNLOCKED_ROUND_TRIPS_MAX = 3;
/** How many of a sender's held writes decide which partitions a round locks. */
export const LOOKAHEAD_WRITES = 256;
/** A report for more topics waits for every lock of the leader. */
export const REPORT_TOPICS_MAX = 64;
