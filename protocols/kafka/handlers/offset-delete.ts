// OffsetDelete (KIP-496). Offsets of subscribed topics cannot be deleted. Deleting a missing offset succeeds.

import { authorize, type Call, defineApi } from '../api.ts';
import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import { OffsetDeleteRequest, OffsetDeleteResponse } from '../messages/offset-delete.ts';
import { namesUnknownPartition } from '../metadata-sync.ts';
import { auditPartitions } from '../security/audit.ts';

type TopicResult = OffsetDeleteResponse['topics'][number];

export const offsetDelete = defineApi({
  key: 47,
  name: 'OffsetDelete',
  min: 0,
  max: 0,
  request: OffsetDeleteRequest,
  response: OffsetDeleteResponse,
  audit({ groupId: group }, { topics }, call) {
    for (const { name: topic, partitions } of topics)
      auditPartitions(
        call,
        'offsets-deleted',
        partitions,
        { group, topic },
        (result) => result.partitionIndex,
      );
  },
  needsSync: namesUnknownPartition,
  async handle(request, call): Promise<OffsetDeleteResponse> {
    const { groupId } = request;
    if (!authorize(call, 'delete', 'group', groupId)) return failure(ERROR_CODES.GROUP_AUTHORIZATION_FAILED);
    if (groupId === '') return failure(ERROR_CODES.INVALID_GROUP_ID);
    const targets = request.topics.flatMap(({ name, partitions }) =>
      partitions.map(({ partitionIndex }) => ({ topic: name, partition: partitionIndex })),
    );
    const errors = targets.map(({ topic, partition }) => checkPartition(call, topic, partition));
    const validTargets = targets.filter((_target, index) => errors[index] === ERROR_CODES.NONE);
    const deleteResult = await call.kafka.groupAdministration.deleteOffsets(groupId, validTargets);
    if (typeof deleteResult === 'number') return failure(deleteResult);
    let next = 0;
    const codes = errors.map((error) =>
      error === ERROR_CODES.NONE ? (deleteResult[next++] ?? ERROR_CODES.UNKNOWN_SERVER_ERROR) : error,
    );
    return { errorCode: ERROR_CODES.NONE, topics: buildTopicResults(request, codes) };
  },
});

function checkPartition(call: Call, topic: string, partition: number): ErrorCode {
  if (!authorize(call, 'read', 'topic', topic)) return ERROR_CODES.TOPIC_AUTHORIZATION_FAILED;
  return call.kafka.hub.topics.partition(topic, partition) === undefined
    ? ERROR_CODES.UNKNOWN_TOPIC_OR_PARTITION
    : ERROR_CODES.NONE;
}

function buildTopicResults(request: OffsetDeleteRequest, codes: readonly ErrorCode[]): TopicResult[] {
  let next = 0;
  return request.topics.map(({ name, partitions }) => ({
    name,
    partitions: partitions.map(({ partitionIndex }) => ({
      partitionIndex,
      errorCode: codes[next++] ?? ERROR_CODES.UNKNOWN_SERVER_ERROR,
    })),
  }));
}

function failure(errorCode: ErrorCode): OffsetDeleteResponse {
  return { errorCode, topics: [] };
}
