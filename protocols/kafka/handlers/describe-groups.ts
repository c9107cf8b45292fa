// DescribeGroups, for classic groups only. An unknown group is reported as Dead, and from version 6 also as
// GROUP_ID_NOT_FOUND (KIP-1043).

import { authorize, type Call, defineApi } from '../api.ts';
import { readConfirmed } from '../coordinator-state.ts';
import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import { type Group, type Member, NO_ASSIGNMENT, protocolMetadata } from '../groups/classic/group.ts';
import { CLASSIC_STATE_NAMES } from '../groups/group-types.ts';
import { DescribeGroupsRequest, DescribeGroupsResponse } from '../messages/describe-groups.ts';
import { groupOperations, OPERATIONS_UNKNOWN } from '../requests/authorized-operations.ts';
import { describeEach } from '../requests/describe-each.ts';

const NOT_FOUND_VERSION_MIN = 6;

type GroupResult = DescribeGroupsResponse['groups'][number];

export const describeGroups = defineApi({
  key: 15,
  name: 'DescribeGroups',
  min: 0,
  max: 6,
  request: DescribeGroupsRequest,
  response: DescribeGroupsResponse,
  handle: (request, call) =>
    readConfirmed(call.kafka.hub, call.kafka.groups, request.groups, (availabilityOf) => ({
      groups: describeEach(request.groups, (groupId) =>
        describe(request, call, groupId, availabilityOf(groupId)),
      ),
    })),
});

function describe(
  request: DescribeGroupsRequest,
  call: Call,
  groupId: string,
  availability: ErrorCode,
): GroupResult {
  const { groups } = call.kafka;
  if (!authorize(call, 'describe', 'group', groupId))
    return failure(groupId, ERROR_CODES.GROUP_AUTHORIZATION_FAILED);
  if (availability !== ERROR_CODES.NONE) return failure(groupId, availability);
  const authorizedOperations = request.includeAuthorizedOperations
    ? groupOperations(call, groupId)
    : OPERATIONS_UNKNOWN;
  const entry = groups.store.get(groupId);
  if (entry === undefined || entry.consumer !== undefined) {
    const message = `Group ${groupId} ${entry === undefined ? 'not found' : 'is not a classic group'}.`;
    return call.version >= NOT_FOUND_VERSION_MIN
      ? failure(groupId, ERROR_CODES.GROUP_ID_NOT_FOUND, 'Dead', message)
      : { ...failure(groupId, ERROR_CODES.NONE, 'Dead'), authorizedOperations };
  }
  return { ...describeGroup(entry.group), authorizedOperations };
}

function describeGroup(group: Group): GroupResult {
  const isStable = group.state === 'stable';
  return {
    errorCode: ERROR_CODES.NONE,
    groupId: group.groupId,
    groupState: CLASSIC_STATE_NAMES[group.state],
    protocolType: group.protocolType ?? '',
    protocolData: isStable ? (group.protocolName ?? '') : '',
    members: [...group.members.values()].map((member) => describeMember(group, member, isStable)),
  };
}

function describeMember(group: Group, member: Member, isStable: boolean): GroupResult['members'][number] {
  const { memberId, groupInstanceId, clientId, clientHost } = member;
  return {
    memberId,
    groupInstanceId,
    clientId,
    clientHost,
    memberMetadata: isStable ? protocolMetadata(member, group.protocolName) : NO_ASSIGNMENT,
    // During a rebalance, this is the previous generation's assignment.
    memberAssignment: member.assignment,
  };
}

function failure(
  groupId: string,
  errorCode: ErrorCode,
  groupState = '',
  errorMessage: string | null = null,
): GroupResult {
  return { errorCode, errorMessage, groupId, groupState, protocolType: '', protocolData: '', members: [] };
}
