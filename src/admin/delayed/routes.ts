// Routes that describe, list and cancel delayed messages. In a cluster they run on the leader of the delay topic.

import * as z from 'zod';
import type {
  DelayedView,
  DelayQueue,
  DelaySummary,
  DelayedMessage as StoredMessage,
} from '../../../protocols/port/index.ts';
import { DELAY_TOPIC } from '../../../protocols/records/delay-topic.ts';
import { auditDenial, requireAccess } from '../http/access.ts';
import { bytesToText } from '../http/byte-text.ts';
import { AdminError } from '../http/errors.ts';
import type { HttpServer } from '../http/http-server.ts';
import { encodeCursor, invalidCursorError, nameQuery, pageQuery, pageSchema } from '../http/paging.ts';
import { admitRead } from '../http/read-quota.ts';
import { booleanQuery, count, errorResponses } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import { type PayloadPreview, payloadPreviewSchema, previewOf } from '../mqtt/payload-preview.ts';
import { allowsDelayed } from '../mqtt/pending-delayed.ts';

const ID = /^[0-9a-f]{32}$/;

const params = z.strictObject({ id: z.string().regex(ID, 'must be 32 hex digits') });

const UNUSED: DelaySummary = {
  pending: 0,
  bytes: 0,
  nextDueMs: null,
  delivered: 0,
  cancelled: 0,
  dropped: 0,
  overdueReason: null,
  lastDropAtMs: null,
};

const summarySchema = z
  .strictObject({
    pending: count,
    bytes: count.meta({ description: 'Stored size of the pending messages.' }),
    nextDueMs: count.nullable().meta({ description: 'The earliest due time of a pending message.' }),
    delivered: count,
    cancelled: count,
    dropped: count.meta({ description: 'Messages that were refused when they were due.' }),
    overdueReason: z
      .string()
      .nullable()
      .meta({ description: 'Why some due messages cannot be appended now.' }),
    lastDropAtMs: count.nullable(),
  })
  .meta({
    id: 'DelayQueue',
    description:
      "The state of the delay queue. The counters are those of its leader, since that node's start.",
    examples: [{ ...UNUSED, pending: 12, bytes: 4096, nextDueMs: 1_790_000_060_000, delivered: 340 }],
  });

const messageSchema = z
  .strictObject({
    id: z.string(),
    protocol: z.enum(['mqtt', 'kafka']),
    topic: z.string().meta({ description: 'The target: an MQTT or a Kafka topic, according to `protocol`.' }),
    user: z.string(),
    clientId: z.string().nullable().meta({ description: 'The MQTT client ID.' }),
    acceptedAtMs: count,
    dueMs: count,
    bytes: count.meta({ description: 'Stored size, which counts towards `delayed.user_size_max`.' }),
    payload: payloadPreviewSchema
      .optional()
      .meta({ description: 'With `payloads`, unless the value is null.' }),
    key: payloadPreviewSchema.optional().meta({ description: 'With `keys`, if a Kafka record has one.' }),
  })
  .meta({
    id: 'DelayedMessage',
    description: 'A message that waits for its due time.',
    examples: [
      {
        id: '01a0c4513a60065bfeda25e0004f21c7',
        protocol: 'mqtt',
        topic: 'plant/7/valve',
        user: 'controller',
        clientId: 'plc-7',
        acceptedAtMs: 1_790_000_000_000,
        dueMs: 1_790_000_060_000,
        bytes: 260,
      },
    ],
  });

export type DelayedSummary = z.output<typeof summarySchema>;
export type DelayedMessage = z.output<typeof messageSchema>;

const messagePage = pageSchema(
  messageSchema,
  'DelayedMessagePage',
  'A page of delayed messages, by due time. A filtered page can be short or empty although `next` is set.',
);

