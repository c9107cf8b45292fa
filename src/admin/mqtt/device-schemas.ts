// The response schemas of the device routes.
import * as z from 'zod';
import { unavailableNodesSchema } from '../http/nodes.ts';
import { count, milliseconds, queueFields } from '../http/schemas.ts';

function orNull<Schema extends z.ZodType>(schema: Schema, description?: string) {
  return schema.nullable().meta(description === undefined ? {} : { description });
}

export const WARNINGS = ['flapping', 'duplicate-id', 'refused', 'denied', 'silent'] as const;

const originFields = {
  user: orNull(z.string(), 'Null for an anonymous client.'),
  address: orNull(z.string()),
  listener: orNull(z.string()),
  protocol: orNull(z.string(), 'The MQTT version: 3.1, 3.1.1 or 5.'),
  nodeId: orNull(z.int(), 'In a cluster, the node with the connection.'),
};

const connectionFields = {
  ...originFields,
  connectedAtMs: orNull(milliseconds),
  disconnectedAtMs: orNull(milliseconds),
  disconnectReason: orNull(
    z.string(),
    'client-disconnect, connection-lost, keep-alive-timeout, taken-over, administrator, not-authorized, protocol-error, limit-exceeded, hub-error, hub-shutdown, hub-restarted, node-lost or unknown. Null while connected.',
  ),
  disconnectDetail: orNull(z.string(), 'The error message, if there was one.'),
};

const itemSchema = z
  .strictObject({
    clientId: z.string(),
    connected: z.boolean(),
    persistent: z.boolean().meta({ description: 'Whether the device has a persistent session.' }),
    addedAtMs: milliseconds
      .optional()
      .meta({ description: 'When the device was added. Absent for other clients.' }),
    removedAtMs: milliseconds
      .optional()
      .meta({ description: 'When the device was removed. Absent unless its name is blocked.' }),
    customer: z.string().optional().meta({ description: 'Absent unless the device is assigned to one.' }),
    neverConnected: z
      .boolean()
      .optional()
      .meta({ description: 'Whether an added device has yet to connect. Absent for other clients.' }),
    ...connectionFields,
    lastSeenMs: orNull(milliseconds, 'When the device last sent a packet.'),
    lastMessageMs: orNull(
      milliseconds,
      'When the device last published, to the second. Null if it has not, or a crash has lost the time. Absent until `polylog cluster upgrade`.',
    ).optional(),
    recentMessages: count.optional().meta({ description: 'Its publishes in about the last minute.' }),
    silentSinceMs: milliseconds.optional().meta({
      description:
        'With the warning `silent`: the time of the last reading or, without one, the start of the count.',
    }),
    ...queueFields,
    reconnects: count.meta({ description: 'In the last 50 to 60 minutes.' }),
    lastRefusal: orNull(
      z.strictObject({
        atMs: milliseconds,
        reason: z.string(),
        otherUser: z.boolean().optional().meta({
          description: "The login was not the device's own, so this is not why the device is offline.",
        }),
      }),
      "The last refused CONNECT. The device's own takes precedence over another user's.",
    ),
    warnings: z.array(z.enum(WARNINGS)).meta({
      description:
        '`flapping`: 3 connections were lost in 5 minutes. `duplicate-id`: 2 were taken over in 5 minutes. `refused`: it is offline, and its last CONNECT was refused. `denied`: in the last hour it made a request that the access rules still deny. `silent`: it has had no reading within its limit of `mqtt.silent_after`.',
    }),
    counters: z
      .strictObject({ connects: count, refusals: count, published: count, delivered: count, dropped: count })
      .meta({
        description:
          'Since the device entered the history. A crash of its node resets `published` and `delivered`.',
      }),
  })
  .meta({ id: 'MqttDeviceSummary', description: 'A device with its current or last connection.' });

export const devicePageSchema = z
  .strictObject({
    items: z.array(itemSchema),
    next: z.string().nullable().meta({ description: 'Cursor of the next page; null on the last one.' }),
    unavailableNodes: unavailableNodesSchema,
    totals: z
      .strictObject({
        connected: count,
        offline: count,
        'never-connected': count.optional(),
        flapping: count,
        'duplicate-id': count,
        refused: count,
        denied: count,
        silent: count.optional().meta({ description: 'Absent without `mqtt.silent_after`.' }),
      })
      .meta({ description: 'All devices by state and warning, whatever the filters.' }),
    transient: count.meta({
      description:
        'Clients that were not added and have no session: departed ones that never published and, where devices are added, WebSocket clients. Not in `totals`.',
    }),
    partial: z.boolean().meta({
      description:
        'With `sort=queued`: not every offline session was examined. Repeat the request to continue.',
    }),
  })
  .meta({ id: 'MqttDevicePage', description: 'A page of devices.' });

const filters = z.array(z.string());

const denialSchema = z.strictObject({
  user: z.string(),
  operation: z
    .string()
    .meta({ description: '`write` for a publish or will, `read` for a subscription, or `create`.' }),
  kind: z.string().meta({ description: 'The kind of resource, as in an access rule.' }),
  name: z.string(),
  count,
  atMs: milliseconds,
  reason: orNull(z.string(), 'Names the missing or denying rule. Null if the rules now allow the request.'),
});

export const deviceSchema = z
  .strictObject({
    ...itemSchema.shape,
    countedSinceMs: orNull(milliseconds, 'The start of `counters.published` and `counters.delivered`.'),
    topics: z
      .strictObject({ readings: filters, status: filters, commands: filters })
      .optional()
      .meta({ description: 'The topic filters of an added device. `commands` includes the broadcasts.' }),
    keepaliveSeconds: orNull(count, 'Null while offline.'),
    expiresAtMs: orNull(milliseconds, 'When the offline session expires.'),
    inflight: count.meta({ description: 'Unacknowledged outgoing QoS 1 and 2 messages.' }),
    subscriptions: z.array(
      z.strictObject({
        filter: z.string(),
        qos: count,
        prepared: z.boolean().optional().meta({
          description: 'The hub has made it, so that commands wait. The device has not subscribed to it.',
        }),
      }),
    ),
    will: orNull(
      z.strictObject({
        topic: z.string(),
        qos: count,
        retain: z.boolean(),
        delaySeconds: count,
        bytes: count,
      }),
      'The will that has yet to be published.',
    ),
    connections: z.array(z.strictObject(connectionFields)).meta({ description: 'The last 5, newest first.' }),
    refusals: z
      .array(z.strictObject({ ...originFields, atMs: milliseconds, reason: z.string() }))
      .meta({ description: 'The last 3 refused CONNECTs, newest first.' }),
    denials: z
      .array(denialSchema)
      .meta({ description: 'Recent requests that access rules denied, newest first.' }),
  })
  .meta({ id: 'MqttDevice', description: 'A device with its subscriptions and history.' });

export type DenialItem = z.output<typeof denialSchema>;
export type DeviceItem = z.output<typeof itemSchema>;
export type DeviceList = z.output<typeof devicePageSchema>;
export type DeviceDetail = z.output<typeof deviceSchema>;
export type DeviceConnection = DeviceDetail['connections'][number];
