// DeleteGroups deletes empty groups and their offsets, and responds once that is durable.

import { authorize, type Call, defineApi } from '../api.ts';
import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import { DeleteGroupsRequest, DeleteGroupsResponse } from '../messages/delete-groups.ts';
import { auditItem } from '../security/audit.ts';
import { queueFailure } from '../shares/errors.ts';

export const deleteGroups = defineApi({
  key: 42,
  name: 'DeleteGroups',
  min: 0,
  max: 2,
  request: DeleteGroupsRequest,
  response: DeleteGroupsResponse,
  audit(_request, { results }, call) {
    for (const result of results) auditItem(call, 'group-deleted', result, { group: result.groupId });
  },
  async handle(request, call): Promise<DeleteGroupsResponse> {
    const groupIds = [...new Set(request.groupsNames)];
    const results = await Promise.all(
      groupIds.map(async (groupId) => ({ groupId, errorCode: await deleteGroup(call, groupId) })),
    );
    return { results };
  },
});

async function deleteGroup(call: Call, groupId: string): Promise<ErrorCode> {
  if (!authorize(call, 'delete', 'group', groupId)) return ERROR_CODES.GROUP_AUTHORIZATION_FAILED;
  const { groupAdministration, hub } = call.kafka;
  const code = await groupAdministration.deleteGroup(groupId);
  if (code !== ERROR_CODES.GROUP_ID_NOT_FOUND || !hub.queues.isInUse) return code;
  const reply = await hub.queues.ask('delete', groupId, { keepsSettings: true });
  return 'error' in reply ? queueFailure(reply).errorCode : ERROR_CODES.NONE;
}
