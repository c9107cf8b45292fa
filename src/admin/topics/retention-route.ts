// The route that counts the records which other retention limits would delete.

import * as z from 'zod';
import type { Partition } from '../../../protocols/port/index.ts';
import { lagFrom } from '../../../protocols/records/lag.ts';
import { mapConcurrently } from '../../../storage/base/concurrently.ts';
import { excessSegmentCount } from '../../../storage/index.ts';
import { requireAccess } from '../http/access.ts';
import { AdminError } from '../http/errors.ts';
import type { HttpServer } from '../http/http-server.ts';
import { count, errorResponses, integerQuery, topicParam } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import { requireCurrentTopic } from './errors.ts';

const LOOKUP_CONCURRENCY = 32;

const previewSchema = z
  .strictObject({
    records: count.meta({ description: 'The readable offsets of the topic.' }),
    excessRecords: count.meta({
      description: 'Those beyond a limit. A record is deleted once its whole segment is beyond it.',
    }),
  })
  .meta({
    id: 'RetentionPreview',
    description: 'The effect of retention limits on the stored records.',
    examples: [{ records: 950, excessRecords: 700 }],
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
      }),
      response: { 200: previewSchema, ...errorResponses },
    },
    handler: async ({ params, query: { ms, bytes }, principal }) => {
      requireAccess(hub.access, principal, 'describe', 'topic', params.topic);
      const { partitions } = await requireCurrentTopic(hub, params.topic);
      const totals = { records: 0, excessRecords: 0 };
      await mapConcurrently(partitions, LOOKUP_CONCURRENCY, async (partition) => {
        const starts = await Promise.all([
          ms === undefined ? 0 : startByTime(partition, hub.clock.now() - ms),
          bytes === undefined ? 0 : startBySize(partition, bytes),
        ]).catch((cause: unknown) => {
          const message = `partition ${partition.partition} of ${partition.topic} cannot be read`;
          throw new AdminError('storage', message, { cause });
        });
        totals.records += lagFrom(partition, 0);
        totals.excessRecords += lagFrom(partition, 0, Math.min(Math.max(...starts), partition.highWatermark));
      });
      return totals;
    },
  });
}

async function startByTime(partition: Partition, timeMs: number): Promise<number> {
  const record = await partition.offsetForTime(Math.max(0, timeMs), 'highWatermark');
  return record?.offset ?? partition.highWatermark;
}

async function startBySize(partition: Partition, retentionBytes: number): Promise<number> {
  const segments = await partition.segments();
  const sizes = segments.map(({ diskBytes }) => diskBytes);
  const logBytes = sizes.reduce((sum, size) => sum + size, 0);
  return segments[excessSegmentCount(sizes, logBytes, { retentionBytes }) - 1]?.endOffset ?? 0;
}
