// Request and response handling shared by OffsetCommit and TxnOffsetCommit.
import { authorize, type Call } from '../api.ts';
import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import type { CommitItem, Committer } from '../groups/offsets.ts';

/** The key of each stored offset repeats the group id, which can be 32 KiB long. */
const GROUP_ID_COPIES_BYTES_MAX = 16 * 1024 * 1024;

interface CommittedPartition {
  readonly partitionIndex: number;
  readonly committedOffset: number;
  readonly committedLeaderEpoch: number;
  readonly committedMetadata: string | null;
}

interface CommitRequest {
  readonly groupId: string;
  readonly memberId: string;
  readonly groupInstanceId: string | null;
  readonly generationIdOrMemberEpoch: number;
  readonly topics: readonly { readonly name: string; readonly partitions: readonly CommittedPartition[] }[];
}

interface CommitResponse {
  readonly topics: { name: string; partitions: { partitionIndex: number; errorCode: ErrorCode }[] }[];
}

/** Commits the offsets of authorized topics. `commit` must return one code per item, in order. */
export async function commitOffsets(
  request: CommitRequest,
  call: Call,
  commit: (identity: Committer, items: readonly CommitItem[]) => Promise<readonly ErrorCode[]>,
): Promise<CommitResponse> {
  const { memberId, groupInstanceId, generationIdOrMemberEpoch: generation } = request;
  const identity = {
    memberId,
    groupInstanceId,
    generation,
    version: call.version,
    owner: call.owner,
  };
  let deniedTopics: Set<string> | undefined;
  const items: CommitItem[] = [];
  for (const { name, partitions } of request.topics)
    if (authorize(call, 'read', 'topic', name))
      for (const partition of partitions) items.push(toCommitItem(name, partition));
    else {
      deniedTopics ??= new Set();
      deniedTopics.add(name);
    }
  if (items.length * request.groupId.length > GROUP_ID_COPIES_BYTES_MAX)
    return rejectCommit(request, ERROR_CODES.INVALID_COMMIT_OFFSET_SIZE);
  call.resources.hold(items.length * request.groupId.length);
  const codes = await commit(identity, items);
  if (await call.kafka.groups.isUnconfirmedRejection(request.groupId, codes))
    return rejectCommit(request, ERROR_CODES.NOT_COORDINATOR);
  let next = 0;
  return respond(request, (topic) =>
    deniedTopics?.has(topic)
      ? ERROR_CODES.TOPIC_AUTHORIZATION_FAILED
      : (codes[next++] ?? ERROR_CODES.UNKNOWN_SERVER_ERROR),
  );
}

export function rejectCommit(request: CommitRequest, code: ErrorCode): CommitResponse {
  return respond(request, () => code);
}

function toCommitItem(topic: string, partition: CommittedPartition): CommitItem {
  return {
    topic,
    partition: partition.partitionIndex,
    offset: partition.committedOffset,
    leaderEpoch: partition.committedLeaderEpoch,
    metadata: partition.committedMetadata ?? '',
  };
}

/** Calls `codeOf` once per partition, in the request's order. */
function respond({ topics }: CommitRequest, codeOf: (topic: string) => ErrorCode): CommitResponse {
  return {
    topics: topics.map(({ name, partitions }) => ({
      name,
      partitions: partitions.map(({ partitionIndex }) => ({ partitionIndex, errorCode: codeOf(name) })),
    })),
  };
}
