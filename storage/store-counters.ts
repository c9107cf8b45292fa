// Store statistics since it was opened.
import { Histogram } from './base/histogram.ts';

const BATCH_COUNT_BUCKETS = [1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024];

export interface StoreCounters {
  flushes: number;
  /** Duration of each flush, including the write that precedes it. */
  readonly flushSeconds: Histogram;
  /** Batches per flush. */
  readonly flushBatches: Histogram;
  flushedBatches: number;
  /** Estimated bytes written to the device, in whole pages and with file system metadata. Excludes LevelDB. */
  flushedBytes: number;
  appendedRecords: number;
  appendedBytes: number;
  /** Bytes not yet flushed in their segments, including `journalBacklogBytes`. */
  unflushedBytes: number;
  /** Bytes that are durable only in the journal. */
  journalBacklogBytes: number;
  /** Journal flushes, the partition commits that shared them, and completed checkpoints. */
  journalFlushes: number;
  journalCommits: number;
  journalCheckpoints: number;
  /** Bytes of valid batches that recovery scanned at the ends of logs. */
  recoveredBytes: number;
  /** Compaction runs, records removed and bytes written. */
  compactions: number;
  compactedRecords: number;
  compactedBytes: number;
  /** Records removed by erasures. */
  erasedRecords: number;
  /** Bytes appended to compacted logs. */
  dirtiedBytes: number;
  /** Attempts to compress a segment, by outcome. */
  readonly compressions: Record<'compressed' | 'unsuitable' | 'no-space' | 'failed', number>;
  /** Attempts to merge segments by outcome, the segments that they replaced, and the bytes that they wrote. */
  readonly merges: Record<'merged' | 'failed', number>;
  mergedSegments: number;
  mergedBytes: number;
  /** Bytes that scrubbing and repairs have verified, and segments repaired from other replicas. */
  verifiedBytes: number;
  repairedSegments: number;
  /** Bytes of torn writes that recovery truncated. */
  cutBytes: number;
  /** Bytes currently preallocated, and the total ever preallocated. */
  preallocatedBytes: number;
  totalPreallocatedBytes: number;
  /** Producers evicted because of `producersMax`. */
  evictedProducers: number;
  /** Blocks prefetched. */
  readAheads: number;
}

export function newCounters(): StoreCounters {
  return {
    flushes: 0,
    flushSeconds: new Histogram(),
    flushBatches: new Histogram(BATCH_COUNT_BUCKETS),
    flushedBatches: 0,
    flushedBytes: 0,
    appendedRecords: 0,
    appendedBytes: 0,
    unflushedBytes: 0,
    journalBacklogBytes: 0,
    journalFlushes: 0,
    journalCommits: 0,
    journalCheckpoints: 0,
    recoveredBytes: 0,
    compactions: 0,
    compactedRecords: 0,
    compactedBytes: 0,
    erasedRecords: 0,
    dirtiedBytes: 0,
    compressions: { compressed: 0, unsuitable: 0, 'no-space': 0, failed: 0 },
    merges: { merged: 0, failed: 0 },
    mergedSegments: 0,
    mergedBytes: 0,
    verifiedBytes: 0,
    repairedSegments: 0,
    cutBytes: 0,
    preallocatedBytes: 0,
    totalPreallocatedBytes: 0,
    evictedProducers: 0,
    readAheads: 0,
  };
}
