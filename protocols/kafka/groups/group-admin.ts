// Group operations for the admin API. An assignment that cannot be decoded is shown as empty.

import type {
  GroupAdmin,
  GroupError,
  GroupMemberView,
  GroupOffset,
  GroupTopicPartition,
  GroupView,
  Topics,
} from '../../port/index.ts';
import { ERROR_CODES, type ErrorCode, errorName } from '../error-codes.ts';
import { type GroupAdministration, hasMembers } from './administration.ts';
import type { Group } from './classic/group.ts';
import {
  type ConsumerGroup,
  consumerGroupState,
  currentAssignmentOf,
  groupEpochOf,
} from './consumer/consumer-group.ts';
import { selectAssignor } from './consumer/target-assignment.ts';
import { decodeAssignment } from './consumer-protocol.ts';
import type { GroupEntry, GroupStore } from './group-store.ts';
import { CONSUMER_PROTOCOL_TYPE } from './group-types.ts';
import type { GroupOffsets } from './offsets.ts';

export interface GroupAdminContext {
  readonly store: GroupStore;
  readonly offsets: GroupOffsets;
  readonly administration: GroupAdministration;
  readonly topics: Topics;
}

export function createGroupAdmin(context: GroupAdminContext): GroupAdmin {
  const { store, offsets, administration, topics } = context;
  return {
    list: () => store.entries().map((entry) => toGroupView(entry, topics)),
    get: (groupId) => {
      const entry = store.get(groupId);
      return entry === undefined ? undefined : toGroupView(entry, topics);
    },
    offsets: (groupId) => (store.get(groupId) === undefined ? undefined : listGroupOffsets(offsets, groupId)),
    delete: async (groupId) => groupError(await administration.deleteGroup(groupId), groupId),
    deleteOffsets: async (groupId, partitions) => {
      const codes = await administration.deleteOffsets(groupId, partitions);
      const code = typeof codes === 'number' ? codes : codes.find((result) => result !== ERROR_CODES.NONE);
      return groupError(code ?? ERROR_CODES.NONE, groupId);
    },
    commitOffsets: (groupId, items, owner) => commitOffsets(context, groupId, items, owner),
  };
}

/** Commits as a standalone consumer. The group must be empty, because members would not notice the change. */
async function commitOffsets(
  { store, offsets }: GroupAdminContext,
  groupId: string,
  items: readonly (GroupTopicPartition & { readonly offset: number })[],
  owner: string | undefined,
): Promise<undefined | GroupError> {
  const entry = store.get(groupId);
  if (entry !== undefined && hasMembers(entry)) return groupError(ERROR_CODES.NON_EMPTY_GROUP, groupId);
  const identity = { memberId: '', generation: -1, groupInstanceId: null, version: 0, owner };
  const commits = items.map((item) => ({ ...item, leaderEpoch: -1, metadata: '' }));
  const codes = await offsets.commit(groupId, identity, commits);
  return groupError(codes.find((code) => code !== ERROR_CODES.NONE) ?? ERROR_CODES.NONE, groupId);
}

function groupError(code: ErrorCode, groupId: string): GroupError | undefined {
  switch (code) {
    case ERROR_CODES.NONE:
      return undefined;
    case ERROR_CODES.GROUP_ID_NOT_FOUND:
      return { error: 'unknown-group', message: `group ${groupId} does not exist` };
    case ERROR_CODES.NON_EMPTY_GROUP:
    // A member joined during the commit.
    case ERROR_CODES.UNKNOWN_MEMBER_ID:
      return { error: 'not-empty', message: `group ${groupId} has members; stop its consumers first` };
    case ERROR_CODES.GROUP_SUBSCRIBED_TO_TOPIC:
      return { error: 'subscribed', message: `a member of group ${groupId} is subscribed to the topic` };
    case ERROR_CODES.INVALID_COMMIT_OFFSET_SIZE:
      return { error: 'limit', message: 'the memory limit for committed offsets has been reached' };
    case ERROR_CODES.POLICY_VIOLATION:
      return { error: 'limit', message: 'the maximum number of groups has been reached' };
    case ERROR_CODES.UNKNOWN_TOPIC_OR_PARTITION:
      return { error: 'unavailable', message: 'a topic was deleted during the request' };
    case ERROR_CODES.NOT_COORDINATOR:
    case ERROR_CODES.COORDINATOR_NOT_AVAILABLE:
    case ERROR_CODES.COORDINATOR_LOAD_IN_PROGRESS:
      return { error: 'unavailable', message: `the coordinator of group ${groupId} is not available` };
    default:
      return { error: 'storage', message: `group ${groupId} was not changed: ${errorName(code)}` };
  }
}

function listGroupOffsets(offsets: GroupOffsets, groupId: string): GroupOffset[] {
  const views: GroupOffset[] = [];
  for (const [topic, partitions] of offsets.allCommitted(groupId)) {
    for (const [partition, { offset, leaderEpoch, metadata, committedAtMs }] of partitions)
      views.push({ topic, partition, committed: offset, leaderEpoch, metadata, committedAtMs });
  }
  return views.sort((a, b) => (a.topic === b.topic ? a.partition - b.partition : a.topic < b.topic ? -1 : 1));
}

function toGroupView({ group, consumer }: GroupEntry, topics: Topics): GroupView {
  return consumer === undefined ? classicView(group) : consumerView(consumer, topics);
}

/** Reports the group epoch as `generation` and the assignor as `protocol`. */
function consumerView(group: ConsumerGroup, topics: Topics): GroupView {
  return {
    groupId: group.groupId,
    state: consumerGroupState(group),
    protocolType: CONSUMER_PROTOCOL_TYPE,
    protocol: selectAssignor(group),
    generation: groupEpochOf(group),
    members: [...group.members.values()].map(({ memberId, instanceId, clientId, clientHost }) => ({
      memberId,
      groupInstanceId: instanceId,
      clientId,
      clientHost: clientHost.replace(/^\//, ''),
      assignment: [...currentAssignmentOf(group, memberId).assigned].flatMap(([topicId, partitions]) => {
        const topic = topics.getById(topicId)?.name;
        return topic === undefined ? [] : [{ topic, partitions }];
      }),
    })),
  };
}

function classicView(group: Group): GroupView {
  return {
    groupId: group.groupId,
    state: group.state,
    protocolType: group.protocolType ?? '',
    protocol: group.protocolName,
    generation: group.generation,
    members: [...group.members.values()].map(
      ({ memberId, groupInstanceId, clientId, clientHost, assignment }): GroupMemberView => ({
        memberId,
        groupInstanceId,
        clientId,
        clientHost: clientHost.replace(/^\//, ''),
        assignment: group.protocolType === CONSUMER_PROTOCOL_TYPE ? (decodeAssignment(assignment) ?? []) : [],
      }),
    ),
  };
}
