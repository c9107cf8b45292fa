// Routes that add partitions, delete records, list segments and locate batches.

import * as z from 'zod';
import { ownerOf } from '../../../protocols/access/owners.ts';
import type { Partition, ReadRejected, RecordsDeleted, SegmentView } from '../../../protocols/port/index.ts';
import { mapConcurrently } from '../../../storage/base/concurrently.ts';
import { requireAccess } from '../http/access.ts';
import { AdminError } from '../http/errors.ts';
import type { HttpServer } from '../http/http-server.ts';
import { pageQuery, pageSchema, paginate } from '../http/paging.ts';
import {
  batchSchema,
  count,
  errorResponses,
  milliseconds,
  offsetParam,
  partialErrors,
  partitionParam,
  topicParam,
} from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import {
  offsetRangeHint,
  rejectionError,
  requireCurrentTopic,
  requirePartition,
  requireTopic,
  topicError,
} from './errors.ts';
import { entityTag, topicDetail, topicSchema } from './views.ts';

const DELETIONS_MAX = 10_000;
/** Each deletion writes a metadata file, so higher concurrency would only delay appends. */
const DELETION_CONCURRENCY = 8;

const topicParams = z.strictObject({ topic: topicParam });
const partitionParams = z.strictObject({ topic: topicParam, partition: partitionParam });

const partitionCount = z
  .strictObject({ count: z.int().min(1).meta({ description: 'The new total.' }) })
  .meta({
    id: 'PartitionCount',
    description: "A topic's new partition count.",
    examples: [{ count: 24 }],
  });

const recordsToDelete = z
  .strictObject({
    partitions: z
      .array(
        z.strictObject({
          partition: count,
          offset: z.int().min(-1).meta({ description: '-1 means the high watermark.' }),
        }),
      )
      .min(1)
      .max(DELETIONS_MAX),
  })
  .meta({
    id: 'RecordsToDelete',
    description: 'The new log start offsets.',
    examples: [{ partitions: [{ partition: 0, offset: 700 }] }],
  });

const segmentSchema = z
  .strictObject({
    file: z.string(),
    leaderEpoch: z.int(),
    baseOffset: count,
    endOffset: count.meta({ description: 'One past the last offset that its batches cover.' }),
    bytes: count.meta({ description: 'Size on disk.' }),
    uncompressedBytes: count.optional().meta({ description: 'Size before compression.' }),
    flushedBytes: count.meta({ description: 'Bytes flushed to disk.' }),
    firstTimestampMs: milliseconds.nullable().meta({ description: 'Null if not yet indexed.' }),
    maxTimestampMs: milliseconds.nullable(),
    active: z.boolean().meta({ description: 'Whether the segment receives appends.' }),
  })
  .meta({ id: 'Segment', description: 'A log segment.' });

const segmentPage = pageSchema(segmentSchema, 'SegmentPage', 'A page of segments, oldest first.');

const positionSchema = z
  .strictObject({
    offset: count,
    segmentBaseOffset: count,
    file: z.string(),
    position: count.meta({ description: 'Byte position of the batch in the file.' }),
    batch: batchSchema,
  })
  .meta({ id: 'BatchPosition', description: 'The location of a batch on disk.' });

const deletedPartition = z.strictObject({
  partition: count,
  logStart: count.nullable().meta({ description: 'The new log start offset; null on failure.' }),
  error: z.string().nullable(),
});
const deletedSchema = z.strictObject({ partitions: z.array(deletedPartition) }).meta({
  id: 'DeletedRecords',
  description: 'The new log start offset of each partition.',
  examples: [{ partitions: [{ partition: 0, logStart: 700, error: null }] }],
});

const deletionErrors = partialErrors(
  deletedSchema.shape,
  'DeleteRecordsError',
  'A deletion error. After a partial failure, `partitions` has the result of each partition.',
);

