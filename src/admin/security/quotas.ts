// Routes that manage quotas. The user and client ID are query parameters, because either can be absent.
import * as z from 'zod';
import type { QuotaView } from '../../../protocols/port/index.ts';
import { checkEntity, entityId, QUOTA_KEYS } from '../../config/definitions/quota-entities.ts';
import { AdminError } from '../http/errors.ts';
import type { HttpServer } from '../http/http-server.ts';
import { pageQuery, pageSchema, paginate } from '../http/paging.ts';
import { errorResponses, sourceSchema } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import { CHANGE_ERRORS, requireSuccess } from './errors.ts';

const RATE_FIELDS = {
  producer_byte_rate: 'producerByteRate',
  consumer_byte_rate: 'consumerByteRate',
  producer_message_rate: 'producerMessageRate',
} as const;

const entityQuery = z.strictObject({
  user: z.string().optional().meta({ description: 'A user name, or `*` for the default.' }),
  clientId: z.string().optional().meta({ description: 'A client ID, or `*` for the default.' }),
});

const rate = z.int().min(1).nullable();
const ratesSchema = z.strictObject({
  producerByteRate: rate.meta({ description: 'Bytes written per second.' }),
  consumerByteRate: rate.meta({ description: 'Bytes fetched per second over Kafka.' }),
  producerMessageRate: rate.meta({ description: 'Messages written per second.' }),
});

const changeSchema = ratesSchema.partial().meta({
  id: 'QuotaChange',
  description: 'New rates. Null removes a rate, and an omitted rate is kept.',
  examples: [{ producerByteRate: 1_048_576, producerMessageRate: null }],
});

const quotaSchema = z
  .strictObject({
    user: z.string().nullable(),
    clientId: z.string().nullable(),
    ...ratesSchema.shape,
    caps: z.record(z.string(), z.int().optional()).optional().meta({
      description: 'Caps from the configuration file, by key, such as `connections_max`.',
    }),
    source: sourceSchema,
  })
  .meta({ id: 'Quota', description: 'The rates of a user, a client ID or both. Null means not set.' });

const quotaPage = pageSchema(quotaSchema, 'QuotaPage', 'Quotas.');

export type QuotaItem = z.output<typeof quotaSchema>;

export function quotaRoutes(server: HttpServer, { hub }: AdminTarget): void {
  server.get('/api/v1/quotas', {
    config: { role: 'admin' },
    schema: {
      operationId: 'listQuotas',
      summary: 'List quotas by user and client ID.',
      tags: ['quotas'],
      querystring: pageQuery,
      response: { 200: quotaPage, ...errorResponses },
    },
    handler: ({ query }) => {
      const { items, next } = paginate(hub.quotas.list(), entityId, query);
      return { items: items.map(quotaItem), next };
    },
  });

  server.patch('/api/v1/quotas', {
    config: { role: 'admin', errorCodes: CHANGE_ERRORS },
    schema: {
      operationId: 'setQuota',
      summary: 'Create or change a quota. Removing its last rate deletes it.',
      tags: ['quotas'],
      querystring: entityQuery,
      body: changeSchema,
      response: { 200: quotaSchema, ...errorResponses },
    },
    handler: async ({ principal, query, body }) => {
      const changes = new Map<string, number | null>();
      for (const key of QUOTA_KEYS) {
        const value = body[RATE_FIELDS[key]];
        if (value !== undefined) changes.set(key, value);
      }
      if (changes.size === 0)
        throw new AdminError('invalid_request', 'specify at least one rate', { field: 'body' });
      requireSuccess(await hub.quotas.alter(principal, query, changes));
      return quotaItem(hub.quotas.get(query) ?? { ...query, rates: {}, source: 'runtime' });
    },
  });

  server.delete('/api/v1/quotas', {
    config: { role: 'admin', errorCodes: ['not_found', ...CHANGE_ERRORS] },
    schema: {
      operationId: 'deleteQuota',
      summary: 'Delete a quota.',
      tags: ['quotas'],
      querystring: entityQuery,
      response: { 204: z.null().meta({ description: 'The quota was deleted.' }), ...errorResponses },
    },
    handler: async ({ principal, query }, reply) => {
      if (checkEntity(query) === undefined && hub.quotas.get(query) === undefined)
        throw new AdminError('not_found', 'no quota has exactly this user and client ID');
      requireSuccess(await hub.quotas.alter(principal, query, new Map(QUOTA_KEYS.map((key) => [key, null]))));
      return reply.code(204).send(null);
    },
  });
}

function quotaItem({ user, clientId, rates, caps, source }: QuotaView): QuotaItem {
  return {
    user: user ?? null,
    clientId: clientId ?? null,
    producerByteRate: rates.producer_byte_rate ?? null,
    consumerByteRate: rates.consumer_byte_rate ?? null,
    producerMessageRate: rates.producer_message_rate ?? null,
    ...(caps && { caps }),
    source,
  };
}
