// The log operations that compaction and merging need.

import type { LogConfig } from '../log-config.ts';
import type { Segment } from '../segments/segment.ts';
import type { LogContext } from './log-context.ts';

/** A compaction run that kept tombstones below `endOffset`. */
export interface CompactionRound {
  readonly endOffset: number;
  readonly cleanedAtMs: number;
}

export interface CompactionCheckpoint {
  /** Below this offset, each key has at most one record. */
  readonly cleanedOffset: number;
  /** The runs whose tombstones are still in the log, ascending by both end offset and time. */
  readonly rounds: readonly CompactionRound[];
}

export interface CompactedLog extends LogContext {
  config(): LogConfig;
  /** Undefined until it has been read. */
  checkpoint: CompactionCheckpoint | undefined;
  /** The furthest end and tombstone expiry offset of the passes that have begun since the log was opened. */
  reach: { readonly endOffset: number; readonly purgedOffset: number } | undefined;
  /** Replaced segment files that could not be deleted yet. They must be deleted before the next compaction or merge. */
  readonly obsoleteFiles: string[];
  /** Durably stores the leader epochs for recovery. It must precede a swap that hides an epoch from the file names. */
  persistMergedEpochs(): Promise<void>;
  /** Whether the log is open, has not failed and awaits no repair. */
  isWritable(): boolean;
  /** Records below this offset are flushed, visible and outside any open transaction. */
  stableOffset(): number;
  /** Whether the segment can receive no further appends or writes. */
  isClosed(segment: Segment): boolean;
  /** Whether this is the producer's last batch or marker, which recovery needs to rebuild its state. */
  isLatestProducerBatch(producerId: number, baseOffset: number): boolean;
  /** Durably invalidates any checkpoint that refers to byte positions in these segments. */
  invalidatePositions(segmentBases: readonly number[], newestBase: number): Promise<void>;
  /**
   * Durably records, for a replica, that tombstones and markers below `offset` are about to be removed. Also stores the
   * high watermark: an older one could fall into a compaction gap, where reads make no progress.
   */
  beforePurging(offset: number): Promise<void>;
  /** Runs `change` with exclusive access to the segment list and its files. */
  exclusively<Result>(change: () => Promise<Result>): Promise<Result>;
}