export function topicPartitionRoutes(server: HttpServer, { hub }: AdminTarget): void {
  const { topics, access } = hub;

  server.post('/api/v1/topics/:topic/partitions', {
    config: {
      role: 'operator',
      errorCodes: ['internal_topic', 'not_found', 'declared', 'conflict', 'limit_reached', 'storage'],
    },
    schema: {
      operationId: 'addPartitions',
      summary: 'Increase the partition count. Existing keys may then map to different partitions.',
      tags: ['topics'],
      params: topicParams,
      body: partitionCount,
      response: { 200: topicSchema, ...errorResponses },
    },
    handler: async (request, reply) => {
      const name = request.params.topic;
      requireAccess(access, request.principal, 'alter', 'topic', name);
      const error = await topics.addPartitions(name, request.body.count, {
        creator: ownerOf(hub.access, request.principal),
      });
      if (error !== undefined) throw topicError(error, 'count');
      const topic = requireTopic(topics, name);
      reply.header('etag', entityTag(topic, topics));
      return topicDetail(topic, hub);
    },
  });

  server.post('/api/v1/topics/:topic/records::delete-before', {
    config: { role: 'operator', errorCodes: ['internal_topic', 'not_found', 'storage', 'not_ready'] },
    schema: {
      operationId: 'deleteRecordsBefore',
      summary: 'Delete the records before the given offsets.',
      tags: ['topics'],
      params: topicParams,
      body: recordsToDelete,
      response: { 200: deletedSchema, ...deletionErrors },
    },
    handler: async (request) => {
      requireAccess(access, request.principal, 'delete', 'topic', request.params.topic);
      const selection = request.body.partitions.map(({ partition }) => partition).join();
      const topic = await requireCurrentTopic(hub, request.params.topic, selection);
      if (topic.internal)
        throw topicError({ error: 'internal-topic', message: `topic "${topic.name}" is internal` });
      const targets = request.body.partitions.map((entry, index) => ({
        partition: requirePartition(topic, entry.partition),
        offset: deletionOffset(requirePartition(topic, entry.partition), entry.offset, index),
      }));
      checkNoDuplicates(request.body.partitions);
      const results = await mapConcurrently(targets, DELETION_CONCURRENCY, ({ partition, offset }) =>
        partition.deleteRecords(offset),
      );
      return deletionResponse(targets, results);
    },
  });

  server.get('/api/v1/topics/:topic/partitions/:partition/segments', {
    config: { role: 'viewer', errorCodes: ['not_found', 'storage', 'not_ready'] },
    schema: {
      operationId: 'listSegments',
      summary: "List a partition's segments, oldest first.",
      tags: ['topics'],
      params: partitionParams,
      querystring: pageQuery,
      response: { 200: segmentPage, ...errorResponses },
    },
    handler: async (request) => {
      const partition = authorizedPartition(request);
      const files = await partition.segments().catch((error: unknown) => {
        throw new AdminError('storage', `the index of ${partition.topic} cannot be read`, { cause: error });
      });
      // File names are zero-padded epochs and offsets, so they are already sorted.
      const page = paginate(files, ({ file }) => file, request.query);
      return { items: page.items.map(segmentItem), next: page.next };
    },
  });

  server.get('/api/v1/topics/:topic/partitions/:partition/position', {
    config: { role: 'viewer', errorCodes: ['not_found', 'storage', 'not_ready'] },
    schema: {
      operationId: 'getBatchPosition',
      summary: 'Locate the batch that contains an offset, or the next batch if the offset is in a gap.',
      tags: ['topics'],
      params: partitionParams,
      querystring: z.strictObject({
        offset: offsetParam,
      }),
      response: { 200: positionSchema, ...errorResponses },
    },
    handler: async (request) => {
      const partition = authorizedPartition(request);
      const { offset } = request.query;
      const location = await partition.positionOf(offset);
      if (location.refused !== undefined) {
        throw rejectionError(location, { field: 'offset', hint: offsetRangeHint(partition) });
      }
      const { segmentBaseOffset, file, position, baseOffset, lastOffset, leaderEpoch } = location;
      const batch = {
        baseOffset,
        lastOffset,
        records: location.recordCount,
        bytes: location.byteLength,
        leaderEpoch,
      };
      return { offset, segmentBaseOffset, file, position, batch };
    },
  });

  function authorizedPartition(request: {
    readonly params: z.output<typeof partitionParams>;
    readonly principal: Parameters<typeof requireAccess>[1];
  }): Partition {
    requireAccess(access, request.principal, 'describe', 'topic', request.params.topic);
    return requirePartition(requireTopic(topics, request.params.topic), request.params.partition);
  }
}

function segmentItem(segment: SegmentView): z.output<typeof segmentSchema> {
  const { file, leaderEpoch, baseOffset, endOffset, byteSize, diskBytes, flushedBytes, active } = segment;
  const { firstTimestampMs = null, maxTimestampMs = null } = segment;
  return {
    file,
    leaderEpoch,
    baseOffset,
    endOffset,
    bytes: diskBytes,
    uncompressedBytes: byteSize,
    flushedBytes: Math.min(flushedBytes, diskBytes),
    active,
    firstTimestampMs,
    maxTimestampMs,
  };
}

function deletionOffset(partition: Partition, offset: number, index: number): number {
  if (offset === -1) return partition.highWatermark;
  if (offset <= partition.highWatermark) return offset;
  const message = `offset ${offset} is beyond the high watermark (${partition.highWatermark}) of partition ${partition.partition}`;
  throw new AdminError('invalid_request', message, {
    field: `partitions.${index}.offset`,
    hint: 'use -1 to delete all records',
  });
}

function checkNoDuplicates(partitions: readonly { readonly partition: number }[]): void {
  const seen = new Set<number>();
  for (const [index, { partition }] of partitions.entries()) {
    if (seen.has(partition)) {
      throw new AdminError('invalid_request', `duplicate partition ${partition}`, {
        field: `partitions.${index}.partition`,
      });
    }
    seen.add(partition);
  }
}

/** @throws AdminError with per-partition results if any deletion failed */
function deletionResponse(
  targets: readonly { readonly partition: Partition }[],
  results: readonly (RecordsDeleted | ReadRejected)[],
): z.output<typeof deletedSchema> {
  const partitions = results.map((result, index) => ({
    partition: targets[index]!.partition.partition,
    logStart: result.refused === undefined ? result.logStartOffset : null,
    error: result.refused === undefined ? null : result.message,
  }));
  const firstFailure = results.find((result): result is ReadRejected => result.refused !== undefined);
  if (firstFailure === undefined) return { partitions };
  const { code, message } = rejectionError(firstFailure);
  throw new AdminError(code, message, { field: 'partitions', partial: { partitions } });
}
