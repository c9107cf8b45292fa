// ListGroups, including groups that have only offsets. Filters by state (KIP-518) and type (KIP-848).

import { allows, defineApi, hasClusterRule } from '../api.ts';
import { isAnyPartitionLoading } from '../coordinator-state.ts';
import { ERROR_CODES } from '../error-codes.ts';
import { toListedGroup } from '../groups/administration.ts';
import { createNameFilter } from '../groups/group-types.ts';
import { ListGroupsRequest, ListGroupsResponse } from '../messages/list-groups.ts';

export const listGroups = defineApi({
  key: 16,
  name: 'ListGroups',
  min: 0,
  max: 5,
  request: ListGroupsRequest,
  response: ListGroupsResponse,
  handle(request, call): ListGroupsResponse {
    const { store } = call.kafka.groups;
    if (isAnyPartitionLoading(store.table))
      return { errorCode: ERROR_CODES.COORDINATOR_LOAD_IN_PROGRESS, groups: [] };
    const matchesState = createNameFilter(request.statesFilter);
    const matchesType = createNameFilter(request.typesFilter);
    const mayDescribeAll = hasClusterRule(call, 'describe');
    const groups = store
      .entries()
      .map(toListedGroup)
      .filter(({ groupState, groupType }) => matchesState(groupState) && matchesType(groupType))
      .filter(({ groupId }) => mayDescribeAll || allows(call, 'describe', 'group', groupId));
    return { errorCode: ERROR_CODES.NONE, groups };
  },
});
