import type { Partition } from '../port/index.ts';

/** Counts the offsets from `offset` to `endOffset`, without those that were deleted or are recorded as lost. */
export function lagFrom(partition: Partition, offset: number, endOffset = partition.highWatermark): number {
  const { logStartOffset, erasedTail } = partition;
  const start = Math.max(offset, logStartOffset);
  // Most Kafka clients commit the offset after their last record, so they would never pass an erased tail.
  const isInTail = erasedTail !== undefined && erasedTail.offset <= start && start < erasedTail.endOffset;
  return countOffsets(partition, isInTail ? erasedTail.endOffset : start, endOffset);
}

/** Counts the offsets from `start` to `endOffset`, without those that are recorded as lost or skipped. */
export function countOffsets(partition: Partition, start: number, endOffset: number): number {
  let lag = Math.max(0, endOffset - start);
  for (const lost of partition.lostRanges ?? [])
    lag -= Math.max(0, Math.min(lost.endOffset, endOffset) - Math.max(lost.offset, start));
  return lag;
}

/** The offset from which {@link lagFrom} counts `count`, or the log start if there are fewer. */
export function offsetBefore(partition: Partition, endOffset: number, count: number): number {
  let offset = endOffset - count;
  for (const lost of partition.lostRanges?.toReversed() ?? [])
    if (lost.endOffset > offset) offset -= Math.max(0, Math.min(lost.endOffset, endOffset) - lost.offset);
  return Math.max(offset, partition.logStartOffset);
}

/** The offset up to which {@link lagFrom} counts `count`, or the high watermark if there are fewer. */
export function offsetAfter(partition: Partition, start: number, count: number): number {
  let offset = start + count;
  for (const lost of partition.lostRanges ?? [])
    if (lost.offset <= offset) offset += Math.max(0, lost.endOffset - Math.max(lost.offset, start));
  return Math.min(offset, partition.highWatermark);
}
