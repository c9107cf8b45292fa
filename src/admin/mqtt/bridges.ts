// The route that lists the bridges to other MQTT brokers.
import * as z from 'zod';
import { requireAccess } from '../http/access.ts';
import type { HttpServer } from '../http/http-server.ts';
import { pageQuery, pageSchema, paginate } from '../http/paging.ts';
import { count, errorResponses } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';

const bridgeSchema = z
  .strictObject({
    name: z.string(),
    url: z.string(),
    nodeId: z.int().optional().meta({ description: 'In a cluster, the node that runs the bridge.' }),
    state: z.enum(['connecting', 'connected', 'disconnected']),
    sinceMs: count.meta({ description: 'When the bridge entered this state.' }),
    error: z
      .string()
      .nullable()
      .meta({ description: 'Why the last connection or attempt ended; null while connected.' }),
    session: z.string().meta({ description: 'Client ID of the local session that holds the backlog.' }),
    lag: count.meta({
      description: 'Unacknowledged messages plus unread records in the partitions of the outbound filters.',
    }),
    sent: count,
    received: count,
    dropped: count.meta({ description: 'Messages that were refused, had looped or matched no filter.' }),
  })
  .meta({
    id: 'MqttBridge',
    description: 'A bridge to another broker. The counters start at 0 when the bridge starts.',
    examples: [
      {
        name: 'cloud',
        url: 'mqtts://broker.example:8883',
        state: 'connected',
        sinceMs: 1_790_000_000_000,
        error: null,
        session: '$bridge/cloud',
        lag: 0,
        sent: 5120,
        received: 12,
        dropped: 0,
      },
    ],
  });

const bridgePage = pageSchema(bridgeSchema, 'MqttBridgePage', 'A page of bridges, by name.');

export function mqttBridgeRoutes(server: HttpServer, target: AdminTarget): void {
  server.get('/api/v1/mqtt/bridges', {
    config: { role: 'viewer', errorCodes: [] },
    schema: {
      operationId: 'listMqttBridges',
      summary: 'List the bridges to other brokers, with their state and lag.',
      tags: ['mqtt'],
      querystring: pageQuery,
      response: { 200: bridgePage, ...errorResponses },
    },
    handler: async (request) => {
      const { hub, messaging } = target;
      requireAccess(hub.access, request.principal, 'describe', 'cluster', hub.cluster.clusterId);
      const views = (await messaging?.bridges.list()) ?? [];
      const items = views.map((view) => ({ ...view, error: view.error ?? null }));
      return paginate(items, ({ name }) => name, request.query);
    },
  });
}
