// Routes for work queues. They run on any node, which asks the queue's coordinator.

import * as z from 'zod';
import { ownerOf } from '../../../protocols/access/owners.ts';
import type { GivenUpQuery, QueueError, QueueSummary } from '../../../protocols/port/index.ts';
import { requireAccess } from '../http/access.ts';
import { confirmedQuery, requireConfirmed } from '../http/confirmed.ts';
import { AdminError, type ErrorCode } from '../http/errors.ts';
import type { HttpServer } from '../http/http-server.ts';
import { encodeCursor, invalidCursorError, nameQuery, pageQuery, paginate } from '../http/paging.ts';
import { errorResponses, integerQuery } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import {
  DISMISSAL_BYTES_MAX,
  deadLetterPage,
  dismissalSchema,
  dismissedSchema,
  givenUpPage,
  queuePage,
  queueSchema,
  redrivenSchema,
  redriveRequest,
  settingsSchema,
} from './schemas.ts';

const REDRIVE_COUNT_MAX = 1_000_000;
const params = z.strictObject({ queue: z.string().min(1) });
const tags = ['queues'];

const ERROR_CODES: Partial<Record<QueueError['error'], ErrorCode>> = {
  unavailable: 'not_ready',
  'unknown-queue': 'not_found',
  'not-empty': 'group_not_empty',
  limit: 'limit_reached',
  forbidden: 'forbidden',
};

/** @throws AdminError */
function unwrap<Reply extends object>(reply: Reply | QueueError): Reply {
  if ('error' in reply) throw new AdminError(ERROR_CODES[reply.error] ?? 'invalid_request', reply.message);
  return reply;
}

function withWarning<Summary extends QueueSummary>(summary: Summary): Summary & { warning: string | null } {
  const { name, filter } = summary;
  const warning =
    `The filter "#" selects all topics, because "${name}" in $queue/${name}/# is the name of the queue. ` +
    `For the topics ${name}/#, delete the queue and subscribe to $queue/${name}/${name}/#.`;
  return { ...summary, warning: filter === '#' ? warning : null };
}

/** @throws AdminError */
function parsePosition(text: string): GivenUpQuery['after'] {
  const match = /^(.+) (\d{1,9}) (\d{1,15})$/.exec(text);
  if (match === null) throw invalidCursorError();
  return { topicId: match[1]!, partition: Number(match[2]), offset: Number(match[3]) };
}

