// The route that streams a range of records as NDJSON. End offsets are fixed when the read starts. One response scans a
// bounded number of bytes and ends with a cursor for the rest.

import { Readable } from 'node:stream';
import * as z from 'zod';
import { matchesFilter } from '../../../protocols/mapping/topic-filter.ts';
import type { Hub, Partition, TopicView, Visibility } from '../../../protocols/port/index.ts';
import { mapConcurrently } from '../../../storage/base/concurrently.ts';
import type { HttpAuthenticator } from '../auth/authenticator.ts';
import { isStillAdmitted } from '../auth/guard.ts';
import type { Decoder } from '../decoding/decoding.ts';
import { openDecoder } from '../decoding/open-decoder.ts';
import { requireAccess } from '../http/access.ts';
import { textToBytes } from '../http/byte-text.ts';
import { AdminError } from '../http/errors.ts';
import { type HttpServer, sendStream } from '../http/http-server.ts';
import { admitRead, metered } from '../http/read-quota.ts';
import type { RequestLimits } from '../http/request-limits.ts';
import { memoryOf } from '../http/request-memory.ts';
import { errorResponses, integerQuery, partitionsQuery, topicIdQuery, topicParam } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import { requireCurrentTopic, requirePartition, requireTopicId, selectPartitions } from '../topics/errors.ts';
import { type RecordSelection, readRecordCursor } from './cursor.ts';
import { decodedFieldCondition, fieldCondition } from './field-condition.ts';
import { headerCondition, RecordFilter, type TopicCondition } from './filter.ts';
import { isHeld } from './held.ts';
import { encodingQueries } from './json.ts';
import { type PositionSearch, resolveFilteredPosition } from './last-matches.ts';
import { RecordMerge } from './merge.ts';
import { requirePlainFilter } from './mqtt-topic.ts';
import { type RecordsEnd, recordLineSchema, recordLines } from './ndjson.ts';
import { POSITION_FORMS, parseReadPosition, type ReadPosition, withUnixTime } from './position.ts';
import { RequestReader } from './reader.ts';
import { type ReadBudget, RecordSource } from './source.ts';
import { precedesLog, reversedWarning, segmentsOutside, timeRangeOf } from './time-range.ts';

/** Limits on the log bytes that one response scans and buffers. */
const SCANNED_BYTES_MAX = 256 * 1024 * 1024;
const BUFFERED_BYTES_MAX = 8 * 1024 * 1024;
/** Bounds on the size of one partition read. It shrinks with the partition count to avoid evicting buffers. */
const READ_BYTES_MAX = 256 * 1024;
const READ_BYTES_MIN = 16 * 1024;
/** The least scan budget per partition. The merge returns nothing until it has read from every partition. */
const PARTITION_SCAN_BYTES_MIN = 2 * 1024 * 1024;
const LOOKUP_CONCURRENCY = 32;
const RECORD_LIMIT_MAX = 1_000_000_000;
const FILTER_LENGTH_MAX = 4096;

export const filterQueries = {
  key: z.string().max(FILTER_LENGTH_MAX).optional().meta({
    description: 'Filters by exact key, given as text, or as base64 if keyEncoding is base64.',
  }),
  contains: z.string().max(FILTER_LENGTH_MAX).optional().meta({
    description: 'Filters by a case-sensitive substring of the key or value.',
  }),
  header: z
    .string()
    .max(FILTER_LENGTH_MAX)
    .optional()
    .meta({ description: 'Filters by header: `name` or `name=value`.' }),
  mqttFilter: z.string().min(1).max(FILTER_LENGTH_MAX).optional().meta({
    description:
      "Filters by the record's MQTT topic. A position such as -10 then counts only the matching records.",
  }),
  where: z.string().min(1).max(FILTER_LENGTH_MAX).optional().meta({
    description:
      'Filters by the fields of a JSON or decoded value, such as `battery < 20 and site.name = Lyon`.',
  }),
  isolation: z
    .enum(['read_committed', 'read_uncommitted'])
    .optional()
    .meta({ description: 'Default: read_committed, which excludes open and aborted transactions.' }),
};

