// Reads a partition at the isolation level that the mapping rules give its topic.

import { mappingOf } from '../../../mapping/hub-mapping.ts';
import type { Mappings } from '../../../mapping/mappings.ts';
import type { Hub, Partition, ReadResult } from '../../../port/index.ts';
import { markCommittedOnly } from '../../../records/committed.ts';
import type { LogPosition } from '../../sessions/state-records/log-positions.ts';

export function readableEndOf(partition: Partition, mappings: Mappings): number {
  return mappings.visibilityOf(partition.topic) === 'lastStable'
    ? partition.lastStableOffset
    : partition.highWatermark;
}

/** Omits the empty partitions. */
export function readableEndsOf(hub: Hub, partitions: readonly Partition[]): LogPosition[] {
  const { mappings } = mappingOf(hub);
  return partitions
    .map((log) => ({ topicId: log.topicId, partition: log.partition, offset: readableEndOf(log, mappings) }))
    .filter(({ offset }) => offset > 0);
}

/** Reads a range in which cursors skip control and aborted batches. Never rejects. */
export async function readCommitted(
  partition: Partition,
  offset: number,
  maxBytes: number,
  mappings: Mappings,
): Promise<ReadResult> {
  try {
    const result = await partition.read({
      offset,
      maxBytes,
      upTo: mappings.visibilityOf(partition.topic),
    });
    return result.refused === undefined ? markCommittedOnly(result) : result;
  } catch (error) {
    return { refused: 'storage', message: String(error) };
  }
}
