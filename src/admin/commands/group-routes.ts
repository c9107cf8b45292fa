// The routes that count the recipients of a command before it is sent, and list the commands to groups.
import * as z from 'zod';
import { resourceOwner } from '../../../protocols/access/owners.ts';
import { deviceTopicsOf } from '../../../protocols/mapping/device-topics.ts';
import type { HttpServer } from '../http/http-server.ts';
import { refreshMetadata } from '../http/nodes.ts';
import type { RequestLimits } from '../http/request-limits.ts';
import { count, errorResponses, milliseconds } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import { requireMessaging } from '../mqtt/mqtt-admin.ts';
import { payloadPreviewSchema, previewOfValue } from '../mqtt/payload-preview.ts';
import { partitionsOf } from '../records/mqtt-topic.ts';
import { filtersOf, isGroup } from './addresses.ts';
import { CommandRequest } from './command-request.ts';
import { LogScanner, requireCurrent } from './log-scan.ts';
import { groupNames, mayFollow } from './recipients.ts';
import { scanNewest } from './scan-newest.ts';
import { newCommandSchema } from './schemas.ts';
import { RECEIPT_PROPERTY, readCommand } from './stored-command.ts';

const LISTED_MAX = 50;

const recipientsSchema = z.strictObject({ mqttTopic: z.string(), devices: count }).meta({
  id: 'CommandRecipients',
  description: 'The topic and the number of devices that a command would have.',
});

const itemSchema = z.strictObject({
  id: z.string(),
  to: z.string(),
  mqttTopic: z.string(),
  timestampMs: milliseconds,
  sender: z.string().nullable().meta({ description: 'The user who sent it over HTTP.' }),
  payload: payloadPreviewSchema,
});

const listSchema = z
  .strictObject({
    items: z.array(itemSchema),
    next: z.null(),
    partial: z.boolean().meta({ description: 'Whether a part of the log was not searched.' }),
  })
  .meta({ id: 'GroupCommands', description: `The last ${LISTED_MAX} commands, newest first.` });

export type Recipients = z.output<typeof recipientsSchema>;
export type GroupCommand = z.output<typeof itemSchema>;
export type GroupCommandList = z.output<typeof listSchema>;

export function groupCommandRoutes(server: HttpServer, target: AdminTarget, limits: RequestLimits): void {
  const { hub } = target;

  server.get('/api/v1/command-recipients', {
    config: { role: 'user', errorCodes: ['not_found', 'conflict', 'too_many_requests', 'not_ready'] },
    schema: {
      operationId: 'countCommandRecipients',
      summary: 'Count the devices that a command would be for, without sending it.',
      tags: ['mqtt'],
      querystring: newCommandSchema.pick({ to: true, subtopic: true }),
      response: { 200: recipientsSchema, ...errorResponses },
    },
    handler: ({ principal, query }) => {
      const work = new CommandRequest(target, limits, principal);
      return work.count(query).finally(() => work.release());
    },
  });

  server.get('/api/v1/group-commands', {
    config: { role: 'viewer', errorCodes: ['not_found', 'too_many_requests', 'not_ready'] },
    schema: {
      operationId: 'listGroupCommands',
      summary: 'List the last commands to all devices and to the groups that access rules name.',
      tags: ['mqtt'],
      querystring: z.strictObject({}),
      response: { 200: listSchema, ...errorResponses },
    },
    handler: async ({ principal }, reply) => {
      const { records } = requireMessaging(target);
      const scanner = new LogScanner(hub, resourceOwner(hub.access, principal));
      reply.raw.once('close', () => scanner.cancel());
      const items: GroupCommand[] = [];
      const keepNewest = () => items.sort((a, b) => b.timestampMs - a.timestampMs).splice(LISTED_MAX);
      const release = limits.commands.acquire(principal);
      try {
        await refreshMetadata(hub);
        const filters = groupNames(hub).flatMap((name) => filtersOf(hub, name));
        await requireCurrent(hub, partitionsOf(hub, filters));
        const isComplete = await scanNewest(hub, scanner, {
          filters,
          needle: Buffer.from(RECEIPT_PROPERTY),
          wanted: LISTED_MAX,
          visit(cursor, partition) {
            const command = readCommand(records, cursor, partition);
            const to = command && deviceTopicsOf(hub.settings).targetOf(command.mqttTopic);
            if (!command || !to || !isGroup(to) || !mayFollow(hub, principal, command)) return false;
            const { id, mqttTopic, timestampMs, sender = null } = command;
            if (!hub.access.allowsMqtt(principal, 'read', mqttTopic, command.topic)) return false;
            items.unshift({ id, to, mqttTopic, timestampMs, sender, payload: previewOfValue(cursor) });
            if (items.length > 2 * LISTED_MAX) keepNewest();
            return true;
          },
        });
        keepNewest();
        return { items, next: null, partial: !isComplete };
      } finally {
        release();
      }
    },
  });
}
