// SyncGroup responds once the leader's assignment is durable, or when a new rebalance starts. Version 5 requires the
// protocol type and name (KIP-559).

import { authorize, DeferredResponse, defineApi } from '../api.ts';
import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import { SyncGroupRequest, SyncGroupResponse } from '../messages/sync-group.ts';

export const syncGroup = defineApi({
  key: 14,
  name: 'SyncGroup',
  min: 0,
  max: 5,
  request: SyncGroupRequest,
  response: SyncGroupResponse,
  handle(request, call): SyncGroupResponse | DeferredResponse<SyncGroupResponse> {
    const { groupId, memberId, groupInstanceId, protocolType, protocolName } = request;
    if (call.version >= 5 && (protocolType === null || protocolName === null))
      return failure(ERROR_CODES.INCONSISTENT_GROUP_PROTOCOL);
    if (groupId === '') return failure(ERROR_CODES.INVALID_GROUP_ID);
    if (!authorize(call, 'read', 'group', groupId)) return failure(ERROR_CODES.GROUP_AUTHORIZATION_FAILED);
    // Copied, because assignments outlive the request buffer.
    const assignments = new Map(
      request.assignments.map((item) => [item.memberId, Buffer.from(item.assignment)] as const),
    );
    const generation = request.generationId;
    const member = { memberId, groupInstanceId, generation, protocolType, protocolName, assignments };
    return DeferredResponse.of(call.kafka.groups.sync(groupId, member), (result) => result);
  },
});

function failure(errorCode: ErrorCode): SyncGroupResponse {
  return { errorCode, assignment: Buffer.alloc(0) };
}
