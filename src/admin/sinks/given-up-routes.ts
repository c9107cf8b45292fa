// Routes for the records that a sink gave up or dead-lettered.

import * as z from 'zod';
import type { Operation, Partition, Principal } from '../../../protocols/port/index.ts';
import { partitionKey } from '../groups/reset-target.ts';
import { requireAccess } from '../http/access.ts';
import { AdminError } from '../http/errors.ts';
import type { HttpServer } from '../http/http-server.ts';
import { encodeCursor, invalidCursorError, nameQuery, pageQuery, pageSchema } from '../http/paging.ts';
import { count, errorResponses, integerQuery } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import { DISMISSAL_BYTES_MAX, dismissal } from '../queues/schemas.ts';
import { selectPositions, sinkParams } from './routes.ts';

const REDRIVE_COUNT_MAX = 1_000_000;
const tags = ['sinks'];

const givenUpSchema = z
  .strictObject({
    topic: z.string(),
    partition: count,
    offset: count,
    reason: z.string().meta({ description: "The target's status, SQLSTATE or error code." }),
  })
  .meta({
    id: 'SinkGivenUpRecord',
    description: 'A record that a sink gave up or dead-lettered.',
  });

const givenUpPage = pageSchema(givenUpSchema, 'SinkGivenUpPage', 'A page of given-up records.');

const countSchema = z.strictObject({ count }).meta({
  id: 'SinkRecordCount',
  description: 'The number of records that were dismissed, or queued again.',
});

export type SinkGivenUp = z.output<typeof givenUpSchema>;
export type GivenUpCount = z.output<typeof countSchema>;

const dismissalSchema = z
  .strictObject({
    ...dismissal,
    deadLetters: count
      .default(0)
      .meta({ description: 'The number of dead letters. They stay in their topic.' }),
  })
  .meta({
    id: 'SinkDismissalRequest',
    description: 'The records that a sink is to forget.',
    examples: [{ records: [{ topic: 'plant', partition: 0, offset: 7 }] }],
  });

const redriveRequest = z.strictObject({ records: dismissal.records }).meta({
  id: 'SinkRedriveRequest',
  description: 'The records to send again.',
  examples: [{ records: [{ topic: 'plant', partition: 0, offset: 7 }] }],
});

const redriveSchema = z
  .strictObject({
    count: count.meta({ description: 'The named records that were queued again.' }),
    rejected: count.meta({ description: 'Those that the target has rejected again.' }),
    waiting: count.meta({
      description: 'Those that had not been tried after three seconds. They stay queued.',
    }),
  })
  .meta({ id: 'SinkRedrive', description: 'The outcome of sending records again.' });
export type SinkRedriven = z.output<typeof redriveSchema>;

type Position = Pick<Partition, 'topic' | 'partition'>;

const compare = (left: Position, right: Position): number =>
  left.topic === right.topic ? left.partition - right.partition : left.topic < right.topic ? -1 : 1;

/** @throws AdminError */
function parsePosition(text: string): Position & { readonly offset: number } {
  const match = /^(.+) (\d{1,9}) (\d{1,15})$/.exec(text);
  if (match === null) throw invalidCursorError();
  return { topic: match[1]!, partition: Number(match[2]), offset: Number(match[3]) };
}

/** @throws AdminError */
function requireDone<Result>(result: Result | string): Result {
  if (typeof result === 'string') throw new AdminError('not_ready', result, { hint: 'retry' });
  return result;
}

