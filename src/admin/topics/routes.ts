// Routes that list, create, describe, alter and delete topics.

import * as z from 'zod';
import { ownerOf } from '../../../protocols/access/owners.ts';
import type { Hub, Principal, TopicConfigChange, TopicView } from '../../../protocols/port/index.ts';
import { checkRejectsSetting } from '../../../protocols/writes/rejects-setting.ts';
import { mapConcurrently } from '../../../storage/base/concurrently.ts';
import { requireAccess } from '../http/access.ts';
import { confirmedQuery, requireConfirmed } from '../http/confirmed.ts';
import { AdminError } from '../http/errors.ts';
import type { HttpServer } from '../http/http-server.ts';
import { refreshView } from '../http/nodes.ts';
import { nameQuery, pageQuery, pageSchema, paginate, sortQuery } from '../http/paging.ts';
import { largest } from '../http/ranking.ts';
import { booleanQuery, errorResponses, topicParam } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import { requireTopic, topicError } from './errors.ts';
import { collectLeaderReports } from './leader-reports.ts';
import {
  entityTag,
  matchesEntityTag,
  topicDetail,
  topicItem,
  topicItemSchema,
  topicSchema,
  topicSize,
} from './views.ts';

const LOOKUP_CONCURRENCY = 32;

const configName = z.string().min(1).max(249);
const configValue = z.union([z.string().max(32_767), z.number(), z.boolean()]);

const topicPage = pageSchema(topicItemSchema, 'TopicPage', 'A page of topics, by name.');

const params = z.strictObject({ topic: topicParam });

const ifMatch = z.looseObject({
  'if-match': z.string().optional().meta({ description: 'Applies the change only if the ETag matches.' }),
});

const createBody = z
  .strictObject({
    topic: z.string().max(1024),
    partitions: z.int().min(1).optional().meta({ description: 'Default: `topics.partitions`.' }),
    replicationFactor: z
      .int()
      .min(1)
      .optional()
      .meta({ description: 'Default: `topics.replication_factor`.' }),
    config: z.record(configName, configValue).optional().meta({ description: 'Kafka topic configs.' }),
  })
  .meta({
    id: 'NewTopic',
    description: 'The topic to create.',
    examples: [{ topic: 'telemetry', partitions: 12, config: { 'retention.ms': 86400000 } }],
  });

const alterBody = z
  .strictObject({
    config: z
      .record(configName, configValue.nullable())
      .meta({ description: 'Configs to change. Null restores the default; omitted configs are unchanged.' }),
  })
  .meta({
    id: 'TopicChange',
    description: 'A change to topic configs.',
    examples: [{ config: { 'retention.ms': 86400000, 'max.message.bytes': null } }],
  });

