// DescribeTopicPartitions (KIP-966), paginated by a cursor. An empty topic list selects all topics.

import type { TopicView } from '../../port/index.ts';
import { allows, authorize, type Call, defineApi } from '../api.ts';
import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import {
  DescribeTopicPartitionsRequest,
  DescribeTopicPartitionsResponse,
} from '../messages/describe-topic-partitions.ts';
import { OPERATIONS_UNKNOWN, topicOperations } from '../requests/authorized-operations.ts';
import { brokerIds } from '../requests/nodes.ts';
import { partitionMetadata } from '../requests/partition-metadata.ts';
import { ZERO_UUID } from '../wire/reader.ts';

/** Kafka's `max.request.partition.size.limit`. */
const PAGE_PARTITIONS_MAX = 2_000;

type TopicResult = DescribeTopicPartitionsResponse['topics'][number];

export const describeTopicPartitions = defineApi({
  key: 75,
  name: 'DescribeTopicPartitions',
  min: 0,
  max: 0,
  request: DescribeTopicPartitionsRequest,
  response: DescribeTopicPartitionsResponse,
  needsSync: () => true,
  handle(request, call): DescribeTopicPartitionsResponse {
    const { cursor } = request;
    const names = topicNamesFromCursor(request, call);
    if (cursor !== null && !isValidCursor(request)) {
      return { topics: request.topics.map(({ name }) => failure(name, ERROR_CODES.INVALID_REQUEST)) };
    }
    let remaining = Math.max(1, Math.min(request.responsePartitionLimit, PAGE_PARTITIONS_MAX));
    const topics: TopicResult[] = [];
    for (const name of names) {
      const startIndex = name === cursor?.topicName ? cursor.partitionIndex : 0;
      // A hidden topic must not count towards the page, or the cursor would reveal it.
      const topic = allows(call, 'describe', 'topic', name) ? call.kafka.hub.topics.get(name) : undefined;
      if (remaining === 0) return { topics, nextCursor: { topicName: name, partitionIndex: startIndex } };
      topics.push(describeTopic(call, name, topic, startIndex, startIndex + remaining));
      const partitions = Math.max(0, (topic?.partitions.length ?? 0) - startIndex);
      if (partitions > remaining)
        return { topics, nextCursor: { topicName: name, partitionIndex: startIndex + remaining } };
      remaining -= partitions;
    }
    return { topics };
  },
});

/** Sorted topic names, starting at the cursor. */
function topicNamesFromCursor(
  { topics, cursor }: DescribeTopicPartitionsRequest,
  call: Call,
): readonly string[] {
  const firstName = cursor?.topicName ?? '';
  const names =
    topics.length > 0
      ? [...new Set(topics.map(({ name }) => name))].sort()
      : call.kafka.hub.topics
          .list()
          .map(({ name }) => name)
          .filter((name) => allows(call, 'describe', 'topic', name));
  return names.filter((name) => name >= firstName);
}

/** The cursor must refer to a requested topic. */
function isValidCursor({ topics, cursor }: DescribeTopicPartitionsRequest): boolean {
  if (cursor === null) return true;
  const isRequested = topics.length === 0 || topics.some(({ name }) => name === cursor.topicName);
  return isRequested && cursor.partitionIndex >= 0;
}

function describeTopic(
  call: Call,
  name: string,
  topic: TopicView | undefined,
  startIndex: number,
  endIndex: number,
): TopicResult {
  const { topics, cluster } = call.kafka.hub;
  if (!authorize(call, 'describe', 'topic', name))
    return failure(name, ERROR_CODES.TOPIC_AUTHORIZATION_FAILED);
  const topicAuthorizedOperations = topicOperations(call, name);
  if (topic === undefined) {
    const isIllegal = topics.illegalName(name) !== undefined;
    const code = isIllegal ? ERROR_CODES.INVALID_TOPIC_EXCEPTION : ERROR_CODES.UNKNOWN_TOPIC_OR_PARTITION;
    return { ...failure(name, code), topicAuthorizedOperations };
  }
  const liveIds = brokerIds(call);
  return {
    errorCode: ERROR_CODES.NONE,
    name,
    topicId: topic.topicId,
    isInternal: topic.internal,
    partitions: topic.partitions.slice(startIndex, endIndex).map((partition) => ({
      ...partitionMetadata(cluster, liveIds, partition),
      eligibleLeaderReplicas: cluster.eligibleReplicasOf(name, partition.partition),
      lastKnownElr: [],
    })),
    topicAuthorizedOperations,
  };
}

function failure(name: string, errorCode: ErrorCode): TopicResult {
  return {
    errorCode,
    name,
    topicId: ZERO_UUID,
    partitions: [],
    topicAuthorizedOperations: OPERATIONS_UNKNOWN,
  };
}
