// OffsetForLeaderEpoch (KIP-101, KIP-320) lets consumers detect truncation. It returns the end offset of the latest
// epoch at or below the requested one: -1 for a future epoch, and the log start offset for one older than the log.

import type { Partition } from '../../port/index.ts';
import { authorize, type Call, defineApi, hasClusterRule } from '../api.ts';
import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import { checkLeadership } from '../leadership.ts';
import {
  OffsetForLeaderEpochRequest,
  OffsetForLeaderEpochResponse,
} from '../messages/offset-for-leader-epoch.ts';

type PartitionRequest = OffsetForLeaderEpochRequest['topics'][number]['partitions'][number];
type PartitionResult = OffsetForLeaderEpochResponse['topics'][number]['partitions'][number];

export const offsetForLeaderEpoch = defineApi({
  key: 23,
  name: 'OffsetForLeaderEpoch',
  min: 2,
  max: 4,
  request: OffsetForLeaderEpochRequest,
  response: OffsetForLeaderEpochResponse,
  handle(request, call): OffsetForLeaderEpochResponse {
    const topics = request.topics.map(({ topic, partitions }) => ({
      topic,
      partitions: partitions.map((partition) => lookUpEpoch(call, topic, partition)),
    }));
    return { topics };
  },
});

function lookUpEpoch(call: Call, topic: string, request: PartitionRequest): PartitionResult {
  if (!hasClusterRule(call, 'cluster-action') && !authorize(call, 'describe', 'topic', topic))
    return failure(request, ERROR_CODES.TOPIC_AUTHORIZATION_FAILED);
  const partition = call.kafka.hub.topics.partition(topic, request.partition);
  if (partition === undefined) return failure(request, ERROR_CODES.UNKNOWN_TOPIC_OR_PARTITION);
  const error = checkLeadership(call.kafka.hub.cluster, partition, request.currentLeaderEpoch);
  if (error !== ERROR_CODES.NONE) return failure(request, error);
  if (!partition.isLeader) return failure(request, ERROR_CODES.NOT_LEADER_OR_FOLLOWER);
  return {
    errorCode: ERROR_CODES.NONE,
    partition: request.partition,
    ...findEpochEnd(partition, request.leaderEpoch),
  };
}

function findEpochEnd(
  partition: Partition,
  epoch: number,
): { readonly leaderEpoch: number; readonly endOffset: number } {
  if (epoch < 0 || epoch > partition.leaderEpoch) return { leaderEpoch: -1, endOffset: -1 };
  // The current epoch ends at the high watermark, even if it has no records yet. A new leader's high watermark can be
  // behind a consumer's position, which would look like truncation.
  if (epoch === partition.leaderEpoch) {
    const endOffset = partition.isEpochCommitted ? partition.highWatermark : partition.logEndOffset;
    return { leaderEpoch: epoch, endOffset };
  }
  return partition.endOfEpoch(epoch) ?? { leaderEpoch: epoch, endOffset: partition.logStartOffset };
}

function failure({ partition }: PartitionRequest, errorCode: ErrorCode): PartitionResult {
  return { errorCode, partition };
}
