// The route that counts the records which other retention limits would delete.

import * as z from 'zod';
import type { Hub, Partition } from '../../../protocols/port/index.ts';
import { lagFrom } from '../../../protocols/records/lag.ts';
import { mapConcurrently } from '../../../storage/base/concurrently.ts';
import { BatchCursor, excessSegmentCount } from '../../../storage/index.ts';
import { requireAccess } from '../http/access.ts';
import { AdminError } from '../http/errors.ts';
import type { HttpServer } from '../http/http-server.ts';
import { count, errorResponses, integerQuery, topicParam } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import { requireCurrentTopic } from './errors.ts';

const LOOKUP_CONCURRENCY = 32;
const READ_BYTES = 16 * 1024;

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
          ms === undefined ? 0 : startByTime(hub, partition, hub.clock.now() - ms),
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

/** The first record that arrived at or after the time. Records up to the retention cutoff count by their timestamps. */
async function startByTime(
  { arrivals, retentionCutoff }: Hub,
  partition: Partition,
  timeMs: number,
): Promise<number> {
  const dated = await partition.offsetForTime(Math.max(0, timeMs), 'highWatermark');
  if (dated !== undefined && ((await stampFrom(partition, dated.offset)) ?? 0) <= retentionCutoff.stamp)
    return dated.offset;
  // Stamps do not decrease within a partition.
  let [low, high] = [partition.logStartOffset, partition.highWatermark];
  while (low < high) {
    const middle = low + Math.floor((high - low) / 2);
    const stamp = await stampFrom(partition, middle);
    const isKept = stamp === undefined || (stamp > retentionCutoff.stamp && arrivals.timeOf(stamp) >= timeMs);
    if (isKept) high = middle;
    else low = middle + 1;
  }
  return low;
}

/** The arrival stamp of the first record from this offset on, 0 if it has no stamp, or undefined if there is no record. */
async function stampFrom(partition: Partition, fromOffset: number): Promise<number | undefined> {
  const cursor = new BatchCursor();
  for (let offset = fromOffset; offset < partition.highWatermark;) {
    offset = Math.max(offset, partition.logStartOffset);
    const range = await partition.read({ offset, maxBytes: READ_BYTES, upTo: 'highWatermark' });
    if (range.refused !== undefined) throw new Error(range.message);
    try {
      for (cursor.reset(range); cursor.nextBatch();)
        while (!cursor.batchIsControl && cursor.nextRecord())
          if (cursor.offset >= offset) return cursor.arrivalStamp;
    } finally {
      range.release?.();
    }
    if (range.nextOffset <= offset) break;
    offset = range.nextOffset;
  }
  return undefined;
}

async function startBySize(partition: Partition, retentionBytes: number): Promise<number> {
  const segments = await partition.segments();
  const sizes = segments.map(({ diskBytes }) => diskBytes);
  const logBytes = sizes.reduce((sum, size) => sum + size, 0);
  return segments[excessSegmentCount(sizes, logBytes, { retentionBytes }) - 1]?.endOffset ?? 0;
}
