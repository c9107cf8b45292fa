// DescribeProducers (KIP-664). Duplicate partitions are rejected, so that a small request cannot cause a huge response.

import { authorize, type Call, defineApi } from '../api.ts';
import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import { DescribeProducersRequest, DescribeProducersResponse } from '../messages/describe-producers.ts';

type PartitionResult = DescribeProducersResponse['topics'][number]['partitions'][number];

export const describeProducers = defineApi({
  key: 61,
  name: 'DescribeProducers',
  min: 0,
  max: 0,
  request: DescribeProducersRequest,
  response: DescribeProducersResponse,
  handle(request, call): DescribeProducersResponse {
    const seenPartitions = new Set<string>();
    const describeOnce = (name: string, index: number): PartitionResult => {
      const key = `${name}/${index}`;
      if (seenPartitions.has(key)) return failure(index, ERROR_CODES.INVALID_REQUEST);
      seenPartitions.add(key);
      return describePartition(call, name, index);
    };
    return {
      topics: request.topics.map(({ name, partitionIndexes }) => ({
        name,
        partitions: partitionIndexes.map((index) => describeOnce(name, index)),
      })),
    };
  },
});

function describePartition(call: Call, topic: string, partitionIndex: number): PartitionResult {
  const { topics } = call.kafka.hub;
  if (!authorize(call, 'read', 'topic', topic))
    return failure(partitionIndex, ERROR_CODES.TOPIC_AUTHORIZATION_FAILED);
  if (topics.illegalName(topic) !== undefined)
    return failure(partitionIndex, ERROR_CODES.INVALID_TOPIC_EXCEPTION);
  const partition = topics.partition(topic, partitionIndex);
  if (partition === undefined) return failure(partitionIndex, ERROR_CODES.UNKNOWN_TOPIC_OR_PARTITION);
  if (!partition.isLeader) return failure(partitionIndex, ERROR_CODES.NOT_LEADER_OR_FOLLOWER);
  const activeProducers = partition.producers().map((producer) => ({
    producerId: producer.producerId,
    producerEpoch: producer.producerEpoch,
    lastSequence: producer.lastSequence,
    lastTimestamp: producer.lastTimestampMs,
    coordinatorEpoch: producer.coordinatorEpoch,
    currentTxnStartOffset: producer.transactionStartOffset,
  }));
  return { partitionIndex, errorCode: ERROR_CODES.NONE, activeProducers };
}

function failure(partitionIndex: number, errorCode: ErrorCode): PartitionResult {
  return { partitionIndex, errorCode, activeProducers: [] };
}
