// Routes that show, reset and delete a consumer group's committed offsets.

import * as z from 'zod';
import { resourceOwner } from '../../../protocols/access/owners.ts';
import type {
  GroupMemberView,
  GroupOffset,
  GroupTopicPartition,
  Hub,
  Partition,
  Topics,
  TopicView,
} from '../../../protocols/port/index.ts';
import { lagFrom } from '../../../protocols/records/lag.ts';
import { mapConcurrently } from '../../../storage/base/concurrently.ts';
import { requireAccess } from '../http/access.ts';
import { type ConsumedPartition, consumedPartitionSchema } from '../http/consumed-partition.ts';
import { AdminError } from '../http/errors.ts';
import type { HttpServer } from '../http/http-server.ts';
import { count, errorResponses, topicParam } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import { requirePartition, requireTopic } from '../topics/errors.ts';
import { groupError, requireGroup } from './errors.ts';
import { uncommittedPartitions, uncommittedPartitionsSchema } from './lag.ts';
import { countFields, countRequest, countSpan, spanOf } from './reset-counts.ts';
import {
  narrowToPartition,
  partitionKey,
  partitionRequest,
  RESET_BODY_BYTES_MAX,
  RESET_FORMS,
  type ResetTarget,
  readResetTarget,
  targetOffset,
} from './reset-target.ts';
import { groupStateSchema } from './routes.ts';

const PARTITIONS_MAX = 10_000;
const LOOKUP_CONCURRENCY = 32;
/** The maximum length of a Kafka protocol string. */
const GROUP_ID_BYTES_MAX = 32_767;

const groupParams = z.strictObject({ group: z.string() });

const groupOffsetsSchema = z
  .strictObject({
    groupId: z.string(),
    state: groupStateSchema,
    partitions: z.array(consumedPartitionSchema),
    uncommittedPartitions: uncommittedPartitionsSchema,
  })
  .meta({ id: 'GroupOffsets', description: "A group's committed offset and lag per partition." });

const topicPartitionSchema = z.strictObject({
  topic: topicParam,
  partition: count,
  offset: count.optional().meta({ description: 'Overrides `to`, for example with the result of a dry run.' }),
});

const resetBody = z
  .strictObject({
    to: z.string().max(256).meta({ description: RESET_FORMS }),
    topics: z.array(topicParam).min(1).max(PARTITIONS_MAX).optional().meta({
      description:
        'Resets every partition of these topics. Default without `partitions`: the topics in which the group has a commit.',
    }),
    partition: partitionRequest,
    partitions: z.array(topicPartitionSchema).min(1).max(PARTITIONS_MAX).optional(),
    dryRun: z.boolean().optional().meta({ description: 'Returns the result without applying it.' }),
    count: countRequest,
  })
  .meta({
    id: 'OffsetReset',
    description: 'A request to reset committed offsets.',
    examples: [{ to: 'time:-1h', topics: ['telemetry'], dryRun: true }],
  });

const resetSchema = z
  .strictObject({
    groupId: z.string(),
    dryRun: z.boolean(),
    partitions: z.array(
      z.strictObject({
        topic: z.string(),
        partition: count,
        before: count.nullable().meta({ description: 'Null if no offset was committed.' }),
        after: count.nullable().meta({
          description: 'Null if `to` is a relative shift and the partition has no committed offset.',
        }),
        ...countFields,
      }),
    ),
  })
  .meta({
    id: 'OffsetResetResult',
    description: 'The offsets before and after the reset.',
    examples: [
      {
        groupId: 'billing',
        dryRun: true,
        partitions: [{ topic: 'telemetry', partition: 0, before: 700, after: 650 }],
      },
    ],
  });

export type GroupOffsets = z.output<typeof groupOffsetsSchema>;
export type GroupReset = z.output<typeof resetSchema>;
export type OffsetChange = GroupReset['partitions'][number];

