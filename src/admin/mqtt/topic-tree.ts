// The route that lists one level of the MQTT topic tree.

import * as z from 'zod';
import { mapConcurrently } from '../../../storage/base/concurrently.ts';
import { textEncoding } from '../http/byte-text.ts';
import { AdminError } from '../http/errors.ts';
import type { HttpServer } from '../http/http-server.ts';
import { nameQuery, pageQuery, paginate } from '../http/paging.ts';
import { admitRead } from '../http/read-quota.ts';
import { ConcurrencyLimit, type RequestLimits } from '../http/request-limits.ts';
import { count, errorResponses, milliseconds } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import { heldBackFor, heldBackSchema } from '../records/held.ts';
import { RequestReader } from '../records/reader.ts';
import { partialReasonSchema } from './last-values.ts';
import { findRetained, requireMqttAdmin } from './mqtt-admin.ts';
import { previewOf } from './payload-preview.ts';
import { readTopicLevel, recordPreview } from './topic-level.ts';

const SCANS_MAX = 16;
const READ_CONCURRENCY = 8;

const preview = {
  value: z.string().meta({ description: 'The start of the payload.' }),
  valueEncoding: textEncoding,
  bytes: count.meta({ description: 'The full payload size.' }),
};

const levelSchema = z
  .strictObject({
    items: z.array(
      z.strictObject({
        topic: z.string(),
        hasChildren: z.boolean(),
        topics: count.meta({ description: 'The topics found at or below this one.' }),
        hasMoreTopics: z.boolean().meta({ description: 'Whether the count in `topics` stopped at a limit.' }),
        recentMessages: count.meta({
          description: 'Their messages among the recent records that were searched.',
        }),
        kafkaTopic: z
          .string()
          .nullable()
          .meta({ description: 'The Kafka topic with its history; null if it has only children.' }),
        latest: z
          .strictObject({
            topic: z.string(),
            partition: count,
            offset: count,
            timestampMs: milliseconds,
            ...preview,
          })
          .nullable()
          .meta({
            description:
              'The last value, or without `mqtt.last_values` the newest of the recent records. Its `topic` is the Kafka topic.',
          }),
        retained: z.strictObject(preview).nullable(),
      }),
    ),
    next: z.string().nullable(),
    partial: z
      .boolean()
      .meta({ description: 'Whether some partitions or retained messages were not searched.' }),
    partialReason: partialReasonSchema,
    isHeldBack: heldBackSchema,
  })
  .meta({ id: 'MqttTopicLevel', description: 'A page of child topics, by name.' });

export type TreeLevel = z.output<typeof levelSchema>;
export type TreeNode = TreeLevel['items'][number];

export function topicTreeRoute(server: HttpServer, target: AdminTarget, limits: RequestLimits): void {
  const scans = new ConcurrencyLimit(target.hub, 'topic tree requests', SCANS_MAX);
  server.get('/api/v1/mqtt/topics', {
    config: {
      role: 'viewer',
      errorCodes: ['not_found', 'quota_exceeded', 'too_many_requests', 'storage', 'not_ready'],
    },
    schema: {
      operationId: 'listMqttTopics',
      summary: 'List one level of the MQTT topic tree.',
      tags: ['mqtt'],
      querystring: z.strictObject({
        ...pageQuery.shape,
        parent: z
          .string()
          .max(65_535)
          .regex(/^[^+#]*$/, 'must not contain + or #')
          .optional()
          .meta({ description: 'Default: the root. An empty string is the parent of `/a`.' }),
        find: z.string().min(1).max(256).optional().meta({
          description:
            'Lists the topics at any depth that contain this text, ignoring case, instead of one level.',
        }),
      }),
      response: { 200: levelSchema, ...errorResponses },
    },
    handler: async (request, reply) => {
      const { principal, query } = request;
      const messaging = requireMqttAdmin(target, principal, 'describe');
      const problem = query.parent && messaging.retained.illegalFilter(query.parent);
      if (problem) throw new AdminError('invalid_request', `parent: ${problem}`, { field: 'parent' });
      const quota = admitRead(target.hub, principal);
      const reader = new RequestReader(target.hub, limits, request, reply.raw);
      const release = scans.acquire(principal);
      const { nodes, partial, gap } = await readTopicLevel(
        target.hub,
        reader,
        messaging,
        principal,
        query,
        nameQuery(query),
      ).finally(release);
      const page = paginate(nodes, ({ topic }) => topic, query);
      const isRead = await messaging.lastValues.read(
        page.items.flatMap(({ lastValue }) => lastValue ?? []),
        (value, record) => {
          page.items.find(({ lastValue }) => lastValue === value)!.latest = recordPreview(
            record,
            value.partition,
          );
        },
        (partition, options) => reader.read(partition, options),
      );
      const items = await mapConcurrently(
        page.items,
        READ_CONCURRENCY,
        async ({ isRetained, lastValue: _, ...node }) => {
          const retainedPage = isRetained
            ? await reader.withReservation((reserve) =>
                findRetained(messaging, { filter: node.topic, limit: 1, bytesMax: 1, principal, reserve }),
              )
            : undefined;
          const message = retainedPage?.items[0];
          const mapping = isRetained ? messaging.mappings.ofTopic(node.topic, '') : '';
          const kafkaTopic =
            node.latest?.topic ?? (typeof mapping === 'string' ? null : (mapping.topic ?? null));
          return { ...node, kafkaTopic, retained: message === undefined ? null : previewOf(message.payload) };
        },
      );
      const sizes = items.map(
        ({ topic, latest, retained }) =>
          topic.length + (latest?.value.length ?? 0) + (retained?.value.length ?? 0),
      );
      quota.charge(sizes.reduce((sum, size) => sum + size, 0));
      const partialReason = isRead ? (gap ?? null) : 'unavailable';
      const filter = query.parent === undefined ? '#' : `${query.parent}/#`;
      const isHeldBack = heldBackFor(target.hub, principal, [filter]);
      return { items, next: page.next, partial: partial || !isRead, partialReason, isHeldBack };
    },
  });
}