export function sinkGivenUpRoutes(server: HttpServer, target: AdminTarget): void {
  const { hub } = target;

  /** The sink's partitions that the caller may use, in order. */
  function partitionsOf(sink: string, principal: Principal, operation: Operation): Partition[] {
    requireAccess(hub.access, principal, 'describe', 'cluster', hub.cluster.clusterId);
    return selectPositions(target, sink, undefined)
      .map(({ partition }) => partition)
      .filter(({ topic }) => hub.access.allows(principal, operation, 'topic', topic))
      .sort(compare);
  }

  server.get('/api/v1/sinks/:sink/given-up', {
    config: { role: 'viewer', errorCodes: ['not_found', 'not_ready'] },
    schema: {
      operationId: 'listSinkGivenUp',
      summary: 'List the records that a sink gave up or dead-lettered.',
      tags,
      params: sinkParams,
      querystring: pageQuery.omit({ search: true }),
      response: { 200: givenUpPage, ...errorResponses },
    },
    handler: ({ principal, params: { sink }, query }) => {
      const { limit, after: text } = nameQuery(query);
      const after = text === undefined ? undefined : parsePosition(text);
      const items: SinkGivenUp[] = [];
      for (const log of partitionsOf(sink, principal, 'describe')) {
        const order = after === undefined ? 1 : compare(log, after);
        for (const record of order < 0 ? [] : target.sinks!.givenUp(sink, log)) {
          if (order === 0 && record.offset <= after!.offset) continue;
          const last = items[limit - 1];
          if (last !== undefined)
            return { items, next: encodeCursor(`${last.topic} ${last.partition} ${last.offset}`) };
          items.push({ topic: log.topic, partition: log.partition, ...record });
        }
      }
      return { items, next: null };
    },
  });

  server.delete('/api/v1/sinks/:sink/given-up', {
    config: { role: 'operator', errorCodes: ['not_found', 'not_ready'] },
    schema: {
      operationId: 'dismissSinkGivenUp',
      summary:
        'Forget the records that a sink gave up, lost or dead-lettered, in the topics that the caller may read.',
      tags,
      params: sinkParams,
      response: { 200: countSchema, ...errorResponses },
    },
    handler: async ({ principal, params: { sink } }) => {
      const partitions = partitionsOf(sink, principal, 'read');
      return { count: requireDone(await target.sinks!.dismiss(sink, partitions)) };
    },
  });

  server.post('/api/v1/sinks/:sink/given-up::dismiss', {
    config: { role: 'operator', errorCodes: ['not_found', 'not_ready'] },
    bodyLimit: DISMISSAL_BYTES_MAX,
    schema: {
      operationId: 'dismissSinkRecords',
      summary: "Forget only the named ones of a sink's undelivered records.",
      tags,
      params: sinkParams,
      body: dismissalSchema,
      response: { 200: countSchema, ...errorResponses },
    },
    handler: async ({ principal, params: { sink }, body }) => {
      const partitions = partitionsOf(sink, principal, 'read');
      for (const { topic } of body.records) requireAccess(hub.access, principal, 'read', 'topic', topic);
      return { count: requireDone(await target.sinks!.dismiss(sink, partitions, body)) };
    },
  });

  server.post('/api/v1/sinks/:sink/given-up::redrive', {
    config: { role: 'operator', errorCodes: ['not_found', 'not_ready'] },
    bodyLimit: DISMISSAL_BYTES_MAX,
    schema: {
      operationId: 'redriveSinkRecords',
      summary: 'Send only the named given-up or dead-lettered records again, and report the outcome.',
      tags,
      params: sinkParams,
      body: redriveRequest,
      response: { 200: redriveSchema, ...errorResponses },
    },
    handler: async ({ principal, params: { sink }, body }) => {
      const logs = new Map(partitionsOf(sink, principal, 'read').map((log) => [partitionKey(log), log]));
      const records = body.records.flatMap((record) => {
        requireAccess(hub.access, principal, 'read', 'topic', record.topic);
        const partition = logs.get(partitionKey(record));
        return partition === undefined ? [] : { partition, offset: record.offset };
      });
      return requireDone(await target.sinks!.redriveRecords(sink, records));
    },
  });

  server.post('/api/v1/sinks/:sink(^.+)::redrive', {
    config: { role: 'operator', errorCodes: ['not_found', 'not_ready'] },
    schema: {
      operationId: 'redriveSink',
      summary:
        'Send the records that a sink gave up or dead-lettered again, in the topics that the caller may read.',
      tags,
      params: sinkParams,
      querystring: z.strictObject({
        limit: integerQuery(1, REDRIVE_COUNT_MAX, 'The most records to send again.').optional(),
      }),
      response: { 200: countSchema, ...errorResponses },
    },
    handler: async ({ principal, params: { sink }, query }) => {
      const partitions = partitionsOf(sink, principal, 'read');
      return {
        count: requireDone(await target.sinks!.redrive(sink, partitions, query.limit ?? REDRIVE_COUNT_MAX)),
      };
    },
  });
}