export function groupOffsetRoutes(server: HttpServer, target: AdminTarget): void {
  const { hub } = target;

  server.get('/api/v1/groups/:group/offsets', {
    config: { role: 'user', errorCodes: ['not_found', 'not_ready'] },
    schema: {
      operationId: 'getGroupOffsets',
      summary: "Get a group's committed offsets, lag and partition owners.",
      tags: ['groups'],
      params: groupParams,
      response: { 200: groupOffsetsSchema, ...errorResponses },
    },
    handler: (request) => {
      const groupId = request.params.group;
      requireAccess(hub.access, request.principal, 'describe', 'group', groupId);
      const { state, members } = requireGroup(target.groups, groupId);
      const partitions = partitionItems(target.groups.offsets(groupId) ?? [], members, hub.topics).filter(
        ({ topic }) => hub.access.allows(request.principal, 'describe', 'topic', topic),
      );
      return {
        groupId,
        state,
        partitions,
        uncommittedPartitions: uncommittedPartitions(hub.topics, partitions),
      };
    },
  });

  server.post('/api/v1/groups/:group/offsets::reset', {
    config: {
      role: 'user',
      errorCodes: ['not_found', 'group_not_empty', 'limit_reached', 'storage', 'not_ready'],
    },
    bodyLimit: RESET_BODY_BYTES_MAX,
    onRequest: async (request) =>
      requireAccess(hub.access, request.principal, 'read', 'group', request.params.group),
    schema: {
      operationId: 'resetGroupOffsets',
      summary: 'Reset the offsets of an empty group. Out-of-range offsets are clamped.',
      tags: ['groups'],
      params: groupParams,
      body: resetBody,
      response: { 200: resetSchema, ...errorResponses },
    },
    handler: async (request) => {
      const groupId = request.params.group;
      const { to, dryRun = false } = request.body;
      // As in Kafka, committing offsets requires read access to the group and the topics.
      requireAccess(hub.access, request.principal, 'read', 'group', groupId);
      const reset = readResetTarget(to, hub.clock.now());
      if (Buffer.byteLength(groupId) > GROUP_ID_BYTES_MAX)
        throw new AdminError('invalid_request', `the group ID exceeds ${GROUP_ID_BYTES_MAX} bytes`, {
          field: 'group',
        });
      const stale = new Set(await hub.cluster.multiNode?.dataPlane.refreshOffsets());
      // Like kafka-consumer-groups, this can set offsets for a group that does not exist yet.
      const isNewGroup = target.groups.get(groupId) === undefined && hasSelection(request.body);
      if (!isNewGroup && requireGroup(target.groups, groupId).members.length > 0)
        throw groupError({ error: 'not-empty', message: `group "${groupId}" has active members` });
      const commits = target.groups.offsets(groupId) ?? [];
      const committed = committedByPartition(commits);
      const partitions = partitionsToReset(request.body, reset, commits, (topic) => {
        // Access is checked first, so that the error does not reveal whether the topic exists.
        requireAccess(hub.access, request.principal, 'read', 'topic', topic);
        return requireTopic(hub.topics, topic);
      });
      // Offsets are clamped to the log, so a stale log end would rewind the group.
      const unavailable = partitions.find((partition) => stale.has(partition));
      if (unavailable !== undefined)
        throw new AdminError('not_ready', `partition ${partitionKey(unavailable)} has no available leader`);
      const overrides = offsetOverrides(request.body);
      const items = await mapConcurrently(partitions, LOOKUP_CONCURRENCY, (partition) =>
        resetItem(
          hub,
          partition,
          overrides.get(partitionKey(partition)) ?? reset,
          committed.get(partitionKey(partition)),
        ),
      );
      const offsets = items.flatMap(({ topic, partition, after }) =>
        after === null ? [] : [{ topic, partition, offset: after }],
      );
      const error =
        dryRun || offsets.length === 0
          ? undefined
          : await target.groups.commitOffsets(groupId, offsets, resourceOwner(hub.access, request.principal));
      if (error !== undefined) throw groupError(error);
      const counted = await mapConcurrently(
        [...items.entries()],
        LOOKUP_CONCURRENCY,
        async ([index, item]) =>
          request.body.count && item.before !== null && item.after !== null
            ? { ...item, ...(await countSpan(hub, spanOf(partitions[index]!, item.before, item.after))) }
            : item,
      );
      return { groupId, dryRun, partitions: counted };
    },
  });

  server.delete('/api/v1/groups/:group/offsets/:topic', {
    config: {
      role: 'operator',
      errorCodes: ['not_found', 'group_not_empty', 'group_subscribed', 'storage', 'not_ready'],
    },
    schema: {
      operationId: 'deleteGroupOffsets',
      summary: "Delete a group's offsets for a topic that no member subscribes to.",
      tags: ['groups'],
      params: z.strictObject({ group: z.string(), topic: topicParam }),
      response: { 204: z.null().meta({ description: 'The offsets were deleted.' }), ...errorResponses },
    },
    handler: async (request, reply) => {
      const { group: groupId, topic } = request.params;
      requireAccess(hub.access, request.principal, 'delete', 'group', groupId);
      requireAccess(hub.access, request.principal, 'read', 'topic', topic);
      requireGroup(target.groups, groupId);
      const topicPartitions = (target.groups.offsets(groupId) ?? []).filter((entry) => entry.topic === topic);
      if (topicPartitions.length === 0) {
        const message = `group "${groupId}" has no committed offsets for topic "${topic}"`;
        throw new AdminError('not_found', message, { field: 'topic' });
      }
      const error = await target.groups.deleteOffsets(groupId, topicPartitions);
      if (error !== undefined) throw groupError(error);
      reply.code(204);
      return null;
    },
  });
}

