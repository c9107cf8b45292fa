// ConsumerGroupHeartbeat (KIP-848). Responds once the resulting changes are durable. Version 1 adds regex subscriptions
// and client-generated member ids. Rack ids are stored, but assignment is not rack-aware.

import { authorize, type Call, clientHostOf, defineApi } from '../api.ts';
import { ERROR_CODES } from '../error-codes.ts';
import { ASSIGNORS } from '../groups/consumer/assignors.ts';
import type { Assignment } from '../groups/consumer/consumer-group.ts';
import type { HeartbeatRequest } from '../groups/consumer/heartbeat.ts';
import { type GroupFailure, groupFailure } from '../groups/consumer/transition.ts';
import {
  ConsumerGroupHeartbeatRequest,
  ConsumerGroupHeartbeatResponse,
} from '../messages/consumer-group-heartbeat.ts';
import { unlessShareGroup } from '../requests/share-requests.ts';

const CLIENT_MEMBER_ID_VERSION_MIN = 1;
const LEAVE_EPOCH = -1;
const STATIC_LEAVE_EPOCH = -2;

export const consumerGroupHeartbeat = defineApi({
  key: 68,
  name: 'ConsumerGroupHeartbeat',
  min: 0,
  max: 1,
  request: ConsumerGroupHeartbeatRequest,
  response: ConsumerGroupHeartbeatResponse,
  async handle(request, call): Promise<ConsumerGroupHeartbeatResponse> {
    const { groupId, memberId, memberEpoch, instanceId } = request;
    if (!authorize(call, 'read', 'group', groupId))
      return failure(groupFailure('GROUP_AUTHORIZATION_FAILED', 'Group authorization failed.'));
    const hasDeniedTopic = request.subscribedTopicNames?.some(
      (name) => !authorize(call, 'describe', 'topic', name),
    );
    if (hasDeniedTopic === true)
      return failure(groupFailure('TOPIC_AUTHORIZATION_FAILED', 'Topic authorization failed.'));
    const problem = checkRequest(request, call.version);
    if (problem !== undefined) return failure(problem);
    const { consumers } = call.kafka.groups;
    if (memberEpoch < 0) {
      const leaveResult = await consumers.leave(groupId, { memberId, instanceId, memberEpoch });
      if ('errorCode' in leaveResult) return failure(leaveResult);
      return { errorCode: ERROR_CODES.NONE, memberId, memberEpoch, heartbeatIntervalMs: 0 };
    }
    const result = await unlessShareGroup(
      call,
      groupId,
      () => groupFailure('GROUP_ID_NOT_FOUND', `Group ${groupId} is a share group.`),
      () => consumers.heartbeat(groupId, toHeartbeatRequest(request, call), call.principal),
    );
    if ('errorCode' in result) {
      const isUnconfirmed = await call.kafka.groups.isUnconfirmedRejection(groupId, [result.errorCode]);
      return failure(
        isUnconfirmed ? groupFailure('NOT_COORDINATOR', 'The coordinator may have moved.') : result,
      );
    }
    return {
      errorCode: ERROR_CODES.NONE,
      memberId: result.memberId,
      memberEpoch: result.memberEpoch,
      heartbeatIntervalMs: call.kafka.settings.groups.consumer.heartbeatIntervalMs,
      assignment: result.assignment && { topicPartitions: toTopicPartitions(result.assignment) },
    };
  },
});

function checkRequest(request: ConsumerGroupHeartbeatRequest, version: number): GroupFailure | undefined {
  const { groupId, memberId, memberEpoch, instanceId, rackId, serverAssignor } = request;
  if (groupId === '') return invalid('GroupId cannot be empty.');
  if (instanceId === '') return invalid('InstanceId cannot be empty.');
  if (rackId === '') return invalid('RackId cannot be empty.');
  if (memberId === '' && (memberEpoch !== 0 || version >= CLIENT_MEMBER_ID_VERSION_MIN))
    return invalid('MemberId cannot be empty.');
  if (memberEpoch < STATIC_LEAVE_EPOCH) return invalid('MemberEpoch is invalid.');
  if (memberEpoch === STATIC_LEAVE_EPOCH && instanceId === null) return invalid('InstanceId cannot be null.');
  const problem = memberEpoch === 0 ? checkJoin(request) : undefined;
  if (problem !== undefined) return problem;
  if (serverAssignor !== null && memberEpoch > LEAVE_EPOCH && !ASSIGNORS.has(serverAssignor)) {
    const names = [...ASSIGNORS.keys()].join(', ');
    return groupFailure(
      'UNSUPPORTED_ASSIGNOR',
      `ServerAssignor ${serverAssignor} is not supported. Supported assignors: ${names}.`,
    );
  }
  return undefined;
}

function checkJoin(request: ConsumerGroupHeartbeatRequest): GroupFailure | undefined {
  if (request.rebalanceTimeoutMs < 0) return invalid('RebalanceTimeoutMs must be given when joining.');
  if (request.topicPartitions?.length !== 0) return invalid('TopicPartitions must be empty when joining.');
  if (request.subscribedTopicNames === null && request.subscribedTopicRegex === null)
    return invalid('SubscribedTopicNames or SubscribedTopicRegex must be given when joining.');
  return undefined;
}

function invalid(errorMessage: string): GroupFailure {
  return groupFailure('INVALID_REQUEST', errorMessage);
}

function toHeartbeatRequest(request: ConsumerGroupHeartbeatRequest, call: Call): HeartbeatRequest {
  const { memberId, memberEpoch, instanceId, rackId, serverAssignor } = request;
  const names = request.subscribedTopicNames;
  return {
    memberEpoch,
    instanceId,
    rackId,
    serverAssignor,
    memberId: memberId === '' ? call.kafka.hub.random.uuid() : memberId,
    clientId: call.clientId ?? '',
    clientHost: clientHostOf(call),
    rebalanceTimeoutMs: request.rebalanceTimeoutMs < 0 ? null : request.rebalanceTimeoutMs,
    topicNames: names === null ? null : [...new Set(names)].sort(),
    topicRegex: request.subscribedTopicRegex,
    matchedTopics: [],
    owned: request.topicPartitions && toAssignment(request.topicPartitions),
  };
}

function toAssignment(list: NonNullable<ConsumerGroupHeartbeatRequest['topicPartitions']>): Assignment {
  return new Map(list.map(({ topicId, partitions }) => [topicId, partitions]));
}

function toTopicPartitions(assignment: Assignment) {
  return [...assignment].map(([topicId, partitions]) => ({ topicId, partitions }));
}

function failure({ errorCode, errorMessage }: GroupFailure): ConsumerGroupHeartbeatResponse {
  return { errorCode, errorMessage, memberEpoch: 0, heartbeatIntervalMs: 0 };
}
