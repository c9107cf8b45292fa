// The route that returns a single record, even from an open or aborted transaction.

import * as z from 'zod';
import type { Partition, RecordCursor, RecordRange } from '../../../protocols/port/index.ts';
import { openDecoder } from '../decoding/open-decoder.ts';
import { requireAccess } from '../http/access.ts';
import { AdminError } from '../http/errors.ts';
import { type HttpServer, sendStream } from '../http/http-server.ts';
import { admitRead } from '../http/read-quota.ts';
import type { RequestLimits } from '../http/request-limits.ts';
import {
  batchSchema,
  errorResponses,
  offsetParam,
  partitionParam,
  topicIdQuery,
  topicParam,
} from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import {
  offsetRangeHint,
  rejectionError,
  requireCurrentTopic,
  requirePartition,
  requireTopicId,
} from '../topics/errors.ts';
import { encodingQueries, recordJson, recordSchema } from './json.ts';
import { mqttTopicMember } from './mqtt-topic.ts';
import { RequestReader } from './reader.ts';

const recordWithBatchSchema = z
  .strictObject({
    ...recordSchema.shape,
    batch: batchSchema,
  })
  .meta({ id: 'RecordInBatch', description: 'A record and its batch.' });

export function recordRoute(server: HttpServer, target: AdminTarget, limits: RequestLimits): void {
  const { hub } = target;
  server.get('/api/v1/topics/:topic/records/:partition/:offset', {
    config: {
      role: 'user',
      errorCodes: [
        'not_found',
        'precondition_failed',
        'too_many_requests',
        'quota_exceeded',
        'storage',
        'not_ready',
      ],
    },
    schema: {
      operationId: 'getRecord',
      summary: 'Get one record as JSON (base64 by default), or its raw key or value.',
      tags: ['records'],
      params: z.strictObject({
        topic: topicParam,
        partition: partitionParam,
        offset: offsetParam,
      }),
      querystring: z.strictObject({
        as: z.enum(['value', 'key']).optional().meta({ description: 'Returns raw bytes; 204 if null.' }),
        topicId: topicIdQuery,
        ...encodingQueries,
      }),
      response: {
        200: {
          description: 'The record.',
          content: {
            'application/json': { schema: recordWithBatchSchema },
            'application/octet-stream': { schema: z.string().meta({ format: 'binary' }) },
          },
        },
        204: z.null().meta({ description: 'The key or value is null.' }),
        ...errorResponses,
      },
    },
    handler: async (request, reply) => {
      const { params, query, principal } = request;
      requireAccess(hub.access, principal, 'read', 'topic', params.topic);
      const quota = admitRead(hub, principal);
      reply.raw.once('close', limits.singleReads.acquire(principal));
      const topic = await requireCurrentTopic(hub, params.topic, params.partition);
      requireTopicId(topic, query.topicId);
      const partition = requirePartition(topic, params.partition);
      const decoder = await openDecoder(target, request, params.topic, query);
      const reader = new RequestReader(hub, limits, request, reply.raw);
      const range = await readRangeAt(reader, partition, params.offset);
      try {
        const cursor = hub.cursor();
        findRecord(cursor, range, partition, params.offset);
        quota.charge(cursor.keyEnd - cursor.keyStart + cursor.valueEnd - cursor.valueStart);
        if (query.as !== undefined) {
          const bytes = copyField(cursor, query.as);
          if (bytes === undefined) return reply.code(204).send(null);
          return sendStream(reply, 'application/octet-stream', bytes);
        }
        const members =
          mqttTopicMember(hub.mapping, cursor, params.topic, params.partition) +
          ((await decoder?.members(cursor, params.partition)) ?? '');
        quota.charge(members.length);
        return sendStream(
          reply,
          'application/json; charset=utf-8',
          Buffer.from(recordWithBatchJson(cursor, partition, query, members)),
        );
      } finally {
        range.release?.();
      }
    },
  });
}

export async function readRangeAt(
  reader: RequestReader,
  partition: Partition,
  offset: number,
): Promise<RecordRange> {
  const range = await reader.read(partition, { offset, maxBytes: 1, upTo: 'highWatermark' });
  if (range.refused !== undefined)
    throw rejectionError(range, { field: 'offset', hint: offsetRangeHint(partition) });
  return range;
}

/** Moves the cursor to `offset`. @throws AdminError not_found */
export function findRecord(
  cursor: RecordCursor,
  range: RecordRange,
  partition: Partition,
  offset: number,
): void {
  cursor.reset(range);
  while (cursor.nextBatch()) {
    if (cursor.batchLastOffset < offset) continue;
    if (cursor.batchIsControl && cursor.batchBaseOffset <= offset) {
      throw new AdminError('not_found', `offset ${offset} is a transaction marker`, {
        field: 'offset',
      });
    }
    while (cursor.nextRecord()) {
      if (cursor.offset === offset) return;
      if (cursor.offset > offset) break;
    }
    break;
  }
  throw new AdminError('not_found', `no record at offset ${offset}`, {
    field: 'offset',
    hint: offsetRangeHint(partition),
  });
}

function recordWithBatchJson(
  cursor: RecordCursor,
  { topic, partition }: Partition,
  { keyEncoding = 'base64', valueEncoding = 'base64', valueBytesMax }: Parameters<typeof recordJson>[3],
  members: string,
): string {
  const record = recordJson(
    cursor,
    JSON.stringify(topic),
    partition,
    {
      keyEncoding,
      valueEncoding,
      valueBytesMax,
    },
    members,
  );
  const batch = {
    baseOffset: cursor.batchBaseOffset,
    lastOffset: cursor.batchLastOffset,
    records: cursor.batchRecordCount,
    bytes: cursor.batchByteLength,
    leaderEpoch: cursor.batchLeaderEpoch,
  };
  return `${record.slice(0, -1)},"batch":${JSON.stringify(batch)}}`;
}

/**
 * Copies the key or value, because the read buffer is released before the response is sent. Undefined if it is null.
 */
function copyField(cursor: RecordCursor, field: 'key' | 'value'): Buffer | undefined {
  const start = field === 'key' ? cursor.keyStart : cursor.valueStart;
  const end = field === 'key' ? cursor.keyEnd : cursor.valueEnd;
  return start < 0 ? undefined : Buffer.from(cursor.bytes.subarray(start, end));
}
