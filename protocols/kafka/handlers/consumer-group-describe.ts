// ConsumerGroupDescribe (KIP-848). Classic groups are reported as not found. Version 1 adds the member type (KIP-1099).

import { authorize, type Call, defineApi } from '../api.ts';
import { readConfirmed } from '../coordinator-state.ts';
import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import {
  type Assignment,
  type ConsumerGroup,
  type ConsumerMember,
  consumerGroupState,
  currentAssignmentOf,
  groupEpochOf,
  mergeAssignments,
  NO_PARTITIONS,
  targetEpochOf,
} from '../groups/consumer/consumer-group.ts';
import { selectAssignor } from '../groups/consumer/target-assignment.ts';
import { CONSUMER_STATE_NAMES } from '../groups/group-types.ts';
import {
  ConsumerGroupDescribeRequest,
  ConsumerGroupDescribeResponse,
} from '../messages/consumer-group-describe.ts';
import { groupOperations, OPERATIONS_UNKNOWN } from '../requests/authorized-operations.ts';
import { describeEach } from '../requests/describe-each.ts';

type GroupResult = ConsumerGroupDescribeResponse['groups'][number];
type MemberResult = GroupResult['members'][number];

const CLASSIC_MEMBER = 0;
const CONSUMER_MEMBER = 1;

export const consumerGroupDescribe = defineApi({
  key: 69,
  name: 'ConsumerGroupDescribe',
  min: 0,
  max: 1,
  request: ConsumerGroupDescribeRequest,
  response: ConsumerGroupDescribeResponse,
  handle: (request, call) =>
    readConfirmed(call.kafka.hub, call.kafka.groups, request.groupIds, (availabilityOf) => ({
      groups: describeEach(request.groupIds, (groupId) =>
        describe(request, call, groupId, availabilityOf(groupId)),
      ),
    })),
});

function describe(
  request: ConsumerGroupDescribeRequest,
  call: Call,
  groupId: string,
  availability: ErrorCode,
): GroupResult {
  const { groups } = call.kafka;
  if (groupId === '') return failure(groupId, ERROR_CODES.INVALID_GROUP_ID);
  if (!authorize(call, 'describe', 'group', groupId))
    return failure(groupId, ERROR_CODES.GROUP_AUTHORIZATION_FAILED);
  if (availability !== ERROR_CODES.NONE) return failure(groupId, availability);
  const entry = groups.store.get(groupId);
  if (entry?.consumer === undefined) {
    const reason = entry === undefined ? 'not found' : 'is not a consumer group';
    return failure(groupId, ERROR_CODES.GROUP_ID_NOT_FOUND, `Group ${groupId} ${reason}.`);
  }
  const authorizedOperations = request.includeAuthorizedOperations
    ? groupOperations(call, groupId)
    : OPERATIONS_UNKNOWN;
  const description = describeGroup(call, entry.consumer);
  const topics = description.members.flatMap(({ assignment, targetAssignment }) => [
    ...assignment.topicPartitions,
    ...targetAssignment.topicPartitions,
  ]);
  if (topics.some(({ topicName }) => !authorize(call, 'describe', 'topic', topicName))) {
    const message = 'The group uses topics that the client is not authorized to describe.';
    return failure(groupId, ERROR_CODES.TOPIC_AUTHORIZATION_FAILED, message);
  }
  return { ...description, authorizedOperations };
}

function describeGroup(call: Call, group: ConsumerGroup): GroupResult {
  return {
    errorCode: ERROR_CODES.NONE,
    groupId: group.groupId,
    groupState: CONSUMER_STATE_NAMES[consumerGroupState(group)],
    groupEpoch: groupEpochOf(group),
    assignmentEpoch: targetEpochOf(group),
    assignorName: selectAssignor(group),
    members: [...group.members.values()].map((member) => describeMember(call, group, member)),
  };
}

function describeMember(call: Call, group: ConsumerGroup, member: ConsumerMember): MemberResult {
  const { memberId, instanceId, rackId, clientId, clientHost } = member;
  const { epoch, assigned, pendingRevocation } = currentAssignmentOf(group, memberId);
  return {
    memberId,
    instanceId,
    rackId,
    clientId,
    clientHost,
    memberEpoch: epoch,
    subscribedTopicNames: member.topicNames,
    // Kafka never returns null here, although the schema allows it.
    subscribedTopicRegex: member.topicRegex ?? '',
    // A member owns a partition until it confirms the revocation.
    assignment: { topicPartitions: withTopicNames(call, mergeAssignments(assigned, pendingRevocation)) },
    targetAssignment: { topicPartitions: withTopicNames(call, group.targets.get(memberId) ?? NO_PARTITIONS) },
    memberType: member.classic === null ? CONSUMER_MEMBER : CLASSIC_MEMBER,
  };
}

/** Omits deleted topics. */
function withTopicNames(call: Call, assignment: Assignment): MemberResult['assignment']['topicPartitions'] {
  return [...assignment].flatMap(([topicId, partitions]) => {
    const topicName = call.kafka.hub.topics.getById(topicId)?.name;
    return topicName === undefined ? [] : [{ topicId, topicName, partitions }];
  });
}

function failure(groupId: string, errorCode: ErrorCode, errorMessage: string | null = null): GroupResult {
  return {
    errorCode,
    errorMessage,
    groupId,
    groupState: '',
    groupEpoch: 0,
    assignmentEpoch: 0,
    assignorName: '',
    members: [],
  };
}
