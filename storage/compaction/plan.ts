// Decides whether a log is due for compaction, and which segments are eligible.
import { BATCH_FRAME_BYTES } from '../format/frame.ts';
import { SCARCE_DIRTY_BYTES_MIN, SCARCE_DIRTY_RATIO } from '../limits.ts';
import type { CompactedLog, CompactionCheckpoint } from '../partition/compacted-log.ts';
import { hasAge, toAgedSegment } from '../partition/segment-age.ts';
import { type ClockReading, segmentAgeMs } from '../segments/retention.ts';
import type { Segment } from '../segments/segment.ts';
import type { SegmentTimes } from '../segments/segment-index.ts';
import { tombstonesExpireBelow } from './checkpoint.ts';

export interface CompactionPlan {
  /** The compactable prefix of the log. */
  readonly segments: readonly Segment[];
  /** The uncompacted fraction of the bytes in `segments`. */
  readonly dirtyRatio: number;
  /** Whether a record has exceeded max.compaction.lag.ms. */
  readonly isOverdue: boolean;
  /** Number of uncompacted offsets in `segments`, an upper bound on the number of keys to map. */
  readonly dirtyOffsets: number;
}

/** Returns the leading segments that are closed, flushed and below the last stable offset. */
function compactableSegments(log: CompactedLog): readonly Segment[] {
  const segments = log.segments.all;
  const isCompactable = (segment: Segment): boolean =>
    log.isClosed(segment) &&
    segment.flushedBytes > 0 &&
    segment.flushedBytes === segment.byteSize &&
    segment.endOffset <= log.stableOffset();
  const endIndex = segments.findIndex((segment) => !isCompactable(segment));
  return endIndex < 0 ? segments : segments.slice(0, endIndex);
}

/**
 * Whether a shortage of space justifies a compaction below the configured dirty ratio. Below the reserve only internal
 * logs can grow, so any other is compacted once, however little is dirty.
 */
export function isUrgent({ disk, state }: CompactedLog, dirtyBytes: number, totalBytes: number): boolean {
  if (disk.isLow && !state.isInternal) return dirtyBytes > 0;
  return disk.isScarce && dirtyBytes >= Math.max(SCARCE_DIRTY_BYTES_MIN, totalBytes * SCARCE_DIRTY_RATIO);
}

/** Returns undefined if no compaction is due. */
export async function planCompaction(
  log: CompactedLog,
  checkpoint: CompactionCheckpoint,
  now: ClockReading,
  loadTimes: (segment: Segment) => Promise<SegmentTimes | undefined>,
): Promise<CompactionPlan | undefined> {
  const config = log.config();
  let segments = compactableSegments(log);
  let isOverdue = false;
  const needsTimes = config.minCompactionLagMs > 0 || Number.isFinite(config.maxCompactionLagMs);
  for (const [index, segment] of segments.entries()) {
    if (!needsTimes) break;
    if (segment.endOffset <= checkpoint.cleanedOffset) continue;
    const times = await loadTimes(segment);
    const isOld = (ageMs: number): boolean => ageMs >= config.minCompactionLagMs;
    if (!(times === undefined ? isOld(0) : await hasAge(log, segment, times, now, isOld))) {
      segments = segments.slice(0, index);
      break;
    }
    if (times === undefined) continue;
    // This age can be too high, which is safe for a deadline.
    const firstRecord = toAgedSegment(segment, { ...times, maxTimestampMs: times.firstTimestampMs });
    if (segmentAgeMs(firstRecord, now) > config.maxCompactionLagMs) isOverdue = true;
  }
  let cleanBytes = 0;
  let dirtyBytes = 0;
  let dirtyOffsets = 0;
  for (const segment of segments) {
    const { byteSize, baseOffset, endOffset } = segment;
    if (endOffset <= checkpoint.cleanedOffset) cleanBytes += bytesWithoutEpochEnds(segment);
    else {
      dirtyBytes += byteSize;
      dirtyOffsets += endOffset - Math.max(baseOffset, checkpoint.cleanedOffset);
    }
  }
  const dirtyRatio = dirtyBytes === 0 ? 0 : dirtyBytes / (cleanBytes + dirtyBytes);
  const isDue = dirtyBytes > 0 && (isOverdue || dirtyRatio >= config.minCleanableDirtyRatio);
  const tombstoneExpiryOffset = tombstonesExpireBelow(
    checkpoint.rounds,
    now.wallMs,
    config.deleteRetentionMs,
    now.guard,
  );
  const first = segments[0];
  const hasExpiredTombstones = first !== undefined && tombstoneExpiryOffset > first.baseOffset;
  if (!isDue && !hasExpiredTombstones && !isUrgent(log, dirtyBytes, cleanBytes + dirtyBytes))
    return undefined;
  return { segments, dirtyRatio, isOverdue, dirtyOffsets };
}

/**
 * A replica keeps a batch frame for each leader epoch permanently. Counted as clean bytes, these would postpone
 * compaction further with every failover.
 */
function bytesWithoutEpochEnds({ byteSize, laterEpochs = [] }: Segment): number {
  return Math.max(0, byteSize - (laterEpochs.length / 2) * BATCH_FRAME_BYTES);
}
