// Decides whether a follower's log is a prefix of the leader's, and where to truncate it if not (KIP-101, KIP-279).
import type { PartitionLog } from '../../../storage/index.ts';
import type { Diverged, Open, Reset } from './messages.ts';

/**
 * Returns undefined if the follower can continue at its log end.
 * @param isCandidate whether the follower is known to hold every committed record
 */
export function findMismatch(
  log: PartitionLog,
  open: Open,
  isCandidate: boolean,
): Diverged | Reset | undefined {
  const replica = log.replica!;
  const { logStartOffset } = log;
  const { stream, logEndOffset } = open;
  const reset: Reset = {
    type: 'reset',
    stream,
    logStartOffset,
    purgedOffset: replica.purgedOffset,
    logEndOffset: log.logEndOffset,
  };
  if (open.isCorrupt || logEndOffset < logStartOffset) return reset;
  const end = replica.endOfEpoch(open.lastEpoch);
  // Divergence comes first, because a reset would discard committed records without letting the follower object.
  if (end !== undefined) {
    const isPrefix = end.leaderEpoch === open.lastEpoch && logEndOffset <= end.endOffset;
    if (!isPrefix) return { type: 'diverged', stream, ...end };
  }
  if (!canContinueAt(log, logEndOffset, open.purgedOffset)) return reset;
  if (end !== undefined) return undefined;
  if (open.lastEpoch < 0) return logEndOffset > replica.sealedEndOffset ? reset : undefined;
  // The records below the log start cannot be compared, but the follower's producer state depends on them.
  if (!isCandidate && open.highWatermark < logStartOffset) return reset;
  if (logEndOffset === logStartOffset) return undefined;
  return { type: 'diverged', stream, leaderEpoch: -1, endOffset: logStartOffset };
}

/**
 * A follower that missed a purged tombstone or marker would keep a deleted key or an open transaction. Equal purged
 * offsets show that it is a copy begun after that purge.
 */
export function canContinueAt(log: PartitionLog, offset: number, followerPurgedOffset: number): boolean {
  const { purgedOffset } = log.replica!;
  const missesPurged =
    purgedOffset !== followerPurgedOffset && offset < Math.max(purgedOffset, followerPurgedOffset);
  return offset >= log.logStartOffset && !missesPurged;
}

/** The offset at which the follower truncates its log. */
export function truncationOffset(log: PartitionLog, { leaderEpoch, endOffset }: Diverged): number {
  if (leaderEpoch < 0) return Math.min(endOffset, log.logEndOffset);
  return Math.min(endOffset, log.replica!.endOfEpoch(leaderEpoch)?.endOffset ?? log.logStartOffset);
}
