// JoinGroup. The response is deferred until the join phase ends. Version 4 adds MEMBER_ID_REQUIRED (KIP-394), 5 static
// members (KIP-345), 7 the protocol type (KIP-559) and 9 `skipAssignment` (KIP-814).

import { authorize, type Call, clientHostOf, DeferredResponse, defineApi } from '../api.ts';
import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import type { JoinRequest } from '../groups/classic/group.ts';
import type { JoinResult } from '../groups/effects.ts';
import { JoinGroupRequest, JoinGroupResponse } from '../messages/join-group.ts';
import { unlessShareGroup } from '../requests/share-requests.ts';

const KNOWN_MEMBER_VERSION_MIN = 4;
const NULL_PROTOCOL_VERSION_MIN = 7;
const SKIP_ASSIGNMENT_VERSION_MIN = 9;

export const joinGroup = defineApi({
  key: 11,
  name: 'JoinGroup',
  min: 0,
  max: 9,
  request: JoinGroupRequest,
  response: JoinGroupResponse,
  handle(request, call) {
    const { groupId, memberId } = request;
    if (groupId === '') return failure(call, ERROR_CODES.INVALID_GROUP_ID, memberId);
    if (!authorize(call, 'read', 'group', groupId))
      return failure(call, ERROR_CODES.GROUP_AUTHORIZATION_FAILED, memberId);
    const refuse = () => failure(call, ERROR_CODES.INCONSISTENT_GROUP_PROTOCOL, memberId);
    return unlessShareGroup<JoinGroupResponse | DeferredResponse<JoinGroupResponse>>(
      call,
      groupId,
      refuse,
      () => {
        const result = call.kafka.groups.join(groupId, toJoinRequest(request, call), call.owner);
        return DeferredResponse.of(result, (joinResult) => toResponse(call, joinResult));
      },
    );
  },
});

function toJoinRequest(request: JoinGroupRequest, call: Call): JoinRequest {
  const { sessionTimeoutMs, groupInstanceId } = request;
  const clientId = call.clientId ?? '';
  return {
    memberId: request.memberId,
    newMemberId: call.kafka.groups.newMemberId(groupInstanceId ?? clientId),
    groupInstanceId,
    clientId,
    clientHost: clientHostOf(call),
    protocolType: request.protocolType,
    // Copied, because the metadata outlives the request buffer.
    protocols: request.protocols.map(({ name, metadata }) => ({ name, metadata: Buffer.from(metadata) })),
    sessionTimeoutMs,
    // Version 0 has no rebalance timeout.
    rebalanceTimeoutMs: request.rebalanceTimeoutMs < 0 ? sessionTimeoutMs : request.rebalanceTimeoutMs,
    requiresKnownMemberId: call.version >= KNOWN_MEMBER_VERSION_MIN,
    supportsSkippingAssignment: call.version >= SKIP_ASSIGNMENT_VERSION_MIN,
  };
}

function toResponse(call: Call, result: JoinResult): JoinGroupResponse {
  const { errorCode, memberId, members, protocolType, skipAssignment } = result;
  return {
    errorCode,
    generationId: result.generation,
    protocolType,
    protocolName: protocolNameForVersion(call, result.protocolName),
    leader: result.leaderId,
    skipAssignment,
    memberId,
    members,
  };
}

function failure(call: Call, errorCode: ErrorCode, memberId: string): JoinGroupResponse {
  return { errorCode, protocolName: protocolNameForVersion(call, null), leader: '', memberId, members: [] };
}

function protocolNameForVersion(call: Call, protocolName: string | null): string | null {
  return protocolName ?? (call.version >= NULL_PROTOCOL_VERSION_MIN ? null : '');
}
