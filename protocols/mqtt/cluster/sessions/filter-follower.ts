// Follows every stored session, because a session can resume on any node. Its filters go to this node's backlog indexer,
// and it counts towards its user's limits.

import type { Hub, Partition, RecordCursor, TailerHandle } from '../../../port/index.ts';
import type { BacklogIndexer } from '../../delivery/backlog-indexer.ts';
import type { SessionIndex } from '../../persistence/session-index.ts';
import { topicFiltersOf } from '../../persistence/session-store.ts';
import { RecordUnreadable } from '../../state-records/record-bytes.ts';
import { idOfKey, RECORD_KIND } from '../../state-records/session-records.ts';

export function followFilters(
  hub: Hub,
  partition: Partition,
  indexer: BacklogIndexer,
  sessions: SessionIndex,
): TailerHandle {
  const cursor = hub.cursor();
  return hub.follow(partition, {
    fromOffset: 0,
    visibility: 'highWatermark',
    onRange(range) {
      cursor.reset(range);
      while (cursor.nextBatch())
        while (cursor.nextRecord()) {
          watchFilters(cursor, indexer);
          countSession(cursor, sessions);
        }
    },
  });
}

function watchFilters(
  { bytes, keyStart, keyEnd, valueStart, valueEnd }: RecordCursor,
  indexer: BacklogIndexer,
): void {
  if (keyStart < 0 || bytes[keyStart] !== RECORD_KIND.SUBSCRIPTIONS) return;
  const filters = valueStart < 0 ? [] : topicFiltersOf(bytes.subarray(valueStart, valueEnd));
  indexer.watch(bytes.toString('latin1', keyStart, keyEnd), filters);
}

function countSession(
  { bytes, keyStart, keyEnd, valueStart, valueEnd, offset }: RecordCursor,
  sessions: SessionIndex,
): void {
  const kind = bytes[keyStart];
  if (kind !== RECORD_KIND.SESSION && kind !== RECORD_KIND.SUBSCRIPTIONS) return;
  const key = bytes.subarray(keyStart, keyEnd);
  const value = valueStart < 0 ? null : bytes.subarray(valueStart, valueEnd);
  try {
    if (kind === RECORD_KIND.SESSION) sessions.applySession(idOfKey(key), value, offset);
    else sessions.applySubscriptions(key, value, offset);
  } catch (error) {
    // The session's coordinator reports it.
    if (!(error instanceof RecordUnreadable)) throw error;
  }
}