function hasSelection({ topics, partitions }: z.output<typeof resetBody>): boolean {
  return topics !== undefined || partitions !== undefined;
}

function offsetOverrides({ partitions = [] }: z.output<typeof resetBody>): Map<string, ResetTarget> {
  const overrides = new Map<string, ResetTarget>();
  for (const { offset, ...partition } of partitions)
    if (offset !== undefined) overrides.set(partitionKey(partition), { kind: 'offset', count: offset });
  return overrides;
}

function committedByPartition(offsets: readonly GroupOffset[]): Map<string, number> {
  return new Map(offsets.map((entry) => [partitionKey(entry), entry.committed]));
}

/** @throws AdminError not_found */
function partitionsToReset(
  body: z.output<typeof resetBody>,
  reset: ResetTarget,
  offsets: readonly GroupOffset[],
  lookUpTopic: (name: string) => TopicView,
): Partition[] {
  const names = new Set(hasSelection(body) ? body.topics : offsets.map(({ topic }) => topic));
  const ofTopics = [...names].flatMap((name) => lookUpTopic(name).partitions);
  const topicPartitions: GroupTopicPartition[] = [
    ...(body.partitions ?? []),
    ...narrowToPartition(ofTopics, body.partition, reset),
  ];
  const uniquePartitions = new Map(
    topicPartitions.map((topicPartition) => [partitionKey(topicPartition), topicPartition]),
  );
  if (uniquePartitions.size > PARTITIONS_MAX) {
    const message = `too many partitions: ${uniquePartitions.size}, the limit is ${PARTITIONS_MAX}`;
    throw new AdminError('invalid_request', message, { field: 'topics', hint: 'split the request' });
  }
  return [...uniquePartitions.values()].map(({ topic, partition }) =>
    requirePartition(lookUpTopic(topic), partition),
  );
}

async function resetItem(
  hub: Hub,
  partition: Partition,
  target: ResetTarget,
  before: number | undefined,
): Promise<OffsetChange> {
  try {
    const after = await targetOffset(hub, partition, target, before);
    const { topic, partition: number } = partition;
    return { topic, partition: number, before: before ?? null, after: after ?? null };
  } catch (error) {
    const message = `partition ${partition.partition} of ${partition.topic} cannot be read`;
    throw new AdminError('storage', message, { field: 'to', cause: error });
  }
}

/** Lists the partitions that have a committed offset or an owner, sorted by topic and partition. */
export function partitionItems(
  offsets: readonly GroupOffset[],
  members: readonly GroupMemberView[],
  topics: Topics,
): ConsumedPartition[] {
  const commits = new Map(offsets.map((offset) => [partitionKey(offset), offset]));
  const owners = ownersByPartition(members);
  const keys = new Set([...commits.keys(), ...owners.keys()]);
  return [...keys]
    .map((key) => partitionItem(commits.get(key), owners.get(key), topics))
    .sort((left, right) =>
      left.topic === right.topic ? left.partition - right.partition : left.topic < right.topic ? -1 : 1,
    );
}

interface Owner {
  readonly topic: string;
  readonly partition: number;
  readonly member: GroupMemberView;
}

function ownersByPartition(members: readonly GroupMemberView[]): Map<string, Owner> {
  const owners = new Map<string, Owner>();
  for (const member of members) {
    for (const { topic, partitions } of member.assignment) {
      for (const partition of partitions)
        owners.set(partitionKey({ topic, partition }), { topic, partition, member });
    }
  }
  return owners;
}

function partitionItem(
  commit: GroupOffset | undefined,
  owner: Owner | undefined,
  topics: Topics,
): ConsumedPartition {
  const { topic, partition } = commit ?? owner!;
  const committed = commit !== undefined && commit.committed >= 0 ? commit.committed : null;
  const log = topics.partition(topic, partition);
  return {
    topic,
    partition,
    committed,
    logEnd: log?.highWatermark ?? null,
    lag: committed === null || log === undefined ? null : lagFrom(log, committed),
    metadata: commit?.metadata ?? null,
    leaderEpoch: commit !== undefined && commit.leaderEpoch >= 0 ? commit.leaderEpoch : null,
    committedAtMs: commit?.committedAtMs ?? null,
    memberId: owner?.member.memberId ?? null,
    clientId: owner?.member.clientId ?? null,
    host: owner?.member.clientHost ?? null,
  };
}
