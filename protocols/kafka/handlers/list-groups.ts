// ListGroups, including groups that have only offsets. Filters by state (KIP-518) and type (KIP-848).

import type { QueueSummary } from '../../port/index.ts';
import { allows, defineApi, hasClusterRule } from '../api.ts';
import { isAnyPartitionLoading } from '../coordinator-state.ts';
import { ERROR_CODES } from '../error-codes.ts';
import { type ListedGroup, toListedGroup } from '../groups/administration.ts';
import { createNameFilter } from '../groups/group-types.ts';
import { ListGroupsRequest, ListGroupsResponse } from '../messages/list-groups.ts';

export const listGroups = defineApi({
  key: 16,
  name: 'ListGroups',
  min: 0,
  max: 5,
  request: ListGroupsRequest,
  response: ListGroupsResponse,
  async handle(request, call): Promise<ListGroupsResponse> {
    const { store } = call.kafka.groups;
    const matchesType = createNameFilter(request.typesFilter);
    const shares = matchesType('share') ? await call.kafka.hub.queues.list('node') : { queues: [] };
    if ('error' in shares || isAnyPartitionLoading(store.table))
      return { errorCode: ERROR_CODES.COORDINATOR_LOAD_IN_PROGRESS, groups: [] };
    const matchesState = createNameFilter(request.statesFilter);
    const mayDescribeAll = hasClusterRule(call, 'describe');
    const groups = store
      .entries()
      .map(toListedGroup)
      .concat(shares.queues.map(toListedShareGroup))
      .filter(({ groupState, groupType }) => matchesState(groupState) && matchesType(groupType))
      .filter(({ groupId }) => mayDescribeAll || allows(call, 'describe', 'group', groupId));
    return { errorCode: ERROR_CODES.NONE, groups };
  },
});

function toListedShareGroup({ name, kafkaMembers, mqttMembers }: QueueSummary): ListedGroup {
  const groupState = kafkaMembers + mqttMembers > 0 ? 'Stable' : 'Empty';
  return { groupId: name, protocolType: 'share', groupState, groupType: 'share' };
}
