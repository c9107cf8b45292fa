// Derives the memory limits of the MQTT front end from the memory of the process.

const MIB = 1024 * 1024;
const SESSION_HEAP_DIVISOR = 4;

/** The bytes of `server.memory_limit` for each byte of stored sessions. The heap gets half of that limit. */
export const MEMORY_PER_SESSION_BYTE = 2 * SESSION_HEAP_DIVISOR;

export interface MemoryLimits {
  /** Limit on the estimated memory of the retained message index. */
  readonly retainedIndexBytesMax: number;
  /** Number of messages in the cache of retained messages. */
  readonly retainedCacheCountMax: number;
  /** Limit on the estimated memory of the last-value index, which is outside the heap. */
  readonly lastValueBytesMax: number;
  /** Limit on the estimated memory of the subscriptions of connected clients. */
  readonly subscriptionBytesTotalMax: number;
  /** Limit on the estimated memory of all stored sessions. */
  readonly sessionBytesTotalMax: number;
  /** Limit on the cache of stored sessions. Decoded cursor snapshots can take as much again. */
  readonly sessionCacheBytesMax: number;
  /** Limit on the estimated memory of the history of offline devices. */
  readonly deviceHistoryBytesMax: number;
  /** Limit on the table of recent outcomes, which is outside the heap. */
  readonly outcomeBytesMax: number;
  /** Limit on the receipts that are unwritten or await an acknowledgement. */
  readonly receiptBytesMax: number;
  /** Limit on the wills of connected clients. */
  readonly willBytesTotalMax: number;
  /** Limit on the rules that the login service has given to connected clients. */
  readonly loginRuleBytesTotalMax: number;
  /** Limits on what all connections hold of their input, and of their unread output. */
  readonly inputBytesTotalMax: number;
  readonly outputBytesTotalMax: number;
  /** Sizes the tables of outgoing topic aliases. The connected clients divide it among them. */
  readonly clientCacheEntriesMax: number;
  /** Number of subscriptions in the cache of matches by topic. */
  readonly cachedMatchesMax: number;
  /** Packet bytes awaiting storage, over all connections, above which reading pauses. */
  readonly unstoredBytesTotalMax: number;
}

export function memoryLimits(memory: {
  readonly totalBytes: number;
  readonly heapBytes: number;
}): MemoryLimits {
  const ofHeap = (divisor: number) => Math.floor(memory.heapBytes / divisor);
  const ofTotal = (divisor: number) => Math.floor(memory.totalBytes / divisor);
  return {
    retainedIndexBytesMax: ofHeap(4),
    // A cached message takes about 512 bytes of heap, which makes this a thirty-second.
    retainedCacheCountMax: ofHeap(32 * 512),
    lastValueBytesMax: Math.min(ofTotal(6), 1024 * MIB),
    subscriptionBytesTotalMax: ofHeap(6),
    sessionBytesTotalMax: ofHeap(SESSION_HEAP_DIVISOR),
    sessionCacheBytesMax: Math.min(ofHeap(32), 32 * MIB),
    deviceHistoryBytesMax: Math.min(ofHeap(32), 64 * MIB),
    outcomeBytesMax: Math.min(ofTotal(128), 64 * MIB),
    receiptBytesMax: Math.min(ofHeap(64), 32 * MIB),
    willBytesTotalMax: ofTotal(32),
    loginRuleBytesTotalMax: ofHeap(8),
    inputBytesTotalMax: ofTotal(8),
    outputBytesTotalMax: ofTotal(8),
    clientCacheEntriesMax: ofHeap(32 * 1024),
    cachedMatchesMax: Math.min(ofHeap(16 * 100), 1_000_000),
    unstoredBytesTotalMax: Math.min(ofTotal(16), 128 * MIB),
  };
}
