// OffsetFetch. A null topic list selects all committed offsets, and a missing offset is -1. Version 7 adds
// `requireStable` (KIP-447), 8 multiple groups (KIP-709) and 9 the member epoch (KIP-848).

import { allows, authorize, type Call, defineApi } from '../api.ts';
import { type Availability, readConfirmed } from '../coordinator-state.ts';
import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import type { CommittedOffset } from '../groups/state-records.ts';
import { OffsetFetchRequest, OffsetFetchResponse } from '../messages/offset-fetch.ts';
import { syncMetadata } from '../metadata-sync.ts';

const GROUPS_VERSION_MIN = 8;
/** First version with a group-level error code. */
const GROUP_ERROR_VERSION_MIN = 2;

type GroupResult = NonNullable<OffsetFetchResponse['groups']>[number];
type TopicResult = GroupResult['topics'][number];

interface TopicRequest {
  readonly name: string;
  readonly partitionIndexes: readonly number[];
}

export const offsetFetch = defineApi({
  key: 9,
  name: 'OffsetFetch',
  min: 1,
  max: 9,
  request: OffsetFetchRequest,
  response: OffsetFetchResponse,
  handle(request, call): OffsetFetchResponse | Promise<OffsetFetchResponse> {
    const { hub, groups } = call.kafka;
    if (hub.cluster.multiNode !== undefined) return respondInCluster(request, call);
    return respond(request, call, (groupId) => groups.availability(groupId));
  },
});

/** A topic that is missing from a stale cache must not hide its offsets, or the consumer would reset its position. */
async function respondInCluster(request: OffsetFetchRequest, call: Call): Promise<OffsetFetchResponse> {
  const { hub, groups, offsets } = call.kafka;
  const groupIds = [
    ...new Set(
      call.version >= GROUPS_VERSION_MIN ? request.groups.map(({ groupId }) => groupId) : [request.groupId],
    ),
  ];
  const isSynced = groupIds.some((groupId) => offsets.hasUnknownTopic(groupId)) && (await syncMetadata(hub));
  return readConfirmed(hub, groups, groupIds, (availabilityOf) =>
    respond(request, call, (groupId) =>
      isSynced || !offsets.hasUnknownTopic(groupId)
        ? availabilityOf(groupId)
        : ERROR_CODES.COORDINATOR_LOAD_IN_PROGRESS,
    ),
  );
}

function respond(request: OffsetFetchRequest, call: Call, availabilityOf: Availability): OffsetFetchResponse {
  const { requireStable } = request;
  if (call.version >= GROUPS_VERSION_MIN)
    return {
      groups: withoutRepeatedListings(request.groups).map(({ groupId, topics, memberId, memberEpoch }) =>
        fetchGroup(call, groupId, topics, { memberId, memberEpoch, requireStable }, availabilityOf(groupId)),
      ),
    };
  const { groupId } = request;
  const requester = { ...NO_MEMBER, requireStable };
  const { topics, errorCode } = fetchGroup(call, groupId, request.topics, requester, availabilityOf(groupId));
  return {
    topics: topics.map((topic) => ({ ...topic, name: topic.name ?? '' })),
    errorCode: errorCode ?? 0,
  };
}

/** A few bytes select all of a group's offsets, so a request gets each such listing once. */
function withoutRepeatedListings(groups: OffsetFetchRequest['groups']): OffsetFetchRequest['groups'] {
  const listed = new Set<string>();
  return groups.filter(
    ({ groupId, topics }) => topics !== null || (!listed.has(groupId) && listed.add(groupId)),
  );
}

interface Requester {
  readonly memberId: string | null;
  readonly memberEpoch: number;
  readonly requireStable: boolean;
}

const NO_MEMBER = { memberId: null, memberEpoch: -1 };

