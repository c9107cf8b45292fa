// The route that finds the recent messages from and to a device.
import * as z from 'zod';
import { resourceOwner } from '../../../protocols/access/owners.ts';
import { LogScanner } from '../commands/log-scan.ts';
import type { HttpServer } from '../http/http-server.ts';
import { ConcurrencyLimit, type RequestLimits } from '../http/request-limits.ts';
import { errorResponses } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import { readDevice } from '../mqtt/devices.ts';
import { clientParams, requireMqttAdmin } from '../mqtt/mqtt-admin.ts';
import { heldBackFor, heldBackSchema } from '../records/held.ts';
import { RequestReader } from '../records/reader.ts';
import { deliverySchema, findDeliveries } from './deliveries.ts';
import { findPublished, knownFilters, MESSAGES_MAX, messageSchema } from './published.ts';

const SCANS_MAX = 16;

const messagesSchema = z
  .strictObject({
    items: z.array(messageSchema).meta({ description: `Up to ${MESSAGES_MAX} messages from the device.` }),
    next: z.null(),
    isHeldBack: heldBackSchema,
    deliveries: z.array(deliverySchema).meta({ description: 'Messages to the device.' }),
    deliveriesPartial: z.boolean().meta({ description: 'Whether a node or a part of the log is left out.' }),
  })
  .meta({ id: 'MqttDeviceMessages', description: 'Recent messages, newest first.' });
export type DeviceMessages = z.output<typeof messagesSchema>;

const messagesQuery = z.object({
  direction: z
    .enum(['from-device', 'to-device'])
    .optional()
    .meta({ description: 'Leaves the other list empty.' }),
});

export function deviceMessagesRoute(server: HttpServer, target: AdminTarget, limits: RequestLimits): void {
  const { hub } = target;
  const scans = new ConcurrencyLimit(hub, 'device message requests', SCANS_MAX);
  server.get('/api/v1/mqtt/devices/:client/messages', {
    config: { role: 'viewer', errorCodes: ['not_found', 'too_many_requests', 'storage', 'not_ready'] },
    schema: {
      operationId: 'listMqttDeviceMessages',
      summary: 'List the messages that a device published recently, and the state of those to it.',
      tags: ['mqtt'],
      params: clientParams,
      querystring: messagesQuery,
      response: { 200: messagesSchema, ...errorResponses },
    },
    handler: async (request, reply) => {
      const { principal, params, query } = request;
      const messaging = requireMqttAdmin(target, principal, 'describe');
      const { lastPublished } = (await readDevice(messaging, params.client)) ?? {};
      const reader = new RequestReader(hub, limits, request, reply.raw);
      const newSearch = () => {
        const scanner = new LogScanner(hub, resourceOwner(hub.access, principal));
        reply.raw.once('close', () => scanner.cancel());
        return { principal, clientId: params.client, lastPublished, reader, scanner };
      };
      const release = scans.acquire(principal);
      try {
        const items = query.direction === 'to-device' ? [] : await findPublished(hub, newSearch());
        const sent =
          query.direction === 'from-device'
            ? { deliveries: [], deliveriesPartial: false }
            : await findDeliveries(target, newSearch());
        const filters = knownFilters(hub, { clientId: params.client, lastPublished });
        return { items, next: null, isHeldBack: heldBackFor(hub, principal, filters), ...sent };
      } finally {
        release();
      }
    },
  });
}
