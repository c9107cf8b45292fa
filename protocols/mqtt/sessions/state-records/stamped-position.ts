// Compares the arrival of two records.
import type { LogPosition } from './log-positions.ts';

export interface StampedPosition extends LogPosition {
  /** The arrival stamp; 0 if the record has none. */
  readonly stamp: number;
}

interface StampedOrigin {
  readonly source: Pick<LogPosition, 'topicId' | 'partition'>;
  readonly sourceOffset: number;
  readonly stamp: number;
}

/** Takes a decoded record or a retained entry. */
export function stampedPositionOf({ source, sourceOffset, stamp }: StampedOrigin): StampedPosition {
  return { topicId: source.topicId, partition: source.partition, offset: sourceOffset, stamp };
}

export function precedes(left: StampedPosition, right: StampedPosition): boolean {
  return isSamePartition(left, right) ? left.offset < right.offset : left.stamp < right.stamp;
}

/** Whether the position is below the end that is listed for its partition. */
export function isBefore(position: LogPosition, ends: readonly LogPosition[] = []): boolean {
  return ends.some((end) => position.offset < end.offset && isSamePartition(end, position));
}

/** The order in which neighbouring records can share a read. */
export function byPosition(left: LogPosition, right: LogPosition): number {
  return left.partition - right.partition || left.offset - right.offset;
}

export function isSamePosition(left: LogPosition, right: LogPosition): boolean {
  return left.offset === right.offset && isSamePartition(left, right);
}

export function isSamePartition(
  left: Pick<LogPosition, 'topicId' | 'partition'>,
  right: Pick<LogPosition, 'topicId' | 'partition'>,
): boolean {
  return left.partition === right.partition && left.topicId === right.topicId;
}