export function delayedRoutes(server: HttpServer, target: AdminTarget): void {
  const { hub } = target;

  server.get('/api/v1/delayed', {
    config: { role: 'viewer', errorCodes: ['not_ready'] },
    schema: {
      operationId: 'getDelayQueue',
      summary: 'Get the size and state of the delay queue.',
      tags: ['delayed'],
      querystring: z.strictObject({}),
      response: { 200: summarySchema, ...errorResponses },
    },
    handler: ({ principal }) => {
      requireAccess(hub.access, principal, 'describe', 'cluster', hub.cluster.clusterId);
      return servedQueue(target)?.summary() ?? UNUSED;
    },
  });

  server.get('/api/v1/delayed/messages', {
    config: { role: 'viewer', errorCodes: ['not_ready'] },
    schema: {
      operationId: 'listDelayedMessages',
      summary: 'List the pending delayed messages whose target the caller may read.',
      tags: ['delayed'],
      querystring: pageQuery.extend({
        search: pageQuery.shape.search.meta({
          description: 'Case-insensitive substring filter on the topic.',
        }),
        topic: z.string().max(65_535).optional().meta({ description: 'Only this target topic.' }),
        user: z.string().max(1024).optional().meta({ description: 'Only the messages of this user.' }),
        payloads: booleanQuery('Adds the start of each payload.'),
        keys: booleanQuery('Adds the start of each key.'),
      }),
      response: { 200: messagePage, ...errorResponses },
    },
    handler: async ({ principal, query }) => {
      const { after, limit } = nameQuery(query);
      if (after !== undefined && !ID.test(after)) throw invalidCursorError();
      const search = query.search?.toLowerCase() ?? '';
      const matches = (view: DelayedView): boolean =>
        view.topic === (query.topic ?? view.topic) &&
        view.user === (query.user ?? view.user) &&
        view.topic.toLowerCase().includes(search) &&
        allowsDelayed(target, principal, 'read', view);
      const contents = new Map<string, Contents>();
      const onListed = (id: string, message: StoredMessage): void => {
        const { key, payload } = contentsOf(message, previewOf);
        contents.set(id, { ...(query.payloads && { payload }), ...(query.keys && { key }) });
      };
      const page = await servedQueue(target)
        ?.list({ after, limit, matches, onListed })
        .catch(throwUnreadable);
      const items = page?.items.map((view) => ({ ...view, ...contents.get(view.id) })) ?? [];
      return { items, next: page?.next === undefined ? null : encodeCursor(page.next) };
    },
  });

  server.get('/api/v1/delayed/messages/:id', {
    config: { role: 'viewer', errorCodes: ['not_found', 'quota_exceeded', 'not_ready'] },
    schema: {
      operationId: 'getDelayedMessage',
      summary: 'Get a pending delayed message with its whole key and payload.',
      tags: ['delayed'],
      params,
      response: { 200: messageSchema, ...errorResponses },
    },
    handler: async ({ principal, params: { id } }) => {
      const quota = admitRead(hub, principal);
      const found = await servedQueue(target)?.get(id).catch(throwUnreadable);
      if (found === undefined || !allowsDelayed(target, principal, 'read', found.view)) throw notPending(id);
      quota.charge(found.view.bytes);
      return { ...found.view, ...contentsOf(found.message, wholeOf) };
    },
  });

  server.delete('/api/v1/delayed/messages/:id', {
    config: { role: 'operator', errorCodes: ['not_found', 'conflict', 'not_ready'] },
    schema: {
      operationId: 'cancelDelayedMessage',
      summary: 'Cancel a delayed message. The caller needs write access to its target.',
      tags: ['delayed'],
      params,
      response: { 200: messageSchema, ...errorResponses },
    },
    handler: async ({ principal, params: { id } }) => {
      const queue = servedQueue(target);
      const view = (await queue?.get(id).catch(throwUnreadable))?.view;
      if (queue === undefined || view === undefined) throw notPending(id);
      if (!allowsDelayed(target, principal, 'write', view)) {
        if (!allowsDelayed(target, principal, 'read', view)) throw notPending(id);
        throw auditDenial(
          hub.access,
          principal,
          'write',
          view.protocol === 'mqtt' ? 'mqtt' : 'topic',
          view.topic,
        );
      }
      const outcome = await queue.cancel(id).catch(throwUnreadable);
      if (outcome === 'cancelled') return view;
      if (outcome === 'not-found') throw notPending(id);
      if (outcome === 'busy')
        throw new AdminError('conflict', `message ${id} is being delivered or cancelled`);
      throw new AdminError('not_ready', `the cancellation was not confirmed: ${outcome.message}`, {
        hint: 'retry',
      });
    },
  });
}

type Contents = Pick<DelayedMessage, 'key' | 'payload'>;

function contentsOf(message: StoredMessage, format: (bytes: Buffer) => PayloadPreview): Contents {
  const key = message.protocol === 'kafka' ? message.key : null;
  return { ...(key && { key: format(key) }), ...(message.value && { payload: format(message.value) }) };
}

function wholeOf(bytes: Buffer): PayloadPreview {
  const { text, encoding } = bytesToText(bytes);
  return { value: text, valueEncoding: encoding, bytes: bytes.length };
}

/** Undefined if no message was ever delayed. @throws AdminError */
function servedQueue({ hub }: AdminTarget): DelayQueue | undefined {
  if (hub.topics.get(DELAY_TOPIC) === undefined) return undefined;
  const queue = hub.delays?.queue;
  if (queue?.summary() !== undefined) return queue;
  throw new AdminError('not_ready', 'the delay queue is not loaded', { hint: 'retry' });
}

function notPending(id: string): AdminError {
  return new AdminError('not_found', `message ${id} is not pending`, {
    field: 'id',
    hint: 'it may have been delivered or cancelled',
  });
}

function throwUnreadable(cause: unknown): never {
  throw new AdminError('not_ready', 'the delay topic cannot be read', { hint: 'retry', cause });
}
