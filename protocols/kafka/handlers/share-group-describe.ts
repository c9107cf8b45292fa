// ShareGroupDescribe (KIP-932). MQTT members are listed too, without an assignment.
import type { QueueMemberView } from '../../port/index.ts';
import { allows, authorize, type Call, defineApi } from '../api.ts';
import { ShareGroupDescribeRequest, ShareGroupDescribeResponse } from '../messages/share-group-describe.ts';
import { groupOperations, OPERATIONS_UNKNOWN } from '../requests/authorized-operations.ts';
import { describeConcurrently } from '../requests/describe-each.ts';
import { type Failure, GROUP_DENIED, NO_FAILURE, queueFailure, TOPIC_DENIED } from '../shares/errors.ts';

type Group = ShareGroupDescribeResponse['groups'][number];

export const shareGroupDescribe = defineApi({
  key: 77,
  name: 'ShareGroupDescribe',
  min: 1,
  max: 1,
  request: ShareGroupDescribeRequest,
  response: ShareGroupDescribeResponse,
  async handle(request, call): Promise<ShareGroupDescribeResponse> {
    const groups = await describeConcurrently(call, new Set(request.groupIds), (groupId) =>
      describeGroup(call, groupId, request.includeAuthorizedOperations),
    );
    return { groups };
  },
});

async function describeGroup(call: Call, groupId: string, includesOperations: boolean): Promise<Group> {
  if (!authorize(call, 'describe', 'group', groupId)) return refusal(groupId, GROUP_DENIED);
  const view = await call.kafka.hub.queues.ask('describe', groupId, {});
  if ('error' in view) return refusal(groupId, queueFailure(view));
  if (view.members.some(({ topics }) => topics.some((topic) => !allows(call, 'describe', 'topic', topic))))
    return refusal(groupId, TOPIC_DENIED);
  return {
    ...NO_FAILURE,
    groupId,
    groupState: view.members.length > 0 ? 'Stable' : 'Empty',
    groupEpoch: view.epoch,
    assignmentEpoch: view.epoch,
    assignorName: 'simple',
    members: view.members.map(toMember),
    authorizedOperations: includesOperations ? groupOperations(call, groupId) : OPERATIONS_UNKNOWN,
  };
}

function toMember(member: QueueMemberView): Group['members'][number] {
  const { memberId, memberEpoch, clientId } = member;
  const topicPartitions = member.assignment.map(({ topic, topicId, partitionCount }) => ({
    topicId,
    topicName: topic,
    partitions: Array.from({ length: partitionCount }, (_, partition) => partition),
  }));
  return {
    memberId,
    memberEpoch,
    clientId,
    rackId: member.rack,
    clientHost: member.host,
    subscribedTopicNames: member.topics,
    assignment: { topicPartitions },
  };
}

function refusal(groupId: string, problem: Failure): Group {
  return {
    ...problem,
    groupId,
    groupState: '',
    groupEpoch: 0,
    assignmentEpoch: 0,
    assignorName: '',
    members: [],
  };
}
