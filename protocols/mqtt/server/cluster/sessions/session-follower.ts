// Follows every stored session, because a session can resume on any node. It counts towards its user's limits, and
// makes this node index its replicas.

import type { Hub, Partition, RecordCursor, TailerHandle } from '../../../../port/index.ts';
import type { SessionIndex } from '../../../sessions/persistence/session-index.ts';
import { RecordUnreadable } from '../../../sessions/state-records/record-bytes.ts';
import { idOfKey, RECORD_KIND } from '../../../sessions/state-records/session-records.ts';

export function followSessions(hub: Hub, partition: Partition, sessions: SessionIndex): TailerHandle {
  const cursor = hub.cursor();
  return hub.follow(partition, {
    fromOffset: 0,
    visibility: 'highWatermark',
    onRange(range) {
      cursor.reset(range);
      while (cursor.nextBatch()) while (cursor.nextRecord()) countSession(cursor, sessions);
    },
  });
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
