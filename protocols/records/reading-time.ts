// The bound on a reading's own time that queries and Parquet sinks share.

/** A reading that is further ahead of its message comes from a wrong clock, and takes the message's time. */
export const EARLINESS_MS = 5 * 60_000;
