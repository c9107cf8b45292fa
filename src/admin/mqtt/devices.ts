// Routes that list and describe MQTT devices.
import * as z from 'zod';
import { allowsFeature } from '../../../protocols/cluster/feature-level.ts';
import { deviceTopicsOf } from '../../../protocols/mapping/device-topics.ts';
import type {
  Denial,
  DeviceConnection,
  DeviceDetail,
  DeviceOrigin,
  DeviceView,
  MessagingDirectory,
} from '../../../protocols/port/index.ts';
import { AdminError } from '../http/errors.ts';
import type { HttpServer } from '../http/http-server.ts';
import { nameQuery, nextCursor, pageQuery, sortQuery } from '../http/paging.ts';
import { requireFeature } from '../http/require-feature.ts';
import { errorResponses } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import { deniedInCluster, isCurrentDenial, maySeeDenial } from '../security/denials.ts';
import { type DeviceItem, devicePageSchema, deviceSchema, WARNINGS } from './device-schemas.ts';
import { clientParams, requireMqttAdmin } from './mqtt-admin.ts';

const DENIALS_MAX = 20;

const listQuery = pageQuery.extend({
  search: pageQuery.shape.search.meta({
    description: 'Case-insensitive substring of the client ID, the user, the address or the customer.',
  }),
  user: z.string().max(1024).optional().meta({ description: 'The exact user name.' }),
  address: z.string().max(256).optional().meta({ description: 'The start of the address.' }),
  state: z
    .enum(['connected', 'offline', 'never-connected', 'transient', 'warning', ...WARNINGS])
    .optional()
    .meta({
      description:
        '`warning` selects the devices with any warning. Transient clients are listed only with `transient` or a search.',
    }),
  sort: sortQuery('queued', 'reconnects', 'dropped', 'last-message', 'messages').meta({
    description:
      'Default: name. Other orders return a single page, highest first. `last-message` starts with the oldest, and `messages` counts about the last minute.',
  }),
});

export function mqttDeviceRoutes(server: HttpServer, target: AdminTarget): void {
  server.get('/api/v1/mqtt/devices', {
    config: { role: 'viewer', errorCodes: ['not_found', 'conflict'] },
    schema: {
      operationId: 'listMqttDevices',
      summary:
        'List added devices, connected clients, offline sessions and recently seen or refused client IDs.',
      tags: ['mqtt'],
      querystring: listQuery,
      response: { 200: devicePageSchema, ...errorResponses },
    },
    // In a cluster, the handler runs on every node with this query. The denials are collected once, beforehand.
    preHandler: async ({ query }) => void Object.assign(query, { denied: await deniedInCluster(target.hub) }),
    handler: async ({ principal, query }) => {
      const { devices } = requireMqttAdmin(target, principal, 'describe');
      const { user, address, state, sort = 'name' } = query;
      if (sort === 'last-message' || sort === 'messages')
        requireFeature(target.hub, 'device-activity', `the order ${sort}`);
      const denied = new Set((query as { denied?: string[] }).denied);
      const webSocketListeners = new Set(
        target.listeners().flatMap(({ name, protocol }) => (protocol === 'mqtt-ws' ? name : [])),
      );
      const page = await devices.list({
        ...nameQuery(query),
        user,
        address,
        state,
        sort,
        denied,
        webSocketListeners,
      });
      const { silent, ...totals } = page.totals;
      return {
        items: page.items.map((view) => toDeviceItem(view, target)),
        next: nextCursor({ names: page.items.map(({ clientId }) => clientId), hasMore: page.hasMore }),
        totals: { ...totals, ...(target.hub.settings.silenceLimits && { silent }) },
        transient: page.transient,
        partial: page.isPartial,
      };
    },
  });

  server.get('/api/v1/mqtt/devices/:client', {
    config: { role: 'viewer', errorCodes: ['not_found', 'storage', 'not_ready'] },
    schema: {
      operationId: 'getMqttDevice',
      summary: 'Get a device with its subscriptions, will, and last connections and refusals.',
      tags: ['mqtt'],
      params: clientParams,
      response: { 200: deviceSchema, ...errorResponses },
    },
    handler: async ({ principal, params: { client: clientId } }) => {
      const mqtt = requireMqttAdmin(target, principal, 'describe');
      const [device, denials] = await Promise.all([
        readDevice(mqtt, clientId),
        mqtt.devices.denials(clientId),
      ]);
      if (device === undefined)
        throw new AdminError('not_found', `device "${clientId}" has no session and was not seen recently`, {
          field: 'client',
        });
      const isDenied = denials.some((denial) => isCurrentDenial(target.hub, denial));
      const topics = deviceTopicsOf(target.hub.settings);
      return {
        ...toDeviceItem(isDenied ? { ...device, warnings: [...device.warnings, 'denied'] } : device, target),
        countedSinceMs: device.countedSinceMs ?? null,
        ...(device.addedAtMs !== undefined && {
          topics: {
            readings: topics.filters('readings', clientId),
            status: topics.filters('status', clientId),
            commands: topics.commandFilters(clientId),
          },
        }),
        keepaliveSeconds: device.keepaliveSeconds ?? null,
        expiresAtMs: device.expiresAtMs ?? null,
        inflight: device.inflight,
        subscriptions: device.subscriptions.map(({ filter, qos, isPrepared }) => ({
          filter,
          qos,
          ...(isPrepared && { prepared: true }),
        })),
        will: device.will ?? null,
        connections: device.connections.map(toConnectionItem),
        refusals: device.refusals.map((refusal) => ({
          ...toOriginItem(refusal),
          atMs: refusal.atMs,
          reason: refusal.reason,
        })),
        denials: newestOfEach(denials)
          .filter((denial) => maySeeDenial(target.hub, principal, denial))
          .slice(0, DENIALS_MAX)
          .map(({ user, operation, kind, name, count, atMs, reason = null }) => ({
            user,
            operation,
            kind,
            name,
            count,
            atMs,
            reason,
          })),
      };
    },
  });
}

