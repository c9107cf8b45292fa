// The end of a leader epoch as Kafka consumers see it.
import type { EpochEnd, Partition } from '../port/index.ts';

/** An epoch that compaction has removed ends as late as it can have, so that no consumer infers a truncation. */
export function consumerEpochEnd(partition: Partition, leaderEpoch: number): EpochEnd | undefined {
  const end = partition.endOfEpoch(leaderEpoch);
  const endOffset = end?.leaderEpoch === leaderEpoch ? undefined : partition.purgedEndOfEpoch?.(leaderEpoch);
  return endOffset === undefined ? end : { leaderEpoch, endOffset };
}