const recordsQuery = z.strictObject({
  from: z
    .string()
    .max(64)
    .optional()
    .meta({
      description: `Start position: ${POSITION_FORMS}. Default: start. A time in either bound selects records by their own timestamps.`,
    }),
  to: z
    .string()
    .max(64)
    .optional()
    .meta({ description: 'Exclusive end position. Default: the current end.' }),
  countFrom: z.enum(['end', 'to']).optional().meta({
    description: 'The position from which a negative `from` counts back. Default: end.',
  }),
  order: z.enum(['timestamp', 'arrival']).optional().meta({
    description: 'How the partitions are merged. Default: timestamp.',
  }),
  topicId: topicIdQuery,
  partition: partitionsQuery,
  limit: z
    .string()
    .regex(/^\d{1,10}$/, `must be a number from 1 to ${RECORD_LIMIT_MAX}`)
    .transform(Number)
    .pipe(z.int().min(1).max(RECORD_LIMIT_MAX))
    .optional()
    .meta({ description: 'Maximum records to return.' }),
  ...filterQueries,
  ...encodingQueries,
  scanBytes: integerQuery(
    1,
    SCANNED_BYTES_MAX,
    'Ends the response after scanning about this many bytes, and adds the progress to its last line.',
  ),
  cursor: z.string().max(100_000).optional().meta({
    description: 'The `next` value of the previous response. Overrides from, to and partition.',
  }),
});

type RecordsQuery = z.output<typeof recordsQuery>;

export function recordRoutes(
  server: HttpServer,
  target: AdminTarget,
  limits: RequestLimits,
  auth: HttpAuthenticator,
): void {
  const { hub } = target;
  server.get('/api/v1/topics/:topic/records', {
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
    // HEAD would scan the log and discard the result.
    exposeHeadRoute: false,
    schema: {
      operationId: 'readRecords',
      summary: 'Read records as NDJSON, merged across partitions by timestamp or by arrival.',
      tags: ['records'],
      params: z.strictObject({ topic: topicParam }),
      querystring: recordsQuery,
      response: {
        200: {
          description: 'One line per record, then a summary line with the next cursor.',
          content: { 'application/x-ndjson': { schema: recordLineSchema } },
        },
        ...errorResponses,
      },
    },
    handler: async (request, reply) => {
      const { query, principal } = request;
      requireAccess(hub.access, principal, 'read', 'topic', request.params.topic);
      const quota = admitRead(hub, principal, reply.raw);
      const release = limits.reads.acquire(principal);
      let stream: Readable | undefined;
      const reportHeld = (chunkLength = 0): void => {
        const unsentBytes = (stream?.readableLength ?? 0) + reply.raw.writableLength;
        // A new chunk exists as text and as bytes.
        memoryOf(request).hold('response', budget.heldBytes + Math.max(2 * chunkLength, unsentBytes));
      };
      const budget: ReadBudget = {
        bytesLeft: SCANNED_BYTES_MAX,
        heldBytes: 0,
        isCancelled: false,
        onHeld: reportHeld,
      };
      reply.raw.on('drain', reportHeld);
      reply.raw.once('close', () => {
        budget.isCancelled = true;
        release();
      });
      const topic = await requireCurrentTopic(hub, request.params.topic, request.query.partition);
      requireTopicId(topic, query.topicId);
      const decoder = await openDecoder(target, request, topic.name, query);
      const filter = createRecordFilter(query, topic.name, target, decoder);
      const bounds = parseBounds(query, topic, hub.clock.now());
      const reader = new RequestReader(hub, limits, request, reply.raw);
      const search = { hub, filter, reader, upTo: isolationToVisibility(query) };
      const selection = await resolveSelection(topic, query, bounds, search);
      const { spans, times, warning, heldPartitions } = selection;
      const bytesMax = scanBudget(query, topic, spans.length);
      budget.bytesLeft = bytesMax;
      const sources = await createSources(hub, topic, selection, {
        ...search,
        budget,
        byArrival: query.order === 'arrival',
      });
      const merge = new RecordMerge(sources, budget, BUFFERED_BYTES_MAX);
      await merge.open();
      const lines = recordLines({
        mapping: hub.mapping,
        topic: topic.name,
        topicId: topic.topicId,
        times,
        warning,
        heldPartitions,
        arrivals: hub.arrivals,
        merge,
        budget,
        bytesMax,
        requestedSpans: query.scanBytes === undefined ? undefined : spans,
        limit: query.limit ?? Number.POSITIVE_INFINITY,
        counters: server.counters,
        encodings: query,
        decoder,
        onChunk: reportHeld,
        isAuthorized: () =>
          isStillAdmitted(auth, request) && hub.access.allows(principal, 'read', 'topic', topic.name),
        onError: (error) => hub.log.error('admin-read-failed', { topic: topic.name, error }),
      });
      stream = Readable.from(hub.quotas.metersAllReads ? metered(lines, quota, reply.raw) : lines, {
        objectMode: false,
      });
      return sendStream(reply, 'application/x-ndjson; charset=utf-8', stream);
    },
  });
}

