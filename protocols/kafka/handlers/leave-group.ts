// LeaveGroup. From version 3 it takes a list of members, which may be identified by instance id alone (KIP-345). Leave
// reasons (KIP-800) are logged.

import { authorize, defineApi } from '../api.ts';
import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import type { LeavingMember } from '../groups/classic/membership.ts';
import { LeaveGroupRequest, LeaveGroupResponse } from '../messages/leave-group.ts';
import { auditItem } from '../security/audit.ts';

const MEMBERS_VERSION_MIN = 3;

export const leaveGroup = defineApi({
  key: 13,
  name: 'LeaveGroup',
  min: 0,
  max: 5,
  request: LeaveGroupRequest,
  response: LeaveGroupResponse,
  handle(request, call): LeaveGroupResponse {
    const { groupId } = request;
    if (groupId === '') return { errorCode: ERROR_CODES.INVALID_GROUP_ID };
    if (!authorize(call, 'read', 'group', groupId))
      return { errorCode: ERROR_CODES.GROUP_AUTHORIZATION_FAILED };
    const isBatched = call.version >= MEMBERS_VERSION_MIN;
    const leavingMembers: readonly LeavingMember[] = isBatched
      ? request.members
      : [{ memberId: request.memberId, groupInstanceId: null }];
    const codes = call.kafka.groups.leave(groupId, leavingMembers);
    if (typeof codes === 'number') return { errorCode: codes };
    for (const { memberId, reason } of request.members)
      call.kafka.hub.log.debug('group-member-left', { group: groupId, member: memberId, reason });
    if (!isBatched) return { errorCode: codes[0] ?? ERROR_CODES.NONE };
    const members = buildMemberResults(leavingMembers, codes);
    // A member leaves with its member ID. An administrator removes a static member by its instance ID alone.
    for (const result of members)
      if (result.memberId === '')
        auditItem(call, 'group-member-removed', result, {
          group: groupId,
          instanceId: result.groupInstanceId,
        });
    return { errorCode: ERROR_CODES.NONE, members };
  },
});

function buildMemberResults(
  leavingMembers: readonly LeavingMember[],
  codes: readonly ErrorCode[],
): NonNullable<LeaveGroupResponse['members']> {
  return leavingMembers.map(({ memberId, groupInstanceId }, index) => ({
    memberId,
    groupInstanceId,
    errorCode: codes[index] ?? ERROR_CODES.UNKNOWN_MEMBER_ID,
  }));
}
