// Reads a partition at the isolation level that the mapping rules give its topic.

import type { Mappings } from '../../../mapping/mappings.ts';
import type { Partition, ReadResult } from '../../../port/index.ts';
import { markCommittedOnly } from '../../../records/committed.ts';

export function readableEndOf(partition: Partition, mappings: Mappings): number {
  return mappings.visibilityOf(partition.topic) === 'lastStable'
    ? partition.lastStableOffset
    : partition.highWatermark;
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