/** @throws AdminError */
export function createRecordFilter(
  query: Pick<
    RecordsQuery,
    'key' | 'contains' | 'keyEncoding' | 'header' | 'mqttFilter' | 'where' | 'isolation'
  >,
  topic: string,
  target: AdminTarget,
  decoder: Decoder | undefined,
): RecordFilter {
  const { key, contains, keyEncoding, header, mqttFilter, where } = query;
  const keyBytes =
    key === undefined ? undefined : textToBytes(key, keyEncoding === 'base64' ? 'base64' : 'utf8', 'key');
  const conditions = header === undefined ? [] : [headerCondition(header)];
  const withAborted = query.isolation === 'read_uncommitted';
  const mqttTopic =
    mqttFilter === undefined ? undefined : mqttCondition(mqttFilter, topic, withAborted, target);
  if (where !== undefined && decoder === undefined) conditions.push(fieldCondition(where));
  const decoding = where === undefined ? undefined : decoder && decodedFieldCondition(where, decoder);
  const substring = contains === undefined ? undefined : Buffer.from(contains);
  return new RecordFilter(keyBytes, substring, conditions, decoding, mqttTopic);
}

function mqttCondition(
  filter: string,
  topic: string,
  withAborted: boolean,
  { hub }: AdminTarget,
): TopicCondition {
  requirePlainFilter(hub, filter, 'mqttFilter');
  return {
    query: hub.topicIndex.query([filter], { withAborted }),
    test: (cursor, partition) =>
      matchesFilter(filter, hub.mapping.topicOf(cursor, topic, partition).messageTopic),
  };
}

function scanBudget(
  { scanBytes = SCANNED_BYTES_MAX }: RecordsQuery,
  topic: TopicView,
  partitions: number,
): number {
  const bytesMin = partitions * Math.max(PARTITION_SCAN_BYTES_MIN, topic.config.maxMessageBytes);
  return Math.min(SCANNED_BYTES_MAX, Math.max(scanBytes, bytesMin));
}

export function isolationToVisibility({
  isolation,
}: Pick<RecordsQuery, 'isolation'>): 'lastStable' | 'highWatermark' {
  return isolation === 'read_uncommitted' ? 'highWatermark' : 'lastStable';
}

/** @throws AdminError */
export function parsePositionParam(
  text: string,
  field: string,
  topic: TopicView,
  nowMs: number,
): ReadPosition {
  const position = parseReadPosition(text, nowMs);
  if (!('message' in position)) return withUnixTime(position, topic.partitions, nowMs);
  throw new AdminError('invalid_request', `${field}: ${position.message}`, { field, hint: position.hint });
}

function parseBounds({ from = 'start', to = 'end' }: RecordsQuery, topic: TopicView, nowMs: number) {
  return {
    from: parsePositionParam(from, 'from', topic, nowMs),
    to: parsePositionParam(to, 'to', topic, nowMs),
  };
}

