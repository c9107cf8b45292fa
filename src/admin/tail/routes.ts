// The route that tails a topic as server-sent events.

import { PassThrough } from 'node:stream';
import * as z from 'zod';
import type { TopicView, Visibility } from '../../../protocols/port/index.ts';
import { mapConcurrently } from '../../../storage/base/concurrently.ts';
import type { HttpAuthenticator } from '../auth/authenticator.ts';
import { isStillAdmitted } from '../auth/guard.ts';
import { openDecoder } from '../decoding/open-decoder.ts';
import { requireAccess } from '../http/access.ts';
import { AdminError } from '../http/errors.ts';
import { type HttpServer, sendStream } from '../http/http-server.ts';
import { admitRead } from '../http/read-quota.ts';
import type { RequestLimits } from '../http/request-limits.ts';
import { memoryOf } from '../http/request-memory.ts';
import { errorResponses, partitionsQuery, topicParam } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import { encodingQueries, recordSchema } from '../records/json.ts';
import { type PositionSearch, resolveFilteredPosition } from '../records/last-matches.ts';
import {
  createRecordFilter,
  filterQueries,
  isolationToVisibility,
  parsePositionParam,
  partitionReadError,
  visibleEndOffset,
} from '../records/list-route.ts';
import { POSITION_FORMS } from '../records/position.ts';
import { RequestReader } from '../records/reader.ts';
import { requireCurrentTopic, selectPartitions } from '../topics/errors.ts';
import { parseEventId, type TailPosition } from './position.ts';
import { TailRateLimiter, type TailRates } from './rate-limit.ts';
import { REACHED_END, Tail } from './tail.ts';

const RATE_LIMITS: TailRates = {
  recordsPerSecond: 5000,
  bytesPerSecond: 8 * 1024 * 1024,
};

/** The offsets of all partitions must fit in the Last-Event-ID header. */
const PARTITIONS_MAX = 4000;
const LOOKUP_CONCURRENCY = 32;

const tailQuery = z.strictObject({
  from: z
    .string()
    .max(64)
    .optional()
    .meta({
      description: `Start position: ${POSITION_FORMS}. Default: end. Last-Event-ID takes precedence.`,
    }),
  to: z.enum(['end', 'latest']).optional().meta({
    description:
      'Ends the stream once each partition has reached its present end or sent an error, for a client that polls.',
  }),
  partition: partitionsQuery,
  ...filterQueries,
  ...encodingQueries,
  overflow: z.enum(['drop', 'wait']).optional().meta({
    description: 'Whether records above the rate limit are dropped and counted (default) or delayed.',
  }),
});

const lastEventId = z.looseObject({
  'last-event-id': z
    .string()
    .optional()
    .meta({ description: 'Resumes after this event ID: comma-separated partition:offset pairs.' }),
});

/** The present end offsets of the partitions that have records after the position. */
function endsBeyond(position: TailPosition, topic: TopicView, upTo: Visibility): Map<number, number> {
  const ends = new Map<number, number>();
  for (const [partition, offset] of position) {
    const end = visibleEndOffset(topic.partitions[partition]!, upTo);
    if (end > offset) ends.set(partition, end);
  }
  return ends;
}

