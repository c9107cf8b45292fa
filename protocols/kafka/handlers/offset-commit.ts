// OffsetCommit responds once the offsets are durable and applied. Pipelined commits share a flush; other requests wait
// and then see them. Version 6 adds the leader epoch (KIP-320) and 9 the member epoch (KIP-848). `retentionTimeMs` is
// ignored in favour of the broker setting (KIP-211).

import { authorize, type Call, DeferredResponse, defineApi, type Outcome } from '../api.ts';
import { ERROR_CODES } from '../error-codes.ts';
import { COMMIT_CHUNK_ITEMS } from '../groups/offsets.ts';
import { OffsetCommitRequest, OffsetCommitResponse } from '../messages/offset-commit.ts';
import { namesUnknownPartition } from '../metadata-sync.ts';
import { commitOffsets, rejectCommit } from '../requests/offset-commits.ts';
import { unlessShareGroup } from '../requests/share-requests.ts';
import { auditPartitions, isFirstCommit } from '../security/audit.ts';

/** Estimated memory per partition while the commit is in flight, excluding metadata. */
const ITEM_BYTES = 512;

type Commit = Outcome<OffsetCommitResponse>;

export const offsetCommit = defineApi({
  key: 8,
  name: 'OffsetCommit',
  min: 2,
  max: 9,
  overlaps: 'same-api',
  request: OffsetCommitRequest,
  response: OffsetCommitResponse,
  needsSync: namesUnknownPartition,
  handle(request, call): Commit | Promise<Commit> {
    const { groupId } = request;
    if (!authorize(call, 'read', 'group', groupId))
      return rejectCommit(request, ERROR_CODES.GROUP_AUTHORIZATION_FAILED);
    const refuse = () => rejectCommit(request, ERROR_CODES.GROUP_ID_NOT_FOUND);
    return unlessShareGroup<Commit>(call, groupId, refuse, () => commit(request, call));
  },
});

function commit(request: OffsetCommitRequest, call: Call): Commit | Promise<Commit> {
  const { groupId } = request;
  const isAudited =
    request.generationIdOrMemberEpoch < 0 && (isFirstCommit(call, groupId) || movesBack(request, call));
  const pendingResponse = commitOffsets(request, call, (identity, items) =>
    call.kafka.offsets.commit(groupId, identity, items),
  );
  if (isAudited)
    void pendingResponse.then(
      (response) => auditReset(request, response, call),
      () => {},
    );
  let itemCount = 0;
  let heldBytes = 0;
  for (const { partitions } of request.topics) {
    itemCount += partitions.length;
    for (const { committedMetadata } of partitions)
      heldBytes += ITEM_BYTES + (committedMetadata?.length ?? 0);
  }
  // A chunked commit blocks the connection, so that the next request cannot overtake a chunk.
  if (itemCount > COMMIT_CHUNK_ITEMS) return pendingResponse;
  return DeferredResponse.of(pendingResponse, (response) => response, { heldBytes });
}

function movesBack({ groupId, topics }: OffsetCommitRequest, { kafka }: Call): boolean {
  return topics.some(({ name, partitions }) =>
    partitions.some(
      ({ partitionIndex, committedOffset }) =>
        committedOffset < (kafka.offsets.committed(groupId, name, partitionIndex)?.offset ?? 0),
    ),
  );
}

function auditReset(
  { groupId: group }: OffsetCommitRequest,
  { topics }: OffsetCommitResponse,
  call: Call,
): void {
  for (const { name: topic = '', partitions } of topics)
    auditPartitions(call, 'offsets-reset', partitions, { group, topic }, ({ partitionIndex: partition }) => ({
      partition,
      offset: call.kafka.offsets.committed(group, topic, partition)?.offset,
    }));
}
