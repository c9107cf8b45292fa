// Routes that list, describe and delete consumer groups.

import * as z from 'zod';
import type { GroupMemberView, GroupView } from '../../../protocols/port/index.ts';
import { requireAccess } from '../http/access.ts';
import { confirmedQuery, requireConfirmed } from '../http/confirmed.ts';
import type { HttpServer } from '../http/http-server.ts';
import { pageQuery, pageSchema, paginate } from '../http/paging.ts';
import { count, errorResponses } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import { groupError, requireGroup } from './errors.ts';
import { groupLag, uncommittedRecordsSchema } from './lag.ts';

export const groupStateSchema = z.enum([
  'empty',
  'preparing-rebalance',
  'completing-rebalance',
  'assigning',
  'reconciling',
  'stable',
  'dead',
]);

const commonSchema = z.strictObject({
  groupId: z.string(),
  state: groupStateSchema,
  protocolType: z.string(),
  protocol: z.string().nullable(),
  generation: z.int(),
});

const groupItemSchema = z
  .strictObject({
    ...commonSchema.shape,
    members: count,
    lag: count.optional().meta({ description: 'Summed over the partitions with a committed offset.' }),
    uncommittedRecords: uncommittedRecordsSchema,
  })
  .meta({ id: 'GroupSummary', description: 'A consumer group.' });
export type GroupItem = z.output<typeof groupItemSchema>;

const groupPage = pageSchema(groupItemSchema, 'GroupPage', 'A page of groups, sorted by ID.');

const memberSchema = z
  .strictObject({
    memberId: z.string(),
    instanceId: z.string().nullable(),
    clientId: z.string(),
    host: z.string(),
    partitions: z
      .array(z.strictObject({ topic: z.string(), partitions: z.array(count) }))
      .meta({ description: 'The assigned partitions.' }),
  })
  .meta({ id: 'GroupMember', description: 'A consumer group member.' });

const groupSchema = z
  .strictObject({
    ...commonSchema.shape,
    coordinator: z.int().meta({ description: 'Node ID of the group coordinator.' }),
    members: z.array(memberSchema),
  })
  .meta({ id: 'Group', description: 'A group with its members.' });

const params = z.strictObject({ group: z.string() });

export function groupRoutes(server: HttpServer, target: AdminTarget): void {
  const { hub } = target;

  server.get('/api/v1/groups', {
    config: { role: 'viewer' },
    schema: {
      operationId: 'listGroups',
      summary: 'List consumer groups with their lag.',
      tags: ['groups'],
      querystring: pageQuery,
      response: { 200: groupPage, ...errorResponses },
    },
    handler: (request) => {
      const visibleGroups = target.groups
        .list()
        .filter(({ groupId }) => hub.access.allows(request.principal, 'describe', 'group', groupId))
        .sort((left, right) => (left.groupId < right.groupId ? -1 : 1));
      const page = paginate(visibleGroups, ({ groupId }) => groupId, request.query);
      const isVisible = ({ topic }: { topic: string }) =>
        hub.access.allows(request.principal, 'describe', 'topic', topic);
      const items = page.items.map((group) => ({
        ...commonFields(group),
        members: group.members.length,
        ...groupLag(hub.topics, group, target.groups.offsets(group.groupId) ?? [], isVisible),
      }));
      return { items, next: page.next };
    },
  });

  server.get('/api/v1/groups/:group', {
    config: { role: 'viewer', errorCodes: ['not_found', 'not_ready'] },
    schema: {
      operationId: 'getGroup',
      summary: 'Get a group with its members and assignments.',
      tags: ['groups'],
      params,
      response: { 200: groupSchema, ...errorResponses },
    },
    handler: (request) => {
      const groupId = request.params.group;
      requireAccess(hub.access, request.principal, 'describe', 'group', groupId);
      const group = requireGroup(target.groups, groupId);
      const coordinator = hub.cluster.coordinatorOf('group', groupId);
      return { ...commonFields(group), coordinator, members: group.members.map(memberItem) };
    },
  });

  server.delete('/api/v1/groups/:group', {
    config: {
      role: 'operator',
      errorCodes: ['not_found', 'group_not_empty', 'precondition_failed', 'storage', 'not_ready'],
    },
    schema: {
      operationId: 'deleteGroup',
      summary: 'Delete an empty group and its offsets.',
      tags: ['groups'],
      params,
      querystring: confirmedQuery('committed offsets'),
      response: { 204: z.null().meta({ description: 'The group was deleted.' }), ...errorResponses },
    },
    handler: async (request, reply) => {
      const groupId = request.params.group;
      requireAccess(hub.access, request.principal, 'delete', 'group', groupId);
      await requireConfirmed(request.query, () => target.groups.offsets(groupId)?.length ?? 0);
      const error = await target.groups.delete(groupId);
      if (error !== undefined) throw groupError(error);
      reply.code(204);
      return null;
    },
  });
}

function commonFields({ groupId, state, protocolType, protocol, generation }: GroupView) {
  return { groupId, state, protocolType, protocol, generation };
}

function memberItem(member: GroupMemberView): z.output<typeof memberSchema> {
  const { memberId, groupInstanceId: instanceId, clientId, clientHost: host, assignment } = member;
  const partitions = assignment.map(({ topic, partitions }) => ({ topic, partitions: [...partitions] }));
  return { memberId, instanceId, clientId, host, partitions };
}
