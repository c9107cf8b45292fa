// Decides what a subscriber has lost in a range of deleted records.
import { countOffsets } from '../../../records/lag.ts';
import type { QueueCursor } from './queue-cursor.ts';
import type { QueueSearch, SearchWindow } from './queue-search.ts';

export interface Loss {
  readonly count: number;
  /** Those at QoS 1 or 2. If the index lacks the records, their subscription's QoS decides. */
  readonly queuedCount: number;
}

/** The loss in a window's offsets from `from` to `to`, which must not straddle the cursor's `liveStart`. */
export function lossIn(
  search: QueueSearch,
  window: SearchWindow,
  cursor: QueueCursor,
  from: number,
  to: number,
): Loss | 'unknown' {
  const { source, offlineEnd, liveStart, liveCount } = cursor;
  if (!window.isExact && !search.scope.has(source.partition)) return { count: 0, queuedCount: 0 };
  const wasOffline = from < offlineEnd;
  const countMax = from >= liveStart ? liveCount : countOffsets(source.partition, from, to);
  const queuedCount = Math.min(countMax, window.count(from, to, 'queued'));
  const count = wasOffline ? queuedCount : Math.min(countMax, window.count(from, to, 'all'));
  if (count === 0) return { count, queuedCount };
  if (!search.wantsEveryMatch(source, from)) return 'unknown';
  const isKnown =
    window.isExact ||
    search.wantsEveryRecord(source.partition, wasOffline) ||
    (!search.isNarrowed(source.partition) && isCountedByDispatcher(cursor, from, to));
  return isKnown ? { count, queuedCount } : 'unknown';
}

/** The dispatcher's count tells if all of its matches are deleted, or if every record was one. */
function isCountedByDispatcher(
  { offset, end, liveStart, liveCount }: QueueCursor,
  from: number,
  to: number,
): boolean {
  const start = Math.max(offset, liveStart);
  return from >= start && (liveCount >= end - start || (from === start && to >= end));
}
