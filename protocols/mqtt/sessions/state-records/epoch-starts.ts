// An epoch start stands for a start offset that is not known yet: the first record after a leader epoch. A single node
// stores one for a subscription or shared group that is created while a partition has not been opened.
//
// It is stored in a list of log positions, with `PARTITION_BIAS` added to the partition and the epoch as the offset.
import type { LogPosition } from './log-positions.ts';

const PARTITION_BIAS = 2 ** 31;

type TopicPartition = Omit<LogPosition, 'offset'>;

export function toEpochStart({ topicId, partition }: TopicPartition, leaderEpoch: number): LogPosition {
  return { topicId, partition: partition + PARTITION_BIAS, offset: leaderEpoch };
}

export function isEpochStart({ partition }: LogPosition): boolean {
  return partition >= PARTITION_BIAS;
}

export function fromEpochStart(start: LogPosition): TopicPartition & { readonly leaderEpoch: number } {
  return { topicId: start.topicId, partition: start.partition - PARTITION_BIAS, leaderEpoch: start.offset };
}
