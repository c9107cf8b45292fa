// The routes that list and reset the bridges to other MQTT brokers, and dismiss their losses.

import * as z from 'zod';
import type { BridgeView, MqttBridgeAdmin } from '../../../protocols/port/index.ts';
import { countLost } from '../../../protocols/records/losses.ts';
import { cursorResetBody, cursorResetResult, resetCursors, selectTopics } from '../groups/cursor-reset.ts';
import { RESET_BODY_BYTES_MAX } from '../groups/reset-target.ts';
import { requireAccess } from '../http/access.ts';
import { confirmedQuery, requireConfirmed } from '../http/confirmed.ts';
import { AdminError } from '../http/errors.ts';
import type { HttpServer } from '../http/http-server.ts';
import { pageQuery, pageSchema, paginate } from '../http/paging.ts';
import { count, errorResponses, optionalQueueFields } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import { describeLosses } from './bridge-losses.ts';

const bridgeParams = z.strictObject({ bridge: z.string().max(64) });

const messageProblem = z.strictObject({
  direction: z.enum(['in', 'out']),
  topic: z.string(),
  reason: z.string(),
  atMs: count,
});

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
    dropped: count.meta({
      description:
        'Messages that were refused, had looped, matched no filter, were not queued or were deleted by retention.',
    }),
    notes: z
      .array(z.string())
      .optional()
      .meta({ description: 'The problems and results in the following fields, as text.' }),
    ...optionalQueueFields,
    lastRefusal: messageProblem.optional().meta({ description: 'The last message that was skipped.' }),
    failures: count
      .optional()
      .meta({ description: 'Outbound attempts that were refused temporarily or not acknowledged.' }),
    retrying: messageProblem
      .optional()
      .meta({ description: 'The last failure, while messages are being resent one at a time.' }),
    held: messageProblem
      .extend({ count })
      .optional()
      .meta({ description: 'The held messages and the last refusal, while the remote broker accepts none.' }),
    takeovers: count
      .optional()
      .meta({ description: 'Connections that another client took over in the last ten minutes.' }),
    droppedOffline: count.optional().meta({ description: 'The dropped QoS 0 messages of outages.' }),
    undismissed: z.strictObject({ lost: count, hasUnknownLoss: z.boolean() }).optional().meta({
      description: 'Lost messages, which are stored and listed as a problem until they are dismissed.',
    }),
    throttledRate: count
      .optional()
      .meta({ description: 'Messages per second, while the remote broker keeps the rate below `rate_max`.' }),
    refusedFilters: z
      .array(z.strictObject({ filter: z.string(), reason: z.string() }))
      .optional()
      .meta({ description: 'Inbound filters that the remote broker refuses.' }),
    sessionsLost: count.optional().meta({ description: 'Connections at which the remote session was gone.' }),
    remoteSessionExpirySeconds: count
      .optional()
      .meta({ description: 'Set if the remote broker limits how long it keeps the session.' }),
    retainedCheck: z
      .strictObject({
        state: z.enum(['checking', 'complete', 'incomplete']),
        recovered: count.meta({
          description: 'Messages that the remote broker had dropped and the check fetched.',
        }),
        reason: z.string().optional(),
      })
      .optional()
      .meta({
        description:
          'Whether all inbound retained messages were copied. Absent if there were fewer than 100.',
      }),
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
export type BridgeItem = z.output<typeof bridgeSchema>;

const bridgePage = pageSchema(bridgeSchema, 'MqttBridgePage', 'A page of bridges, by name.');

const resetBody = cursorResetBody.meta({
  id: 'MqttBridgeReset',
  description: "A request to move a bridge's outbound cursors.",
  examples: [{ to: 'time:-1h', topics: ['plant'], dryRun: true }],
});

const resetSchema = cursorResetResult.meta({
  id: 'MqttBridgeResetResult',
  description: 'The cursors before and after the reset.',
  examples: [
    { name: 'cloud', dryRun: true, partitions: [{ topic: 'plant', partition: 0, before: 700, after: 650 }] },
  ],
});

const dismissalSchema = z.strictObject({ count }).meta({
  id: 'MqttBridgeDismissal',
  description: 'The number of lost messages that were dismissed.',
  examples: [{ count: 1920 }],
});

