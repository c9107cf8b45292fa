// The end offset visible to a consumer at each isolation level.

import type { Partition, Visibility } from '../../port/index.ts';

export function readableEndOffset(partition: Partition, upTo: Visibility): number {
  return upTo === 'lastStable' ? partition.lastStableOffset : partition.highWatermark;
}

/** Whether a read is needed. True for an out-of-range offset too, so that the store reports the error. */
export function needsRead(partition: Partition, offset: number, upTo: Visibility): boolean {
  const isInLog = offset >= partition.logStartOffset && offset <= partition.logEndOffset;
  return !isInLog || offset < readableEndOffset(partition, upTo);
}
