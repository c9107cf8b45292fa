// Passes the filters of every stored session to this node's backlog indexer, because a session can resume on any node.
import type { Hub, Partition, RecordCursor, TailerHandle } from '../../port/index.ts';
import type { BacklogIndexer } from '../delivery/backlog-indexer.ts';
import { topicFiltersOf } from '../persistence/session-store.ts';
import { RECORD_KIND } from '../state-records/session-records.ts';

export function followFilters(hub: Hub, partition: Partition, indexer: BacklogIndexer): TailerHandle {
  const cursor = hub.cursor();
  return hub.follow(partition, {
    fromOffset: 0,
    visibility: 'highWatermark',
    onRange(range) {
      cursor.reset(range);
      while (cursor.nextBatch()) while (cursor.nextRecord()) watchFilters(cursor, indexer);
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
