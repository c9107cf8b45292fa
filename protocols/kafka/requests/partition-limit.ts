// Bounds response amplification: a partition takes 4 bytes in a request and about 100 in the response.

const PARTITIONS_MAX = 200_000;

/** @param counts the partition count of each requested topic */
export function exceedsPartitionLimit(counts: Iterable<number>): boolean {
  let total = 0;
  for (const count of counts) total += count;
  return total > PARTITIONS_MAX;
}

export const TOO_MANY_PARTITIONS = `A request can name at most ${PARTITIONS_MAX} partitions.`;
