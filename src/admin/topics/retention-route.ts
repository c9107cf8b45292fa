// The route that counts the records which other retention limits would delete.

import * as z from 'zod';
import { lagFrom } from '../../../protocols/records/lag.ts';
import { mapConcurrently } from '../../../storage/base/concurrently.ts';
import { upperBound } from '../bounds.ts';
import { requireAccess } from '../http/access.ts';
import { AdminError } from '../http/errors.ts';
import type { HttpServer } from '../http/http-server.ts';
import { booleanQuery, count, errorResponses, integerQuery, topicParam } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import { requireCurrentTopic } from './errors.ts';
import { collectLeaderReports } from './leader-reports.ts';
import { mayOvercount, recordsBoundSchema } from './record-counts.ts';

const LOOKUP_CONCURRENCY = 32;

const previewSchema = z
  .strictObject({
    records: count.meta({ description: 'The readable offsets of the topic.' }),
    excessRecords: count.meta({
      description: 'Those that the next check would delete, which are in segments wholly beyond a limit.',
    }),
    recordsBound: recordsBoundSchema,
  })
  .meta({
    id: 'RetentionPreview',
    description: 'The effect of retention limits on the stored records.',
    examples: [{ records: 950, excessRecords: 700, recordsBound: 'exact' }],
  });
export type RetentionPreview = z.output<typeof previewSchema>;

export function retentionPreviewRoute(server: HttpServer, { hub }: AdminTarget): void {
  server.get('/api/v1/topics/:topic/retention-preview', {
    config: { role: 'viewer', errorCodes: ['not_found', 'storage', 'not_ready'] },
    schema: {
      operationId: 'previewRetention',
      summary: 'Count the records that these retention limits would delete.',
      tags: ['topics'],
      params: z.strictObject({ topic: topicParam }),
      querystring: z.strictObject({
        ms: integerQuery(0, Number.MAX_SAFE_INTEGER, 'As `retention.ms`. Default: no limit.'),
        bytes: integerQuery(0, Number.MAX_SAFE_INTEGER, 'As `retention.bytes`. Default: no limit.'),
        sparesBacklogs: booleanQuery(
          'With true, `ms` spares the backlogs of bridges and sinks, as the built-in retention does.',
        ),
      }),
      response: { 200: previewSchema, ...errorResponses },
    },
    handler: async ({ params, query: { ms, bytes, sparesBacklogs = false }, principal }) => {
      requireAccess(hub.access, principal, 'describe', 'topic', params.topic);
      const topic = await requireCurrentTopic(hub, params.topic);
      const { partitions } = topic;
      const limits = {
        sparesBacklogs,
        ...(ms !== undefined && { retentionMs: ms }),
        ...(bytes !== undefined && { retentionBytes: bytes }),
      };
      const totals = { records: 0, excessRecords: 0 };
      await mapConcurrently(partitions, LOOKUP_CONCURRENCY, async (partition) => {
        const start = await partition.previewStart(limits).catch((cause: unknown) => {
          const message = `partition ${partition.partition} of ${partition.topic} cannot be read`;
          throw new AdminError('storage', message, { cause });
        });
        totals.records += lagFrom(partition, 0);
        totals.excessRecords += lagFrom(partition, 0, Math.min(start, partition.highWatermark));
      });
      const isEstimate = await mayOvercount(hub, partitions, await collectLeaderReports(hub, [topic]));
      return { ...totals, recordsBound: upperBound(totals.records, isEstimate) };
    },
  });
}
