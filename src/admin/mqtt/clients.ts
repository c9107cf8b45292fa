// Routes that list, describe and disconnect MQTT clients.
import * as z from 'zod';
import type { ClientView } from '../../../protocols/port/index.ts';
import { AdminError } from '../http/errors.ts';
import type { HttpServer } from '../http/http-server.ts';
import { nameQuery, pageQuery, pageSchema, sortQuery } from '../http/paging.ts';
import { count, errorResponses, milliseconds, queueFields } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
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
    nodeId: z.int().optional().meta({ description: 'In a cluster, the node with the connection.' }),
    listener: z.string(),
    remoteAddress: z.string(),
    protocolVersion: z.enum(['3.1', '3.1.1', '5']),
    connectedAtMs: milliseconds,
    keepaliveSeconds: count.meta({ description: '0 if keep alive is disabled.' }),
    cleanStart: z.boolean(),
    expirySeconds: count.nullable().meta({ description: 'Session expiry interval; null if unlimited.' }),
    subscriptions: count,
    inflight: count.meta({ description: 'Unacknowledged outgoing QoS 1 and 2 messages.' }),
    partitionsBehind: count.meta({
      description: 'Partitions in which the client is catching up.',
    }),
    pendingBytes: count.meta({ description: 'Bytes waiting to be written to the socket.' }),
    backlog: count.meta({
      description: 'Offsets left to read, including records that match no subscription.',
    }),
    ...queueFields,
    dropped: count.meta({ description: 'Messages that the hub dropped or skipped for this connection.' }),
  })
  .meta({ id: 'MqttClientSummary', description: 'A connected MQTT client.' });

const clientPage = pageSchema(itemSchema, 'MqttClientPage', 'A page of clients, sorted by client ID.');

const clientSchema = z
  .strictObject({ ...itemSchema.shape, filters: z.array(subscriptionSchema) })
  .meta({ id: 'MqttClient', description: 'An MQTT client with its subscriptions.' });

export type ClientItem = z.output<typeof itemSchema>;
export type ClientDetail = z.output<typeof clientSchema>;

export function mqttClientRoutes(server: HttpServer, target: AdminTarget): void {
  server.get('/api/v1/mqtt/clients', {
    config: { role: 'viewer', errorCodes: ['not_found'] },
    schema: {
      operationId: 'listMqttClients',
      summary: 'List connected MQTT clients.',
      tags: ['mqtt'],
      querystring: pageQuery.extend({ sort: sortQuery('backlog', 'dropped') }),
      response: { 200: clientPage, ...errorResponses },
    },
    handler: (request) => {
      const { clients } = requireMqttAdmin(target, request.principal, 'describe');
      const { sort = 'name' } = request.query;
      const pageByName = pageOfViews(clients, request.query, toClientItem);
      if (sort === 'name') return pageByName;
      const query = nameQuery(request.query);
      const rankedItems = [
        ...clients.top(sort, query).map(toClientItem),
        ...pageByName.items.filter((item) => item[sort] === 0),
      ];
      return { items: rankedItems.slice(0, query.limit), next: null };
    },
  });

  server.get('/api/v1/mqtt/clients/:client', {
    config: { role: 'viewer', errorCodes: ['not_found', 'not_ready'] },
    schema: {
      operationId: 'getMqttClient',
      summary: 'Get a connected client and its subscriptions.',
      tags: ['mqtt'],
      params: clientParams,
      response: { 200: clientSchema, ...errorResponses },
    },
    handler: (request) => {
      const { clients } = requireMqttAdmin(target, request.principal, 'describe');
      const { client: clientId } = request.params;
      const view = clients.get(clientId);
      if (view === undefined) throw notConnectedError(clientId);
      return {
        ...toClientItem(view),
        filters: clients.subscriptions(clientId).map(subscriptionItem),
      };
    },
  });

  server.delete('/api/v1/mqtt/clients/:client', {
    config: { role: 'operator', errorCodes: ['not_found', 'not_ready'] },
    schema: {
      operationId: 'disconnectMqttClient',
      summary: 'Disconnect a client with reason code 0x98. A persistent session is kept.',
      tags: ['mqtt'],
      params: clientParams,
      response: { 204: z.null().meta({ description: 'The client was disconnected.' }), ...errorResponses },
    },
    handler: async (request, reply) => {
      const { clients } = requireMqttAdmin(target, request.principal, 'alter-configs');
      const { client: clientId } = request.params;
      if (!(await clients.disconnect(clientId))) throw notConnectedError(clientId);
      reply.code(204);
      return null;
    },
  });
}

function notConnectedError(clientId: string): AdminError {
  return new AdminError('not_found', `client "${clientId}" is not connected`, { field: 'client' });
}

function toClientItem(view: ClientView): ClientItem {
  const { clientId, listener, remoteAddress, protocolVersion, connectedAtMs, keepaliveSeconds } = view;
  const { cleanStart, expirySeconds, subscriptions, inflight, partitionsBehind, pendingBytes } = view;
  return {
    clientId,
    nodeId: view.nodeId,
    listener,
    remoteAddress,
    protocolVersion: protocolVersion as '3.1' | '3.1.1' | '5',
    connectedAtMs,
    keepaliveSeconds,
    cleanStart,
    expirySeconds: finiteOrNull(expirySeconds),
    subscriptions,
    inflight,
    partitionsBehind,
    pendingBytes,
    backlog: view.backlog,
    dropped: view.dropped,
    queued: view.queued,
    queuedIsEstimate: view.queuedIsEstimate,
  };
}