/** Captures all end offsets before any asynchronous lookup. */
async function resolveSelection(
  topic: TopicView,
  query: RecordsQuery,
  { from, to }: { readonly from: ReadPosition; readonly to: ReadPosition },
  search: PositionSearch,
): Promise<RecordSelection & Pick<RecordsEnd, 'warning' | 'heldPartitions'>> {
  if (query.cursor !== undefined) {
    const selection = readRecordCursor(query.cursor, topic.topicId);
    const trimmed = selection.spans
      .filter(
        ({ partition, from, to }) => from < to && from < requirePartition(topic, partition).logStartOffset,
      )
      .map(({ partition }) => partition);
    return { ...selection, warning: trimmedWarning(topic, trimmed) };
  }
  const endOffsets = selectPartitions(topic, query.partition).map((partition) => ({
    partition,
    end: visibleEndOffset(partition, search.upTo),
  }));
  const held = endOffsets
    .filter(({ partition, end }) => isHeld(partition, search.upTo) && mayReachPast(to, end))
    .map(({ partition }) => partition.partition);
  const trimmed: number[] = [];
  const spans = await mapConcurrently(endOffsets, LOOKUP_CONCURRENCY, async ({ partition, end }) => {
    try {
      const origin =
        query.countFrom === 'to' ? await resolveFilteredPosition(partition, to, end, search) : end;
      const span = {
        partition: partition.partition,
        from:
          from.kind === 'time'
            ? ((await partition.offsetForTime(from.timestampMs, search.upTo))?.offset ?? end)
            : await resolveFilteredPosition(partition, from, origin, search),
        to: to.kind === 'time' ? end : await resolveFilteredPosition(partition, to, end, search),
      };
      if (await precedesLog(search.hub, partition, from)) trimmed.push(partition.partition);
      return span;
    } catch (error) {
      throw partitionReadError(partition, error);
    }
  });
  const warning = reversedWarning(from, to) ?? trimmedWarning(topic, trimmed);
  return { spans, times: timeRangeOf(from, to), warning, heldPartitions: held.length > 0 ? held : undefined };
}

function mayReachPast(to: ReadPosition, offset: number): boolean {
  return to.kind === 'end' || to.kind === 'time' || (to.kind === 'offset' && to.count > offset);
}

function trimmedWarning({ name }: TopicView, partitions: readonly number[]): string | undefined {
  if (partitions.length === 0) return undefined;
  const others = partitions.length > 1 ? ` and ${partitions.length - 1} more` : '';
  return `the range begins before the log of partition ${name}-${Math.min(...partitions)}${others}, so deleted records may be missing`;
}

export function visibleEndOffset(partition: Partition, upTo: Visibility): number {
  return upTo === 'lastStable' ? partition.lastStableOffset : partition.highWatermark;
}

export function partitionReadError(partition: Partition, cause: unknown): AdminError {
  if (partition.deleted) {
    return new AdminError('not_found', `topic ${partition.topic} was deleted`, { field: 'topic' });
  }
  const message = `partition ${partition.partition} of ${partition.topic} cannot be read`;
  return new AdminError('storage', message, { field: 'partition', cause });
}

function createSources(
  hub: Hub,
  topic: TopicView,
  { spans, times }: RecordSelection,
  options: {
    readonly upTo: Visibility;
    readonly filter: RecordFilter;
    readonly budget: ReadBudget;
    readonly byArrival: boolean;
    readonly reader: RequestReader;
  },
): Promise<RecordSource[]> {
  const bytesPerPartition = Math.floor(BUFFERED_BYTES_MAX / Math.max(1, spans.length));
  const readBytes = Math.max(READ_BYTES_MIN, Math.min(READ_BYTES_MAX, bytesPerPartition));
  return mapConcurrently(spans, LOOKUP_CONCURRENCY, async (span) => {
    const partition = requirePartition(topic, span.partition);
    const skipped =
      times === undefined || span.from >= span.to
        ? undefined
        : await segmentsOutside(partition, times).catch((error: unknown) => {
            throw partitionReadError(partition, error);
          });
    return new RecordSource(partition, span, { ...options, times, skipped, readBytes, cursor: hub.cursor() });
  });
}
