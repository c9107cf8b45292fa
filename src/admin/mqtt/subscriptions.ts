// The route that lists MQTT subscriptions.
import * as z from 'zod';
import type { SubscriptionKey } from '../../../protocols/port/index.ts';
import { AdminError } from '../http/errors.ts';
import type { HttpServer } from '../http/http-server.ts';
import {
  decodeCursor,
  encodeCursor,
  invalidCursorError,
  nameQuery,
  pageQuery,
  pageSchema,
} from '../http/paging.ts';
import { errorResponses } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import { requireMqttAdmin, subscriptionItem, subscriptionSchema } from './mqtt-admin.ts';

const subscriptionPage = pageSchema(
  subscriptionSchema,
  'MqttSubscriptionPage',
  'A page of subscriptions, by client and filter.',
);

const query = z.strictObject({
  ...pageQuery.omit({ search: true }).shape,
  matches: z
    .string()
    .min(1)
    .max(65_535)
    .regex(/^[^+#]*$/, 'must be a topic name without + or #')
    .optional()
    .meta({ description: 'Returns only subscriptions that match this topic.' }),
});

export function mqttSubscriptionRoutes(server: HttpServer, target: AdminTarget): void {
  server.get('/api/v1/mqtt/subscriptions', {
    config: { role: 'viewer', errorCodes: ['not_found', 'storage'] },
    schema: {
      operationId: 'listMqttSubscriptions',
      summary:
        'List the subscriptions of connected and offline clients. A page can be short or empty; continue until `next` is null.',
      tags: ['mqtt'],
      querystring: query,
      response: { 200: subscriptionPage, ...errorResponses },
    },
    handler: async (request) => {
      const { subscriptions } = requireMqttAdmin(target, request.principal, 'describe');
      const { matches, ...paging } = request.query;
      const { limit } = nameQuery(paging);
      const after = paging.cursor === undefined ? undefined : parseKey(decodeCursor(paging.cursor));
      const page = await subscriptions.find({ topic: matches, after, limit }).catch((error: unknown) => {
        throw new AdminError('storage', 'offline sessions cannot be read', { cause: error });
      });
      const next = page.next && encodeCursor(JSON.stringify([page.next.clientId, page.next.filter]));
      return { items: page.items.map(subscriptionItem), next: next ?? null };
    },
  });
}

const keySchema = z.tuple([z.string(), z.string()]);

function parseKey(text: string): SubscriptionKey {
  try {
    const [clientId, filter] = keySchema.parse(JSON.parse(text));
    return { clientId, filter };
  } catch {
    throw invalidCursorError();
  }
}