export function topicRoutes(server: HttpServer, { hub }: AdminTarget): void {
  const { topics, access } = hub;

  server.get('/api/v1/topics', {
    config: { role: 'user' },
    schema: {
      operationId: 'listTopics',
      summary: 'List topics by name.',
      tags: ['topics'],
      querystring: pageQuery.extend({
        sort: sortQuery('records', 'bytes'),
        internal: booleanQuery('Includes internal topics. Default: true.'),
      }),
      response: { 200: topicPage, ...errorResponses },
    },
    handler: async (request) => {
      await refreshView(hub);
      const { sort = 'name', internal = true } = request.query;
      const visibleTopics = topics
        .list()
        .filter((topic) => internal || !topic.internal)
        .filter(({ name }) => access.allows(request.principal, 'describe', 'topic', name));
      const paging = sort === 'name' ? request.query : { ...request.query, limit: visibleTopics.length };
      const page = paginate(visibleTopics, ({ name }) => name, paging);
      const reports = await collectLeaderReports(hub, page.items);
      const items = await mapConcurrently(page.items, LOOKUP_CONCURRENCY, (topic) =>
        topicItem(topic, hub, reports),
      );
      return {
        items: sort === 'name' ? items : largest(items, (item) => item[sort], nameQuery(request.query).limit),
        next: page.next,
        ...reports.coverage,
      };
    },
  });

  server.post('/api/v1/topics', {
    config: {
      role: 'operator',
      errorCodes: ['internal_topic', 'exists', 'declared', 'conflict', 'limit_reached', 'storage'],
    },
    schema: {
      operationId: 'createTopic',
      summary: 'Create a topic.',
      tags: ['topics'],
      body: createBody,
      response: { 201: topicSchema, ...errorResponses },
    },
    handler: async (request, reply) => {
      const { topic: name, partitions = -1, replicationFactor = -1, config = {} } = request.body;
      requireAccess(access, request.principal, 'create', 'topic', name);
      const configs = Object.fromEntries(
        Object.entries(config).map(([entry, value]) => [entry, String(value)]),
      );
      requireRejectsAccess(hub, request.principal, name, config);
      const created = await topics.create({
        name,
        partitions,
        replicationFactor,
        config: configs,
        creator: ownerOf(hub.access, request.principal),
      });
      if ('error' in created) throw topicError(created);
      reply.code(201).header('location', `/api/v1/topics/${encodeURIComponent(name)}`);
      return topicResponse(topics.get(name) ?? created, reply);
    },
  });

  server.get('/api/v1/topics/:topic', {
    config: { role: 'user', errorCodes: ['not_found'] },
    schema: {
      operationId: 'getTopic',
      summary: 'Get a topic, its configs and an ETag for conditional updates.',
      tags: ['topics'],
      params,
      response: { 200: topicSchema, ...errorResponses },
    },
    handler: async (request, reply) => {
      requireAccess(access, request.principal, 'describe', 'topic', request.params.topic);
      await refreshView(hub, request.params.topic);
      return topicResponse(requireTopic(topics, request.params.topic), reply);
    },
  });

  server.patch('/api/v1/topics/:topic', {
    config: {
      role: 'operator',
      errorCodes: ['internal_topic', 'not_found', 'declared', 'conflict', 'precondition_failed', 'storage'],
    },
    schema: {
      operationId: 'alterTopic',
      summary: 'Change topic configs atomically.',
      tags: ['topics'],
      params,
      headers: ifMatch,
      body: alterBody,
      response: { 200: topicSchema, ...errorResponses },
    },
    handler: async (request, reply) => {
      const name = request.params.topic;
      requireAccess(access, request.principal, 'alter-configs', 'topic', name);
      await refreshView(hub, name);
      const expected = requireTopic(topics, name);
      const tag = request.headers['if-match'];
      if (!matchesEntityTag(tag, entityTag(expected, topics))) throw staleTagError(name);
      const changes = Object.entries(request.body.config).map(([entry, value]) =>
        toConfigChange(entry, value),
      );
      requireRejectsAccess(hub, request.principal, name, request.body.config);
      const error = await topics.alterConfig(name, changes, tag === undefined ? {} : { expected });
      if (error?.error === 'conflict' && tag !== undefined) throw staleTagError(name);
      if (error !== undefined) throw topicError(error);
      return topicResponse(requireTopic(topics, name), reply);
    },
  });

  server.delete('/api/v1/topics/:topic', {
    config: {
      role: 'operator',
      errorCodes: ['internal_topic', 'not_found', 'declared', 'conflict', 'precondition_failed', 'storage'],
    },
    schema: {
      operationId: 'deleteTopic',
      summary: 'Delete a topic and its records. Its retained MQTT messages stay until they are cleared.',
      tags: ['topics'],
      params,
      querystring: confirmedQuery('records').extend({
        topicId: z.string().max(64).optional().meta({
          description: 'Gives `precondition_failed` if the topic was created again, with another ID.',
        }),
      }),
      response: { 204: z.null().meta({ description: 'The topic was deleted.' }), ...errorResponses },
    },
    handler: async (request, reply) => {
      const name = request.params.topic;
      requireAccess(access, request.principal, 'delete', 'topic', name);
      const { topicId } = request.query;
      await requireConfirmed(request.query, async () => {
        await refreshView(hub, name);
        return topicSize(requireTopic(topics, name)).records;
      });
      if (topicId !== undefined && topicId !== requireTopic(topics, name).topicId)
        throw new AdminError('precondition_failed', `topic "${name}" has another ID`, { field: 'topicId' });
      const error = await topics.delete(name);
      if (error !== undefined) throw topicError(error);
      reply.code(204);
      return null;
    },
  });

  async function topicResponse(
    topic: TopicView,
    reply: { request: { principal: Principal }; header(name: string, value: string): unknown },
  ) {
    reply.header('etag', entityTag(topic, topics));
    const detail = await topicDetail(topic, hub);
    const showsConfig = access.allows(reply.request.principal, 'describe-configs', 'topic', topic.name);
    return showsConfig ? detail : { ...detail, config: [] };
  }
}

function toConfigChange(name: string, value: z.output<typeof configValue> | null): TopicConfigChange {
  if (value === null) return { name, operation: 'delete', value: '' };
  return { name, operation: 'set', value: String(value) };
}

function staleTagError(name: string): AdminError {
  return new AdminError('precondition_failed', `topic "${name}" has changed since it was read`, {
    field: 'If-Match',
    hint: 'get the topic again and retry with its new ETag',
  });
}

/** @throws AdminError `forbidden` */
function requireRejectsAccess(
  hub: Hub,
  principal: Principal,
  topic: string,
  config: Readonly<Record<string, unknown>>,
): void {
  const configs = Object.entries(config).map(([name, value]) => ({
    name,
    value: value === null ? null : String(value),
  }));
  const denial = checkRejectsSetting(hub, principal, topic, configs);
  if (denial !== undefined) throw new AdminError('forbidden', denial, { field: 'config' });
}
