// Heartbeat for classic group members. REBALANCE_IN_PROGRESS makes the member rejoin.

import { authorize, defineApi } from '../api.ts';
import { ERROR_CODES } from '../error-codes.ts';
import { HeartbeatRequest, HeartbeatResponse } from '../messages/heartbeat.ts';

export const heartbeat = defineApi({
  key: 12,
  name: 'Heartbeat',
  min: 0,
  max: 4,
  request: HeartbeatRequest,
  response: HeartbeatResponse,
  handle(request, call): HeartbeatResponse | Promise<HeartbeatResponse> {
    const { groupId, memberId, groupInstanceId, generationId } = request;
    if (groupId === '') return { errorCode: ERROR_CODES.INVALID_GROUP_ID };
    if (!authorize(call, 'read', 'group', groupId))
      return { errorCode: ERROR_CODES.GROUP_AUTHORIZATION_FAILED };
    const identity = { memberId, groupInstanceId, generation: generationId };
    const { groups } = call.kafka;
    const errorCode = groups.heartbeat(groupId, identity);
    if (errorCode === ERROR_CODES.NONE) return { errorCode };
    return groups
      .isUnconfirmedRejection(groupId, [errorCode])
      .then((isUnconfirmed) => ({ errorCode: isUnconfirmed ? ERROR_CODES.NOT_COORDINATOR : errorCode }));
  },
});
