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
  readonly offlineReplicas: readonly number[];
}

/** @param brokerIds the nodes in the broker list; clients cannot handle a leader outside it */
export function partitionMetadata(
  cluster: Cluster,
  brokerIds: ReadonlySet<number>,
  { topic, partition, leaderEpoch }: Partition,
): PartitionMetadata {
  const leader = cluster.leaderOf(topic, partition);
  const leaderId = brokerIds.has(leader) ? leader : -1;
  const replicas = cluster.replicasOf(topic, partition);
  return {
    errorCode: leaderId < 0 ? ERROR_CODES.LEADER_NOT_AVAILABLE : ERROR_CODES.NONE,
    partitionIndex: partition,
    leaderId,
    leaderEpoch,
    replicaNodes: replicas,
    isrNodes: cluster.inSyncReplicasOf(topic, partition),
    offlineReplicas: replicas.filter((nodeId) => !brokerIds.has(nodeId)),
  };
}