export function queueRoutes(server: HttpServer, { hub }: AdminTarget): void {
  const readSettings = async (queue: string) => ({
    settings: [...unwrap(await hub.queues.ask('settings', queue, {})).settings],
  });

  server.get('/api/v1/queues', {
    config: { role: 'viewer', errorCodes: ['not_ready'] },
    schema: {
      operationId: 'listQueues',
      summary: 'List work queues with their backlog and member counts.',
      tags,
      querystring: pageQuery,
      response: { 200: queuePage, ...errorResponses },
    },
    handler: async ({ principal, query }) => {
      const queues = unwrap(await hub.queues.list('hub'))
        .queues.filter(({ name }) => hub.access.allows(principal, 'describe', 'group', name))
        .sort((left, right) => (left.name < right.name ? -1 : 1));
      return paginate(queues.map(withWarning), ({ name }) => name, query);
    },
  });

  server.get('/api/v1/queues/:queue', {
    config: { role: 'viewer', errorCodes: ['not_found', 'not_ready'] },
    schema: {
      operationId: 'getQueue',
      summary: 'Get a queue with its members and partitions.',
      tags,
      params,
      response: { 200: queueSchema, ...errorResponses },
    },
    handler: async ({ principal, params: { queue } }) => {
      requireAccess(hub.access, principal, 'describe', 'group', queue);
      const {
        epoch: _epoch,
        members,
        partitions,
        failedRecords,
        ...summary
      } = unwrap(await hub.queues.ask('describe', queue, { failures: true }));
      return {
        ...withWarning(summary),
        members: members.map(({ memberId, protocol, clientId, host, inFlight }) => ({
          memberId,
          protocol,
          clientId,
          host: host.replace(/^\//, ''),
          inFlight,
        })),
        partitions: partitions
          .filter(({ topic }) => hub.access.allows(principal, 'describe', 'topic', topic))
          .map(({ topicId: _topicId, ...partition }) => partition),
        failedRecords: failedRecords?.filter(({ topic }) =>
          hub.access.allows(principal, 'describe', 'topic', topic),
        ),
      };
    },
  });

  server.delete('/api/v1/queues/:queue', {
    config: {
      role: 'operator',
      errorCodes: ['not_found', 'group_not_empty', 'precondition_failed', 'not_ready'],
    },
    schema: {
      operationId: 'deleteQueue',
      summary: 'Delete a queue without members, with its progress, filter and settings.',
      tags,
      params,
      querystring: confirmedQuery('unfinished records, given-up records and dead letters'),
      response: { 204: z.null().meta({ description: 'The queue was deleted.' }), ...errorResponses },
    },
    handler: async ({ principal, params: { queue }, query }, reply) => {
      requireAccess(hub.access, principal, 'delete', 'group', queue);
      await requireConfirmed(query, async () => {
        const { backlog, givenUp, deadLetters } = unwrap(await hub.queues.ask('describe', queue, {}));
        return backlog + givenUp + deadLetters;
      });
      unwrap(await hub.queues.ask('delete', queue, { keepsSettings: false }));
      reply.code(204);
      return null;
    },
  });

  server.get('/api/v1/queues/:queue/settings', {
    config: { role: 'viewer', errorCodes: ['not_ready'] },
    schema: {
      operationId: 'getQueueSettings',
      summary: 'Get the settings of a queue, which need not exist yet.',
      tags,
      params,
      response: { 200: settingsSchema, ...errorResponses },
    },
    handler: ({ principal, params: { queue } }) => {
      requireAccess(hub.access, principal, 'describe-configs', 'group', queue);
      return readSettings(queue);
    },
  });

  server.patch('/api/v1/queues/:queue/settings', {
    config: { role: 'operator', errorCodes: ['conflict', 'limit_reached', 'not_ready'] },
    schema: {
      operationId: 'alterQueueSettings',
      summary: 'Change the settings of a queue, which need not exist yet.',
      tags,
      params,
      body: z.strictObject({
        settings: z
          .record(z.string().max(256), z.string().max(1024).nullable())
          .meta({ description: 'Values by name. Null restores the default.' }),
      }),
      response: { 200: settingsSchema, ...errorResponses },
    },
    handler: async ({ principal, params: { queue }, body }) => {
      requireAccess(hub.access, principal, 'alter-configs', 'group', queue);
      const changes = Object.entries(body.settings).map(([name, value]) => ({ name, value }));
      const owner = ownerOf(hub.access, principal);
      unwrap(
        await hub.queues.ask('configure', queue, {
          changes,
          others: 'kept',
          validateOnly: false,
          owner,
          principal,
        }),
      );
      return readSettings(queue);
    },
  });

  server.get('/api/v1/queues/:queue/given-up', {
    config: { role: 'viewer', errorCodes: ['not_found', 'not_ready'] },
    schema: {
      operationId: 'listQueueGivenUp',
      summary: 'List the records that a queue gave up without a dead-letter topic.',
      tags,
      params,
      querystring: pageQuery.omit({ search: true }),
      response: { 200: givenUpPage, ...errorResponses },
    },
    handler: async ({ principal, params: { queue }, query }) => {
      requireAccess(hub.access, principal, 'describe', 'group', queue);
      const { limit, after } = nameQuery(query);
      const givenUp = { after: after === undefined ? undefined : parsePosition(after), countMax: limit + 1 };
      const { givenUpRecords = [] } = unwrap(await hub.queues.ask('describe', queue, { givenUp }));
      const last = givenUpRecords.length > limit ? givenUpRecords[limit - 1] : undefined;
      return {
        items: givenUpRecords
          .slice(0, limit)
          .filter(({ topic }) => hub.access.allows(principal, 'describe', 'topic', topic))
          .map(({ topicId: _topicId, ...record }) => record),
        next: last === undefined ? null : encodeCursor(`${last.topicId} ${last.partition} ${last.offset}`),
      };
    },
  });

  server.get('/api/v1/queues/:queue/dead-letters', {
    config: { role: 'viewer', errorCodes: ['not_found', 'not_ready'] },
    schema: {
      operationId: 'listQueueDeadLetters',
      summary: 'List the records whose dead letters were neither sent back nor dismissed.',
      tags,
      params,
      querystring: pageQuery.omit({ search: true }),
      response: { 200: deadLetterPage, ...errorResponses },
    },
    handler: async ({ principal, params: { queue }, query }) => {
      requireAccess(hub.access, principal, 'describe', 'group', queue);
      const { limit, after = '0 0' } = nameQuery(query);
      const [, partition, offset] = /^(\d{1,9}) (\d{1,15})$/.exec(after)?.map(Number) ?? [];
      if (partition === undefined || offset === undefined) throw invalidCursorError();
      const deadLetters = { from: { partition, offset }, countMax: limit };
      const page = unwrap(await hub.queues.ask('describe', queue, { deadLetters })).deadLetterPage;
      if (page === undefined)
        throw new AdminError(
          'not_ready',
          "the queue's coordinator runs an earlier release, which cannot list dead letters",
        );
      return {
        items: page.records
          .filter(({ topic }) => hub.access.allows(principal, 'describe', 'topic', topic))
          .map(({ state: _state, ...record }) => record),
        next: page.next && encodeCursor(`${page.next.partition} ${page.next.offset}`),
      };
    },
  });

  server.delete('/api/v1/queues/:queue/given-up', {
    config: { role: 'operator', errorCodes: ['conflict', 'not_found', 'not_ready'] },
    schema: {
      operationId: 'dismissQueueGivenUp',
      summary: 'Forget the records that a queue gave up or lost. They cannot be sent back afterwards.',
      tags,
      params,
      response: { 200: dismissedSchema, ...errorResponses },
    },
    handler: async ({ principal, params: { queue } }) => {
      requireAccess(hub.access, principal, 'delete', 'group', queue);
      return unwrap(await hub.queues.ask('dismiss', queue, {}));
    },
  });

  server.post('/api/v1/queues/:queue/given-up::dismiss', {
    config: { role: 'operator', errorCodes: ['conflict', 'not_found', 'not_ready'] },
    bodyLimit: DISMISSAL_BYTES_MAX,
    schema: {
      operationId: 'dismissQueueRecords',
      summary: 'Forget only the named given-up records, lost records and dead letters.',
      tags,
      params,
      body: dismissalSchema,
      response: { 200: dismissedSchema, ...errorResponses },
    },
    handler: async ({ principal, params: { queue }, body }) => {
      requireAccess(hub.access, principal, 'delete', 'group', queue);
      return unwrap(await hub.queues.ask('dismiss', queue, { only: body }));
    },
  });

  server.post('/api/v1/queues/:queue/given-up::redrive', {
    config: { role: 'operator', errorCodes: ['limit_reached', 'not_found', 'not_ready'] },
    bodyLimit: DISMISSAL_BYTES_MAX,
    schema: {
      operationId: 'redriveQueueRecords',
      summary: 'Make only the named given-up records and dead letters pending again.',
      tags,
      params,
      body: redriveRequest,
      response: { 200: redrivenSchema, ...errorResponses },
    },
    handler: async ({ principal, params: { queue }, body }) => {
      requireAccess(hub.access, principal, 'read', 'group', queue);
      return unwrap(await hub.queues.ask('redrive', queue, { countMax: REDRIVE_COUNT_MAX, only: body }));
    },
  });

  server.post('/api/v1/queues/:queue/dead-letters::redrive', {
    config: { role: 'operator', errorCodes: ['not_found', 'not_ready'] },
    schema: {
      operationId: 'redriveQueue',
      summary: 'Make given-up records and those of dead letters pending again, in this queue only.',
      tags,
      params,
      querystring: z.strictObject({
        limit: integerQuery(1, REDRIVE_COUNT_MAX, 'The most records to send back.').optional(),
      }),
      response: { 200: redrivenSchema, ...errorResponses },
    },
    handler: async ({ principal, params: { queue }, query }) => {
      requireAccess(hub.access, principal, 'read', 'group', queue);
      return unwrap(await hub.queues.ask('redrive', queue, { countMax: query.limit ?? REDRIVE_COUNT_MAX }));
    },
  });
}