export type BridgeDismissal = z.output<typeof dismissalSchema>;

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
      const items = views.map((view) => {
        const { qosLimit: _, losses, ...fields } = view;
        const undismissed = losses && {
          lost: countLost(losses),
          hasUnknownLoss: (losses.unknown ?? losses.uncertain) !== undefined,
        };
        return {
          ...fields,
          undismissed,
          error: view.error ?? null,
          notes: [...notesOf(view)],
        };
      });
      return paginate(items, ({ name }) => name, request.query);
    },
  });

  server.post('/api/v1/mqtt/bridges/:bridge(^.+)::reset', {
    config: { role: 'operator', errorCodes: ['not_found', 'storage', 'not_ready'] },
    bodyLimit: RESET_BODY_BYTES_MAX,
    schema: {
      operationId: 'resetMqttBridge',
      summary:
        "Move a bridge's outbound cursors, to send messages again or to skip them. Out-of-range offsets are clamped.",
      tags: ['mqtt'],
      params: bridgeParams,
      body: resetBody,
      response: { 200: resetSchema, ...errorResponses },
    },
    handler: async ({ principal, params: { bridge: name }, body }) => {
      const bridges = target.messaging?.bridges;
      const subject = `bridge "${name}"`;
      const unavailable = (cause: Error): never => {
        throw new AdminError('not_ready', `${subject} cannot be reset: ${cause.message}`, {
          hint: 'retry',
          cause,
        });
      };
      const result = await resetCursors(target.hub, principal, body, {
        async read() {
          await requireBridge(bridges, name);
          return selectTopics(subject, await bridges!.positions(name).catch(unavailable), body.topics);
        },
        count: (spans) => bridges!.count(name, spans).catch(unavailable),
        write: (positions) => bridges!.reset(name, positions).catch(unavailable),
      });
      return { name, ...result };
    },
  });

  server.post('/api/v1/mqtt/bridges/:bridge(^.+)::dismiss', {
    config: { role: 'operator', errorCodes: ['not_found', 'precondition_failed', 'not_ready'] },
    schema: {
      operationId: 'dismissMqttBridgeLosses',
      summary: 'Stop listing the messages that a bridge has lost so far. Its backlog stays.',
      tags: ['mqtt'],
      params: bridgeParams,
      querystring: confirmedQuery('lost messages'),
      response: { 200: dismissalSchema, ...errorResponses },
    },
    handler: async ({ principal, params: { bridge: name }, query }) => {
      const { hub, messaging } = target;
      requireAccess(hub.access, principal, 'alter-configs', 'cluster', hub.cluster.clusterId);
      const view = await requireBridge(messaging?.bridges, name);
      await requireConfirmed(query, () => countLost(view.losses ?? {}));
      const losses = await messaging!.bridges.dismiss(name).catch((cause: Error) => {
        const message = `the losses of bridge "${name}" cannot be dismissed: ${cause.message}`;
        throw new AdminError('not_ready', message, { hint: 'retry', cause });
      });
      return { count: countLost(losses) };
    },
  });
}

/** @throws AdminError */
async function requireBridge(bridges: MqttBridgeAdmin | undefined, name: string): Promise<BridgeView> {
  const view = (await bridges?.list())?.find((each) => each.name === name);
  if (view !== undefined) return view;
  throw new AdminError('not_found', `bridge "${name}" is not configured`, { field: 'bridge' });
}

function* notesOf(view: BridgeView): Generator<string> {
  const { losses = {}, qosLimit } = view;
  const causes = [...(losses.space ? [`${losses.space} deleted for space`] : []), ...describeLosses(losses)];
  if (causes.length > 0) yield `Undismissed losses: ${causes.join('; ')}`;
  const { refusedFilters = [], retrying, throttledRate, lastRefusal, retainedCheck: check } = view;
  for (const { filter, reason } of refusedFilters) yield `Filter "${filter}" is refused: ${reason}`;
  if (view.held)
    yield `Held messages: ${view.held.count}. Sending "${view.held.topic}" failed: ${view.held.reason}`;
  if (view.takeovers)
    yield `Takeovers by a client with the same ID in the last ten minutes: ${view.takeovers}`;
  if (qosLimit !== undefined) yield `Limited to QoS ${qosLimit} by the remote broker`;
  if (retrying) yield `Resending singly after "${retrying.topic}" failed: ${retrying.reason}`;
  if (throttledRate !== undefined) yield `Throttled to ${throttledRate} messages per second`;
  if (lastRefusal)
    yield `Last skipped (${lastRefusal.direction}) "${lastRefusal.topic}": ${lastRefusal.reason}`;
  if (view.sessionsLost) yield `Remote sessions lost: ${view.sessionsLost}`;
  if (view.remoteSessionExpirySeconds !== undefined)
    yield `The remote session expires after ${view.remoteSessionExpirySeconds} s offline`;
  if (check?.state === 'checking') yield 'Checking retained messages';
  if (check?.state === 'complete') yield `Received all retained messages (${check.recovered} fetched again)`;
  if (check?.state === 'incomplete') yield `Retained messages may be missing: ${check.reason}`;
}
