// The route that cancels the messages that wait for a device.

import * as z from 'zod';
import { deviceTopicsOf } from '../../../protocols/mapping/device-topics.ts';
import { confirmedQuery, requireConfirmed } from '../http/confirmed.ts';
import { AdminError } from '../http/errors.ts';
import type { HttpServer } from '../http/http-server.ts';
import { count, errorResponses } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import { countWaiting } from './devices.ts';
import { clientParams, requireMqttAdmin } from './mqtt-admin.ts';
import { findPending, pendingSchema } from './pending-delayed.ts';
import { sessionNotFoundError } from './sessions.ts';

const resultSchema = z
  .strictObject({
    clientId: z.string(),
    cancelled: count.meta({ description: 'Messages that were waiting to be sent.' }),
    alreadySent: count.meta({
      description: 'Unacknowledged messages, which the device may have. They are not sent again.',
    }),
    retained: count.optional().meta({
      description: "An added device's retained commands, which still arrive. Absent if there is none.",
    }),
    delayed: pendingSchema.optional().meta({
      description: 'The delayed messages for the device, which still arrive. Absent if there is none.',
    }),
  })
  .meta({ id: 'MqttCancellation', description: 'The messages that were dropped.' });
export type Cancellation = z.output<typeof resultSchema>;

export function deviceCancelRoute(server: HttpServer, target: AdminTarget): void {
  const { hub } = target;
  server.post('/api/v1/mqtt/devices/:client/messages::cancel', {
    config: {
      role: 'operator',
      errorCodes: ['not_found', 'limit_reached', 'precondition_failed', 'storage', 'not_ready'],
    },
    schema: {
      operationId: 'cancelMqttDeviceMessages',
      summary: "Drop a session's messages and keep its subscriptions, first disconnecting its client.",
      tags: ['mqtt'],
      params: clientParams,
      querystring: confirmedQuery('waiting messages'),
      response: { 200: resultSchema, ...errorResponses },
    },
    handler: async ({ principal, params: { client: clientId }, query }) => {
      const mqtt = requireMqttAdmin(target, principal, 'alter-configs');
      await requireConfirmed(query, () => countWaiting(mqtt, clientId));
      const result = await mqtt.devices.cancel(clientId).catch((error: unknown) => {
        throw new AdminError('storage', `the session of ${clientId} cannot be read`, { cause: error });
      });
      if (result.refused === 'no-session') throw sessionNotFoundError(clientId);
      if (result.refused === 'unavailable' && result.isAtLimit)
        throw new AdminError('limit_reached', `nothing was cancelled: ${result.message}`, {
          hint: 'remove some with polylog retained clear, or delete the session to drop its whole queue',
        });
      if (result.refused === 'unavailable')
        throw new AdminError('not_ready', `the messages may still be queued: ${result.message}`);
      const { cancelled, alreadySent, retained } = result;
      const device = await mqtt.devices.read(clientId).catch(() => undefined);
      const filters = [
        ...(device?.subscriptions.map(({ filter }) => filter) ?? []),
        // An added device's commands also wait while it is not subscribed.
        ...(hub.users.devices.added.has(clientId)
          ? deviceTopicsOf(hub.settings).filters('commands', clientId)
          : []),
      ];
      const delayed = await findPending(target, { principal, filters });
      return { clientId, cancelled, alreadySent, retained, delayed };
    },
  });
}
