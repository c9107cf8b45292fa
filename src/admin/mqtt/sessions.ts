// Routes that list, describe and delete persistent MQTT sessions.

import * as z from 'zod';
import type { MqttMappingAdmin, SessionDetail, SessionView, Topics } from '../../../protocols/port/index.ts';
import { lagFrom } from '../../../protocols/records/lag.ts';
import { confirmedQuery, requireConfirmed } from '../http/confirmed.ts';
import { type ConsumedPartition, consumedPartitionSchema } from '../http/consumed-partition.ts';
import { AdminError } from '../http/errors.ts';
import type { HttpServer } from '../http/http-server.ts';
import { pageQuery, pageSchema } from '../http/paging.ts';
import { count, errorResponses, milliseconds, queueFields } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import { countWaiting } from './devices.ts';
import {
  clientParams,
  finiteOrNull,
  pageOfViews,
  requireMqttAdmin,
  subscriptionItem,
  subscriptionSchema,
} from './mqtt-admin.ts';

const itemSchema = z
  .strictObject({
    clientId: z.string(),
    connected: z.boolean(),
    expirySeconds: count.nullable().meta({ description: 'Null if the session never expires.' }),
    expiresAtMs: milliseconds
      .nullable()
      .meta({ description: 'Null if connected or if the session never expires.' }),
    subscriptions: count,
    inflight: count.meta({ description: 'Unacknowledged outgoing QoS 1 and 2 messages.' }),
  })
  .meta({ id: 'MqttSessionSummary', description: 'A persistent MQTT session.' });

const sessionPage = pageSchema(itemSchema, 'MqttSessionPage', 'A page of sessions, by client identifier.');

const sessionSchema = z
  .strictObject({
    ...itemSchema.shape,
    ...queueFields,
    lostToRetention: count.meta({
      description: 'QoS 1 and 2 messages deleted before delivery, over the life of the session.',
    }),
    hasUnknownLoss: z
      .boolean()
      .optional()
      .meta({ description: 'Whether other deleted records may have held messages for the session.' }),
    filters: z.array(subscriptionSchema),
    partitions: z.array(consumedPartitionSchema).meta({
      description:
        'Positions in the partitions that the subscriptions map to. `lag` includes records that match no subscription.',
    }),
  })
  .meta({ id: 'MqttSession', description: 'A session with its subscriptions and positions.' });

export type SessionItem = z.output<typeof itemSchema>;
export type MqttSession = z.output<typeof sessionSchema>;