function fetchGroup(
  call: Call,
  groupId: string,
  topics: readonly TopicRequest[] | null,
  requester: Requester,
  availability: ErrorCode,
): GroupResult {
  const { offsets } = call.kafka;
  const errorCode = checkGroup(call, groupId, requester, availability);
  if (errorCode !== ERROR_CODES.NONE) return groupError(call, groupId, topics, errorCode);
  if (topics === null) {
    const visibleOffsets = [...offsets.allCommitted(groupId)].filter(([topic]) =>
      allows(call, 'describe', 'topic', topic),
    );
    return {
      groupId,
      topics: visibleOffsets.map(([name, partitions]) => ({
        name,
        partitions: [...partitions].map(([partition, committed]) =>
          isUnstable(call, groupId, name, partition, requester)
            ? noOffsetResult(partition, ERROR_CODES.UNSTABLE_OFFSET_COMMIT)
            : offsetResult(call, name, partition, committed),
        ),
      })),
    };
  }
  return { groupId, topics: topics.map((topic) => fetchTopic(call, groupId, topic, requester)) };
}

function checkGroup(
  call: Call,
  groupId: string,
  { memberId, memberEpoch }: Requester,
  availability: ErrorCode,
): ErrorCode {
  const { offsets } = call.kafka;
  if (!authorize(call, 'describe', 'group', groupId)) return ERROR_CODES.GROUP_AUTHORIZATION_FAILED;
  if (availability !== ERROR_CODES.NONE) return availability;
  return offsets.checkFetch(groupId, memberId, memberEpoch);
}

function fetchTopic(
  call: Call,
  groupId: string,
  { name, partitionIndexes }: TopicRequest,
  requester: Requester,
): TopicResult {
  const isAllowed = authorize(call, 'describe', 'topic', name);
  return {
    name,
    partitions: partitionIndexes.map((partition) => {
      if (!isAllowed) return noOffsetResult(partition, ERROR_CODES.TOPIC_AUTHORIZATION_FAILED);
      if (isUnstable(call, groupId, name, partition, requester))
        return noOffsetResult(partition, ERROR_CODES.UNSTABLE_OFFSET_COMMIT);
      const committed = call.kafka.offsets.committed(groupId, name, partition);
      return committed === undefined
        ? noOffsetResult(partition, ERROR_CODES.NONE)
        : offsetResult(call, name, partition, committed);
    }),
  };
}

function isUnstable(
  call: Call,
  groupId: string,
  topic: string,
  partition: number,
  { requireStable }: Requester,
): boolean {
  return requireStable && call.kafka.transactionalOffsets.isPending(groupId, topic, partition);
}

function groupError(
  call: Call,
  groupId: string,
  topics: readonly TopicRequest[] | null,
  errorCode: ErrorCode,
): GroupResult {
  if (call.version >= GROUP_ERROR_VERSION_MIN) return { groupId, topics: [], errorCode };
  const results = (topics ?? []).map(({ name, partitionIndexes }) => ({
    name,
    partitions: partitionIndexes.map((partition) => noOffsetResult(partition, errorCode)),
  }));
  return { groupId, topics: results, errorCode };
}

/** A group at the start of a restore's gap is reported at its end, because autoscalers and monitors subtract it from the log end. */
function offsetResult(
  call: Call,
  topic: string,
  partitionIndex: number,
  { offset, leaderEpoch, metadata }: CommittedOffset,
): TopicResult['partitions'][number] {
  const gap = call.kafka.hub.topics.partition(topic, partitionIndex)?.restoreGap;
  const isAtGap = offset === gap?.offset;
  return {
    partitionIndex,
    committedOffset: isAtGap ? gap.endOffset : offset,
    // The committed epoch ends before the gap, so a client would take the new offset for a truncation.
    committedLeaderEpoch: isAtGap ? -1 : leaderEpoch,
    metadata,
    errorCode: ERROR_CODES.NONE,
  };
}

function noOffsetResult(partitionIndex: number, errorCode: ErrorCode): TopicResult['partitions'][number] {
  return { partitionIndex, committedOffset: -1, committedLeaderEpoch: -1, metadata: '', errorCode };
}
