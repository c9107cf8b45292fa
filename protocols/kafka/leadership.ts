// Checks that a request has reached the partition's leader, and redirects it if not.

import type { Cluster, Partition } from '../port/index.ts';
import { ERROR_CODES, type ErrorCode } from './error-codes.ts';

export interface LeaderHint {
  readonly leaderId: number;
  readonly leaderEpoch: number;
}

/** Validates a client's leader epoch (KIP-320). A negative epoch skips the check. */
export function checkLeaderEpoch(partition: Pick<Partition, 'leaderEpoch'>, epoch: number): ErrorCode {
  if (epoch < 0 || epoch === partition.leaderEpoch) return ERROR_CODES.NONE;
  return epoch < partition.leaderEpoch ? ERROR_CODES.FENCED_LEADER_EPOCH : ERROR_CODES.UNKNOWN_LEADER_EPOCH;
}

/** A single node has no other leader to refer to, so it reports a failed log as a storage error later. */
export function checkLeadership(cluster: Cluster, partition: Partition, epoch = -1): ErrorCode {
  const epochError = checkLeaderEpoch(partition, epoch);
  if (epochError !== ERROR_CODES.NONE) return epochError;
  return cluster.multiNode === undefined || partition.isLeader
    ? ERROR_CODES.NONE
    : ERROR_CODES.NOT_LEADER_OR_FOLLOWER;
}

/** The current leader (KIP-951), if the error calls for one and it is known. */
export function leaderHint(
  cluster: Cluster,
  partition: Partition,
  errorCode: number,
): LeaderHint | undefined {
  if (errorCode !== ERROR_CODES.NOT_LEADER_OR_FOLLOWER && errorCode !== ERROR_CODES.FENCED_LEADER_EPOCH)
    return undefined;
  const leaderId = cluster.leaderOf(partition.topic, partition.partition);
  if (leaderId < 0 || (leaderId === cluster.nodeId && !partition.isLeader)) return undefined;
  return { leaderId, leaderEpoch: partition.leaderEpoch };
}