export function mqttSessionRoutes(server: HttpServer, target: AdminTarget): void {
  server.get('/api/v1/mqtt/sessions', {
    config: { role: 'viewer', errorCodes: ['not_found'] },
    schema: {
      operationId: 'listMqttSessions',
      summary: 'List persistent MQTT sessions.',
      tags: ['mqtt'],
      querystring: pageQuery,
      response: { 200: sessionPage, ...errorResponses },
    },
    handler: (request) => {
      const { sessions } = requireMqttAdmin(target, request.principal, 'describe');
      return pageOfViews(sessions, request.query, toSessionItem);
    },
  });

  server.get('/api/v1/mqtt/sessions/:client', {
    config: { role: 'viewer', errorCodes: ['not_found', 'storage', 'not_ready'] },
    schema: {
      operationId: 'getMqttSession',
      summary: 'Get a session with its subscriptions, queue and positions.',
      tags: ['mqtt'],
      params: clientParams,
      response: { 200: sessionSchema, ...errorResponses },
    },
    handler: async (request) => {
      const { sessions, mappings } = requireMqttAdmin(target, request.principal, 'describe');
      const { client: clientId } = request.params;
      const detail = await sessions.read(clientId).catch((error: unknown) => {
        throw new AdminError('storage', `the session of ${clientId} cannot be read`, { cause: error });
      });
      if (detail === undefined) throw sessionNotFoundError(clientId);
      const partitions = partitionItems(
        detail,
        target.hub.topics,
        subscribedPartitions(detail, mappings),
      ).filter(({ topic }) => target.hub.access.allows(request.principal, 'describe', 'topic', topic));
      return {
        ...toSessionItem(detail),
        queued: detail.queued,
        queuedIsEstimate: detail.queuedIsEstimate,
        lostToRetention: detail.lostToRetention,
        hasUnknownLoss: detail.hasUnknownLoss === true,
        filters: detail.filters.map(subscriptionItem),
        partitions,
      };
    },
  });

  server.delete('/api/v1/mqtt/sessions/:client', {
    config: { role: 'operator', errorCodes: ['not_found', 'precondition_failed', 'storage', 'not_ready'] },
    schema: {
      operationId: 'endMqttSession',
      summary:
        'Delete a session, first disconnecting its client with reason code 0x98. A configured bridge loses only its backlog.',
      tags: ['mqtt'],
      params: clientParams,
      querystring: confirmedQuery('waiting messages'),
      response: { 204: z.null().meta({ description: 'The session was deleted.' }), ...errorResponses },
    },
    handler: async (request, reply) => {
      const mqtt = requireMqttAdmin(target, request.principal, 'alter-configs');
      const { sessions, bridges } = mqtt;
      const { client: clientId } = request.params;
      await requireConfirmed(request.query, () => countWaiting(mqtt, clientId));
      const result =
        (await bridges.dropBacklog(clientId).catch((error: Error) => error)) ||
        (await sessions.end(clientId));
      if (result === false) throw sessionNotFoundError(clientId);
      if (result !== true) throw new AdminError('storage', `failed to delete the session: ${result.message}`);
      reply.code(204);
      return null;
    },
  });
}

export function sessionNotFoundError(clientId: string): AdminError {
  return new AdminError('not_found', `client "${clientId}" has no persistent session`, {
    field: 'client',
  });
}

function toSessionItem(view: SessionView): SessionItem {
  const { clientId, connected, expirySeconds, expiresAtMs, subscriptions, inflight } = view;
  return {
    clientId,
    connected,
    expirySeconds: finiteOrNull(expirySeconds),
    expiresAtMs: finiteOrNull(expiresAtMs),
    subscriptions,
    inflight,
  };
}

/** With more filters than this, all partitions are reported instead of resolving each filter. */
const FILTERS_MAX = 64;

function subscribedPartitions(
  { filters }: SessionDetail,
  mappings: MqttMappingAdmin,
): ReadonlyMap<string, ReadonlySet<number>> | undefined {
  if (filters.length > FILTERS_MAX) return undefined;
  const partitionsByTopic = new Map<string, Set<number>>();
  for (const { filter } of filters) {
    const mapping = mappings.ofFilter(filter);
    if (typeof mapping === 'string') return undefined;
    for (const { topic, partitions } of mapping.topics)
      partitionsByTopic.set(topic, new Set([...(partitionsByTopic.get(topic) ?? []), ...partitions]));
  }
  return partitionsByTopic;
}

function partitionItems(
  { clientId, cursors }: SessionDetail,
  topics: Topics,
  partitionsByTopic: ReadonlyMap<string, ReadonlySet<number>> | undefined,
): ConsumedPartition[] {
  const isSubscribed = ({ topic, partition }: SessionDetail['cursors'][number]): boolean =>
    partitionsByTopic === undefined || partitionsByTopic.get(topic)?.has(partition) === true;
  return cursors.filter(isSubscribed).map(({ topic, partition, offset }) => {
    const log = topics.partition(topic, partition);
    return {
      topic,
      partition,
      committed: offset,
      logEnd: log?.highWatermark ?? null,
      lag: log === undefined ? null : lagFrom(log, offset),
      metadata: null,
      leaderEpoch: null,
      committedAtMs: null,
      memberId: null,
      clientId,
      host: null,
    };
  });
}
