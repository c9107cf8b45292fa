// A partition's leader and replicas, for Metadata and DescribeTopicPartitions.

import type { Cluster, Partition } from '../../port/index.ts';
import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';

export interface PartitionMetadata {
  readonly errorCode: ErrorCode;
  readonly partitionIndex: number;
  readonly leaderId: number;
  readonly leaderEpoch: number;
  readonly replicaNodes: readonly number[];
  readonly isrNodes: readonly number[];
}

export function partitionMetadata(
  cluster: Cluster,
  { topic, partition, leaderEpoch }: Partition,
): PartitionMetadata {
  const leaderId = cluster.leaderOf(topic, partition);
  const replicas = cluster.replicasOf(topic, partition);
  return {
    errorCode: leaderId < 0 ? ERROR_CODES.LEADER_NOT_AVAILABLE : ERROR_CODES.NONE,
    partitionIndex: partition,
    leaderId,
    leaderEpoch,
    replicaNodes: replicas,
    isrNodes: replicas,
  };
}