export function tailRoute(
  server: HttpServer,
  target: AdminTarget,
  limits: RequestLimits,
  auth: HttpAuthenticator,
): void {
  const { hub } = target;
  const tails = new Set<Tail>();
  server.addHook('preClose', async () => {
    for (const tail of tails) tail.end('the hub is shutting down');
  });

  server.get('/api/v1/topics/:topic/tail', {
    config: {
      role: 'user',
      errorCodes: ['not_found', 'too_many_requests', 'quota_exceeded', 'storage', 'not_ready'],
    },
    // A HEAD request would never end.
    exposeHeadRoute: false,
    schema: {
      operationId: 'tailRecords',
      summary:
        'Tail a topic as server-sent events: record, dropped, skipped, held, error, start, position and end.',
      tags: ['records'],
      params: z.strictObject({ topic: topicParam }),
      headers: lastEventId,
      querystring: tailQuery,
      response: {
        200: {
          description: 'An event stream. The schema describes the data of `record` events.',
          content: { 'text/event-stream': { schema: recordSchema } },
        },
        ...errorResponses,
      },
    },
    handler: async (request, reply) => {
      const { query, principal, headers } = request;
      requireAccess(hub.access, principal, 'read', 'topic', request.params.topic);
      const quota = admitRead(hub, principal, reply.raw);
      reply.raw.once('close', limits.tails.acquire(principal));
      const topic = await requireCurrentTopic(hub, request.params.topic, request.query.partition);
      const decoder = await openDecoder(target, request, topic.name, query);
      const filter = createRecordFilter(query, topic.name, target, decoder);
      const reader = new RequestReader(hub, limits, request, reply.raw);
      const search = { hub, filter, reader, upTo: isolationToVisibility(query) };
      const position = await startPosition(topic, query, headers['last-event-id'], search);
      const currentTopic = refreshTopic(topic, position, query.partition === undefined);
      const remainingEnds = query.to && endsBeyond(position, currentTopic, search.upTo);
      const output = new PassThrough();
      // The client may have disconnected during the offset lookups.
      if (reply.raw.destroyed) output.destroy();
      const tail = new Tail(
        {
          hub,
          topic: currentTopic,
          position,
          remainingEnds,
          filter,
          reader,
          output,
          isAuthorized: () =>
            isStillAdmitted(auth, request) && hub.access.allows(principal, 'read', 'topic', topic.name),
          encodings: query,
          decoder,
          quota,
          onHeld: (bytes) => memoryOf(request).hold('response', bytes + reply.raw.writableLength),
          counters: server.counters,
          includesNewPartitions: query.partition === undefined,
          visibility: isolationToVisibility(query),
          overflow: query.overflow ?? 'drop',
          rateLimit: new TailRateLimiter(RATE_LIMITS, hub.clock),
        },
        () => tails.delete(tail),
      );
      tails.add(tail);
      if (remainingEnds?.size === 0) tail.end(REACHED_END);
      reply.raw.on('drain', () => tail.reportHeld());
      reply.header('x-accel-buffering', 'no');
      return sendStream(reply, 'text/event-stream; charset=utf-8', output);
    },
  });

  /** The topic may have been deleted or extended during the offset lookups. */
  function refreshTopic(topic: TopicView, position: TailPosition, includesNewPartitions: boolean): TopicView {
    const currentTopic = hub.topics.getById(topic.topicId);
    if (currentTopic === undefined) {
      throw new AdminError('not_found', `topic ${topic.name} was deleted`, { field: 'topic' });
    }
    if (includesNewPartitions) {
      for (const { partition } of currentTopic.partitions)
        if (!position.has(partition)) position.set(partition, 0);
    }
    return currentTopic;
  }

  async function startPosition(
    topic: TopicView,
    query: z.output<typeof tailQuery>,
    eventId: string | undefined,
    search: PositionSearch,
  ): Promise<TailPosition> {
    const partitions = selectPartitions(topic, query.partition);
    if (partitions.length > PARTITIONS_MAX) {
      throw new AdminError('invalid_request', `cannot tail more than ${PARTITIONS_MAX} partitions`, {
        field: 'partition',
        hint: 'select fewer with partition=',
      });
    }
    if (eventId !== undefined && eventId !== '') {
      const position = parseEventId(eventId, topic);
      // Partitions added since that event start at offset 0.
      for (const { partition } of partitions) if (!position.has(partition)) position.set(partition, 0);
      return position;
    }
    const from = parsePositionParam(query.from ?? 'end', 'from', topic, hub.clock.now());
    const { upTo } = search;
    const endOffsets = partitions.map((partition) => ({ partition, end: visibleEndOffset(partition, upTo) }));
    const offsets = await mapConcurrently(endOffsets, LOOKUP_CONCURRENCY, async ({ partition, end }) => {
      try {
        return [partition.partition, await resolveFilteredPosition(partition, from, end, search)] as const;
      } catch (error) {
        throw partitionReadError(partition, error);
      }
    });
    return new Map(offsets);
  }
}
