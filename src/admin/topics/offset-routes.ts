// The route that returns partition offsets. A time query (KIP-79) costs one index lookup and one read per partition.
// `latest` is the high watermark, and `max-timestamp` follows KIP-734.

import * as z from 'zod';
import type { Partition } from '../../../protocols/port/index.ts';
import { mapConcurrently } from '../../../storage/base/concurrently.ts';
import { requireAccess } from '../http/access.ts';
import { AdminError } from '../http/errors.ts';
import type { HttpServer } from '../http/http-server.ts';
import { count, errorResponses, milliseconds, partitionsQuery, topicParam } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import { parseTimeQuery, TIME_FORMS, type TimeQuery } from '../http/time-query.ts';
import { requireCurrentTopic, selectPartitions } from './errors.ts';
import { collectLeaderReports, type LogSize } from './leader-reports.ts';

const QUERIES_DEFAULT = 'earliest,latest';
const QUERIES_MAX = 16;
/** Concurrent lookups overlap their disk reads; the limit bounds open files. */
const LOOKUP_CONCURRENCY = 32;

const lookupSchema = z
  .strictObject({
    query: z.string().meta({ description: 'The query as given.' }),
    timestampMs: milliseconds.nullable().meta({ description: 'The parsed time of a time query.' }),
    offset: count,
    recordTimestampMs: milliseconds.nullable().meta({ description: 'The timestamp of the record found.' }),
    reason: z.enum(['found', 'end']).meta({
      description: '`end`: no record matches, and `offset` is the high watermark.',
    }),
  })
  .meta({
    id: 'OffsetAnswer',
    description: 'The result of one offset query in one partition.',
    examples: [
      {
        query: '-1h',
        timestampMs: 1764000000000,
        offset: 700,
        recordTimestampMs: 1764000000123,
        reason: 'found',
      },
    ],
  });

type OffsetLookup = z.output<typeof lookupSchema>;

const offsetsSchema = z
  .strictObject({
    topic: z.string(),
    topicId: z.string(),
    partitions: z.array(
      z.strictObject({
        partition: count,
        leaderEpoch: z.int(),
        logStart: count,
        logEnd: count,
        highWatermark: count,
        lastStable: count,
        bytes: count.meta({ description: 'Size on disk.' }),
        uncompressedBytes: count.meta({ description: 'Size before compression.' }),
        segments: count,
        at: z.array(lookupSchema),
      }),
    ),
  })
  .meta({
    id: 'TopicOffsets',
    description: 'The offsets and query results of each partition.',
  });

export type TopicOffsets = z.output<typeof offsetsSchema>;
export type PartitionOffsets = TopicOffsets['partitions'][number];

export function topicOffsetRoutes(server: HttpServer, { hub }: AdminTarget): void {
  server.get('/api/v1/topics/:topic/offsets', {
    config: { role: 'user', errorCodes: ['not_found', 'storage', 'not_ready'] },
    schema: {
      operationId: 'getTopicOffsets',
      summary: "Get each partition's start and end offsets, and look up offsets by time.",
      tags: ['topics'],
      params: z.strictObject({ topic: topicParam }),
      querystring: z.strictObject({
        at: z
          .string()
          .max(4096)
          .optional()
          .meta({
            description: `Up to ${QUERIES_MAX} comma-separated queries: ${TIME_FORMS}. Default: ${QUERIES_DEFAULT}.`,
          }),
        partition: partitionsQuery,
      }),
      response: { 200: offsetsSchema, ...errorResponses },
    },
    handler: async (request) => {
      const { params, query, principal } = request;
      requireAccess(hub.access, principal, 'describe', 'topic', params.topic);
      const topic = await requireCurrentTopic(hub, params.topic, query.partition);
      const queries = parseQueries(query.at ?? QUERIES_DEFAULT, hub.clock.now());
      const partitions = selectPartitions(topic, query.partition);
      const results = await mapConcurrently(partitions, LOOKUP_CONCURRENCY, (partition) =>
        lookUpOffsets(partition, queries),
      );
      const { cluster } = hub;
      const isLocal =
        cluster.multiNode === undefined ||
        partitions.every(({ partition }) =>
          cluster.inSyncReplicasOf(topic.name, partition).includes(cluster.nodeId),
        );
      const reports = isLocal ? undefined : await collectLeaderReports(hub, [topic]);
      return {
        topic: topic.name,
        topicId: topic.topicId,
        partitions: partitions.map((partition, index) => ({
          ...partitionSummary(partition, reports?.sizeOf(partition) ?? partition),
          at: results[index]!,
        })),
      };
    },
  });
}

function parseQueries(at: string, nowMs: number): TimeQuery[] {
  const queryTexts = at.split(',');
  if (queryTexts.length > QUERIES_MAX) {
    throw new AdminError(
      'invalid_request',
      `at: ${queryTexts.length} queries exceed the limit of ${QUERIES_MAX}`,
      {
        field: 'at',
      },
    );
  }
  return queryTexts.map((text) => {
    const query = parseTimeQuery(text, nowMs);
    if ('message' in query)
      throw new AdminError('invalid_request', `at: ${query.message}`, {
        field: 'at',
        hint: query.hint ?? `one of ${TIME_FORMS}`,
      });
    return query;
  });
}

function partitionSummary(partition: Partition, size: LogSize) {
  return {
    partition: partition.partition,
    leaderEpoch: partition.leaderEpoch,
    logStart: partition.logStartOffset,
    logEnd: partition.logEndOffset,
    highWatermark: partition.highWatermark,
    lastStable: partition.lastStableOffset,
    bytes: size.diskBytes,
    uncompressedBytes: size.byteSize,
    segments: size.segmentCount,
  };
}

async function lookUpOffsets(partition: Partition, queries: readonly TimeQuery[]): Promise<OffsetLookup[]> {
  const results: OffsetLookup[] = [];
  for (const query of queries) {
    try {
      results.push(await lookUpOffset(partition, query));
    } catch (error) {
      const message = `partition ${partition.partition} of ${partition.topic} cannot be read`;
      throw new AdminError('storage', message, {
        field: 'partition',
        hint: 'use partition= to select the other partitions',
        cause: error,
      });
    }
  }
  return results;
}

async function lookUpOffset(partition: Partition, query: TimeQuery): Promise<OffsetLookup> {
  const end = partition.highWatermark;
  switch (query.kind) {
    case 'earliest': {
      const offset = partition.logStartOffset;
      return lookupWithoutTimestamps(query.query, offset, offset < end ? 'found' : 'end');
    }
    case 'latest':
      return lookupWithoutTimestamps(query.query, end, 'end');
    case 'max-timestamp':
    case 'time': {
      const timestampMs = query.kind === 'time' ? query.timestampMs : null;
      const record = await (timestampMs === null
        ? partition.offsetOfMaxTimestamp('highWatermark')
        : partition.offsetForTime(timestampMs, 'highWatermark', 'replay'));
      if (!record) return { ...lookupWithoutTimestamps(query.query, end, 'end'), timestampMs };
      const { offset, timestampMs: recordTimestampMs } = record;
      return { query: query.query, timestampMs, offset, recordTimestampMs, reason: 'found' };
    }
    default:
      throw new TypeError(`unknown query ${query satisfies never}`);
  }
}

function lookupWithoutTimestamps(
  query: string,
  offset: number,
  reason: OffsetLookup['reason'],
): OffsetLookup {
  return { query, timestampMs: null, offset, recordTimestampMs: null, reason };
}
