// The route that lists one level of the MQTT topic tree.
import * as z from 'zod';
import { mapConcurrently } from '../../../storage/base/concurrently.ts';
import { textEncoding } from '../http/byte-text.ts';
import { AdminError } from '../http/errors.ts';
import type { HttpServer } from '../http/http-server.ts';
import { pageQuery, paginate } from '../http/paging.ts';
import { ConcurrencyLimit, type RequestLimits } from '../http/request-limits.ts';
import { count, errorResponses, milliseconds } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import { RecordReader } from '../records/reader.ts';
import { findRetained, requireMqttAdmin } from './mqtt-admin.ts';
import { previewOf, readTopicLevel } from './topic-level.ts';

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
            description: 'The newest record found among recent records. Its `topic` is the Kafka topic.',
          }),
        retained: z.strictObject(preview).nullable(),
      }),
    ),
    next: z.string().nullable(),
    partial: z
      .boolean()
      .meta({ description: 'Whether some partitions or retained messages were not searched.' }),
  })
  .meta({ id: 'MqttTopicLevel', description: 'A page of child topics, by name.' });

export function topicTreeRoute(server: HttpServer, target: AdminTarget, limits: RequestLimits): void {
  const scans = new ConcurrencyLimit(target.hub, 'topic tree requests', SCANS_MAX);
  server.get('/api/v1/mqtt/topics', {
    config: { role: 'viewer', errorCodes: ['not_found', 'too_many_requests', 'storage', 'not_ready'] },
    schema: {
      operationId: 'listMqttTopics',
      summary: 'List one level of the tree of retained and recently published MQTT topics.',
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
      const reader = new RecordReader(target.hub, limits, request, reply.raw);
      const release = scans.acquire(principal);
      const { nodes, partial } = await readTopicLevel(
        target.hub,
        reader,
        messaging,
        principal,
        query,
      ).finally(release);
      const page = paginate(nodes, ({ topic }) => topic, query);
      const items = await mapConcurrently(page.items, READ_CONCURRENCY, async ({ isRetained, ...node }) => {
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
      });
      return { items, next: page.next, partial };
    },
  });
}
