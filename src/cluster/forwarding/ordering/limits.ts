// Bounds on the waits for order. Each includes the one before it, so that delivery outwaits an abandoned round.

/** How long a publish waits for its predecessor, and how far ahead a round may reserve stamps. */
export const ROUND_WAIT_MS = 1000;
/** A reservation ends when it is overdue by this time. */
export const LOCK_LEASE_MS = 1500;
/** How long delivery waits for a leader's report. */
export const REPORT_WAIT_MS = 2000;
/** A node that has not answered by then is probed until it does. */
export const REQUEST_TIMEOUT_MS = 5000;

/** For at least this long after a batch with `acks=1`, delivery asks the leaders of the scopes with its topic. */
export const EARLY_ACKNOWLEDGEMENT_MS = 3_600_000;

/** A round's batch should reach its leader this long before its stamps are due. */
export const ROUND_MARGIN_MS = 1;
/** A larger deviation from the average round trip resets the estimate, so that one stall does not slow many rounds. */
export const LINK_CHANGE_MS = 250;
/** The size of a round's range. Each write takes one stamp. */
export const ROUND_STAMPS_MIN = 256;
export const ROUND_STAMPS_MAX = 4096;
/** A sender uses a round only if its held writes would need more round trips than this without one. */
export const SINGLE_ROUND_TRIPS_MAX = 3;
/** How many of a sender's held writes decide which partitions a round reserves. */
export const LOOKAHEAD_WRITES = 256;
/** A report for more topics waits for every due round of the leader. */
export const REPORT_TOPICS_MAX = 64;