/** @throws AdminError not_ready while the device has no coordinator, otherwise storage */
export function readDevice(
  { devices }: MessagingDirectory,
  clientId: string,
): Promise<DeviceDetail | undefined> {
  return devices.read(clientId).catch((cause: Error & { readonly code?: string }) => {
    throw cause.code === 'closed'
      ? new AdminError('not_ready', 'no node coordinates this device now', { hint: 'retry', cause })
      : new AdminError('storage', `the session of ${clientId} cannot be read`, { cause });
  });
}

/** The messages that wait in a session, on any node. Throws like {@link readDevice}. */
export async function countWaiting(mqtt: MessagingDirectory, clientId: string): Promise<number> {
  // The session of a bridge is no device.
  return ((await readDevice(mqtt, clientId)) ?? (await mqtt.sessions.read(clientId)))?.queued ?? 0;
}

/** Newest first. Several nodes can have a denial, for example that of the connection and one that has loaded it. */
function newestOfEach(denials: readonly Denial[]): Denial[] {
  const alike = Map.groupBy(
    denials.toSorted((a, b) => b.atMs - a.atMs),
    ({ user, operation, kind, name }) => JSON.stringify([user, operation, kind, name]),
  );
  return [...alike.values()].map((each) => ({
    ...each[0]!,
    count: Math.max(...each.map(({ count }) => count)),
  }));
}

function toOriginItem({ user, address, listener, protocol, nodeId }: DeviceOrigin) {
  return {
    user: user ?? null,
    address: address ?? null,
    listener: listener ?? null,
    protocol: protocol ?? null,
    nodeId: nodeId ?? null,
  };
}

function toConnectionItem(connection: DeviceConnection) {
  return {
    ...toOriginItem(connection),
    connectedAtMs: connection.connectedAtMs ?? null,
    disconnectedAtMs: connection.disconnectedAtMs ?? null,
    disconnectReason: connection.disconnectReason ?? null,
    disconnectDetail: connection.disconnectDetail ?? null,
  };
}

function toDeviceItem(view: DeviceView, { hub }: AdminTarget): DeviceItem {
  const { clientId, connected, persistent, queued, queuedIsEstimate, reconnects, counters, lastRefusal } =
    view;
  const hasActivity = allowsFeature(hub.cluster, 'device-activity');
  const customer = hub.users.deviceLogins?.customers.of(clientId);
  return {
    clientId,
    connected,
    persistent,
    ...(view.addedAtMs !== undefined && { addedAtMs: view.addedAtMs, neverConnected: view.neverConnected }),
    ...(view.removedAtMs !== undefined && { removedAtMs: view.removedAtMs }),
    ...(customer !== undefined && { customer }),
    ...toConnectionItem(view),
    lastSeenMs: view.lastSeenMs ?? null,
    ...(hasActivity && { lastMessageMs: view.lastMessageMs ?? null, recentMessages: view.recentMessages }),
    ...(view.silentSinceMs !== undefined && { silentSinceMs: view.silentSinceMs }),
    queued,
    queuedIsEstimate,
    reconnects,
    lastRefusal:
      lastRefusal === undefined
        ? null
        : {
            atMs: lastRefusal.atMs,
            reason: lastRefusal.reason,
            ...(hasActivity && lastRefusal.isOtherUser && { otherUser: true }),
          },
    warnings: [...view.warnings],
    counters,
  };
}
