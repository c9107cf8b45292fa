// The steps that ShareFetch and ShareAcknowledge have in common, and the check that a group ID has one type.
import { withDeadline } from '../../../storage/base/timeout.ts';
import type {
  Partition,
  PartitionAcknowledgements,
  QueuePartitionId,
  QueueWorker,
} from '../../port/index.ts';
import { authorize, type Call } from '../api.ts';
import { checkLeadership, type LeaderHint, leaderHint } from '../leadership.ts';
import type { ShareAcknowledgeRequest } from '../messages/share-acknowledge.ts';
import { parseAcknowledgements } from '../shares/acknowledgements.ts';
import {
  type Failure,
  failure,
  GROUP_DENIED,
  NO_FAILURE,
  partitionFailure,
  TOPIC_DENIED,
} from '../shares/errors.ts';
import { partitionKey } from '../shares/sessions.ts';

const MEMBER_ID_LENGTH_MAX = 36;
const NO_LEADER_HINT: LeaderHint = { leaderId: -1, leaderEpoch: -1 };
const TYPE_CHECK_TIMEOUT_MS = 1000;

type SessionRequest = Pick<ShareAcknowledgeRequest, 'groupId' | 'memberId' | 'isRenewAck' | 'topics'>;

export function checkMemberId(memberId: string | null): Failure | undefined {
  if (memberId && memberId.length <= MEMBER_ID_LENGTH_MAX) return undefined;
  return failure('INVALID_REQUEST', `MemberId must have 1 to ${MEMBER_ID_LENGTH_MAX} characters.`);
}

/** Returns the key of the request's session. It includes the user, who thus cannot act for another's member. */
export function sessionKeyOf({ groupId, memberId }: SessionRequest, call: Call): string | Failure {
  if (!groupId) return failure('INVALID_REQUEST', 'GroupId cannot be empty.');
  if (!authorize(call, 'read', 'group', groupId)) return GROUP_DENIED;
  return checkMemberId(memberId) ?? JSON.stringify([groupId, memberId, call.principal.name]);
}

export function findReadable(call: Call, { topicId, partition }: QueuePartitionId): Partition | Failure {
  const topic = call.kafka.hub.topics.getById(topicId);
  if (topic === undefined) return failure('UNKNOWN_TOPIC_ID');
  if (!authorize(call, 'read', 'topic', topic.name)) return TOPIC_DENIED;
  return topic.partitions[partition] ?? failure('UNKNOWN_TOPIC_OR_PARTITION');
}

export function findLed(call: Call, id: QueuePartitionId): Partition | Failure {
  const partition = findReadable(call, id);
  if ('errorCode' in partition) return partition;
  const errorCode = checkLeadership(call.kafka.hub.cluster, partition);
  return errorCode ? { errorCode, errorMessage: null } : partition;
}

export function currentLeaderOf(call: Call, id: QueuePartitionId, errorCode: number): LeaderHint {
  const { topics, cluster } = call.kafka.hub;
  const partition = errorCode ? topics.getById(id.topicId)?.partitions[id.partition] : undefined;
  return (partition && leaderHint(cluster, partition, errorCode)) ?? NO_LEADER_HINT;
}

export interface AcknowledgeResults {
  readonly partitions: ReadonlyMap<string, QueuePartitionId & Failure>;
  readonly lockMs: number | undefined;
}

/** Resolves once the acknowledgements are durable. They need no leadership, because the coordinator holds the locks. */
export async function acknowledge(
  worker: QueueWorker,
  { topics, isRenewAck }: SessionRequest,
  call: Call,
): Promise<AcknowledgeResults> {
  const partitions = new Map<string, QueuePartitionId & Failure>();
  const valid = new Map<string, PartitionAcknowledgements>();
  for (const { topicId, partitions: requested } of topics) {
    for (const { partitionIndex, acknowledgementBatches } of requested) {
      if (acknowledgementBatches.length === 0) continue;
      const id = { topicId, partition: partitionIndex };
      const log = findReadable(call, id);
      const acknowledgements = parseAcknowledgements(acknowledgementBatches, isRenewAck);
      const key = partitionKey(id);
      valid.delete(key);
      if (partitions.has(key))
        partitions.set(key, {
          ...id,
          ...failure('INVALID_REQUEST', 'A partition can be acknowledged only once.'),
        });
      else if ('errorCode' in log) partitions.set(key, { ...id, ...log });
      else if (typeof acknowledgements === 'string')
        partitions.set(key, { ...id, ...failure('INVALID_REQUEST', acknowledgements) });
      else {
        partitions.set(key, { ...id, ...NO_FAILURE });
        valid.set(key, { ...id, acknowledgements });
      }
    }
  }
  if (partitions.size === 0) return { partitions, lockMs: undefined };
  const reply = await worker.acknowledge([...valid.values()], 'atomic');
  for (const [index, key] of [...valid.keys()].entries()) {
    const error = 'error' in reply ? reply : reply.errors[index];
    if (error) partitions.set(key, { ...partitions.get(key)!, ...partitionFailure(error) });
  }
  return { partitions, lockMs: 'error' in reply ? undefined : reply.lockMs };
}

export function groupByTopic<Item extends { readonly topicId: string }, Result>(
  items: Iterable<Item>,
  toResult: (item: Item) => Result,
): { topicId: string; partitions: Result[] }[] {
  const topics = new Map<string, Result[]>();
  for (const item of items) topics.getOrInsert(item.topicId, []).push(toResult(item));
  return [...topics].map(([topicId, partitions]) => ({ topicId, partitions }));
}

/** Calls `proceed`, unless the request would create a consumer group with the ID of a share group. */
export function unlessShareGroup<Result>(
  { kafka }: Call,
  groupId: string,
  refuse: () => NoInfer<Result>,
  proceed: () => Result | Promise<Result>,
): Result | Promise<Result> {
  const { queues, clock } = kafka.hub;
  if (kafka.groups.store.get(groupId) !== undefined || !queues.isInUse) return proceed();
  // The two kinds of group share no state, so consumer groups need not wait for an unavailable queue.
  return withDeadline(clock, TYPE_CHECK_TIMEOUT_MS, queues.ask('exists', groupId, {})).then((reply) =>
    reply === 'deadline' || 'error' in reply ? proceed() : refuse(),
  );
}
