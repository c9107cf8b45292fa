// Routes that list and clear retained messages.

import * as z from 'zod';
import type { MqttRetainedAdmin, RetainedMessageView } from '../../../protocols/port/index.ts';
import { bytesToText, type TextEncoding, textEncoding } from '../http/byte-text.ts';
import { confirmedQuery, requireConfirmed } from '../http/confirmed.ts';
import { AdminError } from '../http/errors.ts';
import type { HttpServer } from '../http/http-server.ts';
import { nameQuery, nextCursor, pageQuery, pageSchema } from '../http/paging.ts';
import { admitRead } from '../http/read-quota.ts';
import type { RequestLimits } from '../http/request-limits.ts';
import { booleanQuery, count, errorResponses, milliseconds } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import { RequestReader } from '../records/reader.ts';
import { rejectionError } from '../topics/errors.ts';
import { findRetained, finiteOrNull, requireMessaging } from './mqtt-admin.ts';

/** A page ends with the message that brings its payloads to this size. */
const PAGE_BYTES_MAX = 4 * 1024 * 1024;

const filterSchema = z.string().min(1).max(65_535).meta({ description: 'An MQTT topic filter.' });
const topicIdSchema = z.string().min(1).max(64).optional().meta({
  description: 'Selects the messages of the Kafka topic with this ID, even if it has been deleted.',
});

const itemSchema = z
  .strictObject({
    topic: z.string(),
    qos: z.int().min(0).max(2),
    bytes: count.meta({ description: 'Payload size.' }),
    timestampMs: milliseconds,
    expiresAtMs: milliseconds.nullable(),
    clientId: z.string().nullable().meta({ description: 'The publishing MQTT client, if any.' }),
    value: z.string(),
    valueEncoding: textEncoding,
  })
  .meta({ id: 'RetainedMessage', description: 'A retained message.' });

const clearedSchema = z
  .strictObject({ cleared: count })
  .meta({ id: 'ClearedMessages', description: 'The number of messages cleared.' });

export type RetainedItem = z.output<typeof itemSchema>;
export type ClearedRetained = z.output<typeof clearedSchema>;

const retainedPage = pageSchema(itemSchema, 'RetainedMessagePage', 'A page of retained messages, by topic.');

export function mqttRetainedRoutes(server: HttpServer, target: AdminTarget, limits: RequestLimits): void {
  server.get('/api/v1/mqtt/retained', {
    config: { role: 'user', errorCodes: ['not_found', 'quota_exceeded', 'storage', 'not_ready'] },
    schema: {
      operationId: 'listRetainedMessages',
      summary: 'List retained messages by topic. A size limit can end a page before `limit`.',
      tags: ['mqtt'],
      querystring: z.strictObject({
        ...pageQuery.shape,
        filter: filterSchema
          .optional()
          .meta({ description: 'An MQTT topic filter. Default: all topics, also those that begin with $.' }),
        topicId: topicIdSchema,
        valueEncoding: textEncoding
          .optional()
          .meta({ description: 'Default: utf8, with base64 for invalid UTF-8.' }),
      }),
      response: { 200: retainedPage, ...errorResponses },
    },
    handler: async (request, reply) => {
      const messaging = requireMessaging(target);
      const { filter, topicId, valueEncoding, ...paging } = request.query;
      if (filter !== undefined) checkFilter(messaging.retained, filter);
      const query = {
        ...nameQuery(paging),
        filter,
        topicId,
        bytesMax: PAGE_BYTES_MAX,
        principal: request.principal,
      };
      const quota = admitRead(target.hub, request.principal);
      const reader = new RequestReader(target.hub, limits, request, reply.raw);
      const page = await reader.withReservation((reserve) => findRetained(messaging, { ...query, reserve }));
      quota.charge(page.items.reduce((sum, { payload }) => sum + payload.length, 0));
      const names = page.items.map(({ topic }) => topic);
      return {
        items: page.items.map((message) => toRetainedItem(message, valueEncoding)),
        next: nextCursor({ names, hasMore: page.hasMore }),
      };
    },
  });

  server.delete('/api/v1/mqtt/retained', {
    config: { role: 'operator', errorCodes: ['not_found', 'precondition_failed', 'storage', 'not_ready'] },
    schema: {
      operationId: 'clearRetainedMessages',
      summary: 'Clear retained messages. Their records stay in the log and subscribers are not notified.',
      tags: ['mqtt'],
      querystring: z.strictObject({
        filter: filterSchema,
        topicId: topicIdSchema,
        dryRun: booleanQuery('Counts the messages without clearing them.'),
        ...confirmedQuery('messages').shape,
      }),
      response: { 200: clearedSchema, ...errorResponses },
    },
    handler: async (request) => {
      const { retained } = requireMessaging(target);
      const { filter, topicId } = request.query;
      checkFilter(retained, filter);
      const countMessages = () => countTopics(retained.topics(filter, request.principal, 'write', topicId));
      if (request.query.dryRun) return { cleared: await countMessages() };
      await requireConfirmed(request.query, countMessages);
      const cleared = await retained.clear(filter, request.principal, topicId);
      if (typeof cleared === 'number') return { cleared };
      const code = rejectionError(cleared).code === 'not_ready' ? 'not_ready' : 'storage';
      throw new AdminError(code, `failed to clear some retained messages: ${cleared.message}`);
    },
  });
}

async function countTopics(topics: AsyncIterable<string>): Promise<number> {
  let total = 0;
  for await (const _topic of topics) total++;
  return total;
}

function checkFilter(retained: MqttRetainedAdmin, filter: string): void {
  const problem = retained.illegalFilter(filter);
  if (problem !== undefined)
    throw new AdminError('invalid_request', `filter: ${problem}`, { field: 'filter' });
}

function toRetainedItem(message: RetainedMessageView, preferredEncoding?: TextEncoding): RetainedItem {
  const { topic, qos, payload, timestampMs, expiresAtMs, clientId } = message;
  const { text, encoding } = bytesToText(payload, preferredEncoding);
  return {
    topic,
    qos,
    bytes: payload.length,
    timestampMs,
    expiresAtMs: finiteOrNull(expiresAtMs),
    clientId: clientId ?? null,
    value: text,
    valueEncoding: encoding,
  };
}
