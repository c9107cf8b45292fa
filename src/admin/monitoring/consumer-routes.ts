// Routes that list and describe the consumers of both protocols.
import * as z from 'zod';
import type { Principal } from '../../../protocols/port/index.ts';
import { nextSlice } from '../../../storage/base/scheduler.ts';
import { uncommittedPartitionsSchema, uncommittedRecordsSchema } from '../groups/lag.ts';
import { requireAccess } from '../http/access.ts';
import { AdminError } from '../http/errors.ts';
import type { HttpServer } from '../http/http-server.ts';
import {
  encodeCursor,
  invalidCursorError,
  nameQuery,
  pageQuery,
  pageSchema,
  sortQuery,
} from '../http/paging.ts';
import { largest } from '../http/ranking.ts';
import { count, errorResponses, milliseconds, optionalQueueFields, topicParam } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import { LISTED_SUBSCRIPTIONS_MAX, readConsumer, withUncommittedRecords } from './consumers.ts';
import { type History, RANKED_MAX, type Sample } from './history.ts';
import { type ConsumerKey, laggingConsumers, mayDescribe, unread } from './lag.ts';

/** A page ends early after this many consumers or this much time. Each offline session costs a log read. */
const EXAMINED_MAX = 1000;
const PAGE_TIME_MS = 400;
const READ_CONCURRENCY = 10;

const protocolSchema = z.enum(['kafka', 'mqtt']);

const itemSchema = z
  .strictObject({
    protocol: protocolSchema,
    id: z.string().meta({ description: 'The group ID or MQTT client identifier.' }),
    state: z.string().meta({ description: "A group's state, or `connected` or `offline`." }),
    persistent: z.boolean(),
    reads: z
      .array(z.string())
      .meta({ description: `Up to ${LISTED_SUBSCRIPTIONS_MAX} Kafka topics or MQTT filters.` }),
    lag: count.meta({ description: 'Summed over partitions. For MQTT it includes non-matching records.' }),
    ...optionalQueueFields,
    uncommittedRecords: uncommittedRecordsSchema,
  })
  .meta({ id: 'ConsumerSummary', description: 'A consumer group or an MQTT subscriber.' });

const consumerPage = pageSchema(itemSchema, 'ConsumerPage', 'A page of groups, then subscribers, by ID.');

const consumerSchema = z
  .strictObject({
    ...itemSchema.shape,
    partitions: z.array(
      z.strictObject({
        topic: z.string(),
        partition: count,
        offset: count.nullable(),
        lag: count,
        queued: count.optional().meta({ description: 'MQTT messages that wait to be sent.' }),
        owner: z.string().nullable().meta({ description: 'The client ID of the current reader.' }),
      }),
    ),
    uncommittedPartitions: uncommittedPartitionsSchema,
    history: z
      .array(z.strictObject({ atMs: milliseconds, lag: count, queued: count.optional() }))
      .meta({ description: 'The known samples of the last hour, then the current lag.' }),
  })
  .meta({ id: 'Consumer', description: 'A consumer with its positions and lag history.' });

export type ConsumerItem = z.output<typeof itemSchema>;
export type ConsumerDetail = z.output<typeof consumerSchema>;

const listQuery = z.strictObject({
  ...pageQuery.shape,
  sort: sortQuery('lag'),
  protocol: protocolSchema.optional(),
  topic: topicParam
    .optional()
    .meta({ description: 'Lists the readers of this topic, with their lag in it.' }),
});

export function consumerRoutes(server: HttpServer, target: AdminTarget, history: History): void {
  const { hub } = target;

  server.get('/api/v1/consumers', {
    config: { role: 'viewer', errorCodes: ['storage'] },
    schema: {
      operationId: 'listConsumers',
      summary:
        'List consumer groups and MQTT subscribers with their lag. A page can be short or empty; continue until `next` is null.',
      tags: ['groups'],
      querystring: listQuery,
      response: { 200: consumerPage, ...errorResponses },
    },
    handler: async ({ principal, query }) => {
      const { limit } = nameQuery(query);
      const isRanked = query.sort === 'lag';
      const keys = (isRanked ? rankingCandidates : candidates)(target, principal, query);
      const deadlineMs = hub.clock.monotonic() + PAGE_TIME_MS;
      const items: ConsumerItem[] = [];
      for await (const { index, key, consumer } of readInOrder(target, principal, keys, query.topic)) {
        if (consumer !== undefined) {
          const { partitions, uncommittedPartitions: _, ...item } = withUncommittedRecords(target, consumer);
          if (query.topic === undefined || partitions.length > 0) items.push(item);
        }
        const isSpent = index + 1 === EXAMINED_MAX || hub.clock.monotonic() > deadlineMs;
        if (isRanked && isSpent) break;
        if (!isRanked && (isSpent || items.length === limit) && index + 1 < keys.length)
          return { items, next: encodeCursor(`${key.protocol}/${key.id}`) };
      }
      return {
        items: isRanked ? largest(items, unread, limit) : items,
        next: null,
      };
    },
  });

  server.get('/api/v1/consumers/:protocol/:id', {
    config: { role: 'viewer', errorCodes: ['not_found', 'storage', 'not_ready'] },
    schema: {
      operationId: 'getConsumer',
      summary: 'Get a consumer group or MQTT subscriber with its lag over time.',
      tags: ['groups'],
      params: z.strictObject({ protocol: protocolSchema, id: z.string() }),
      response: { 200: consumerSchema, ...errorResponses },
    },
    handler: async ({ principal, params }) => {
      if (params.protocol === 'kafka') requireAccess(hub.access, principal, 'describe', 'group', params.id);
      else requireAccess(hub.access, principal, 'describe', 'cluster', hub.cluster.clusterId);
      const consumer = await readConsumer(target, principal, params);
      if (consumer === undefined)
        throw new AdminError('not_found', `consumer "${params.id}" does not exist`, { field: 'id' });
      const sampledSinceMs =
        params.protocol === 'kafka'
          ? 0
          : (target.messaging?.clients.get(params.id)?.connectedAtMs ?? Number.POSITIVE_INFINITY);
      // A sample sums all of a group's topics, including those hidden from this principal.
      const offsets = params.protocol === 'kafka' ? target.groups.offsets(params.id) : undefined;
      const hasHiddenTopic = offsets?.some(
        ({ topic }) => !hub.access.allows(principal, 'describe', 'topic', topic),
      );
      const past = hasHiddenTopic ? [] : lagHistory(history.last(60), params, sampledSinceMs);
      const points = [...past, { atMs: hub.clock.now(), lag: consumer.lag, queued: consumer.queued ?? 0 }];
      const hasQueue = params.protocol === 'mqtt';
      return {
        ...withUncommittedRecords(target, consumer),
        history: hasQueue ? points : points.map(({ atMs, lag }) => ({ atMs, lag })),
      };
    },
  });
}

/** Overlaps the log reads of a few consumers, and yields to the event loop in between. */
async function* readInOrder(
  target: AdminTarget,
  principal: Principal,
  keys: readonly ConsumerKey[],
  topic: string | undefined,
) {
  for (let first = 0; first < keys.length; first += READ_CONCURRENCY) {
    await nextSlice('queries');
    const reads = keys.slice(first, first + READ_CONCURRENCY).map(async (key, index) => ({
      index: first + index,
      key,
      consumer: await readConsumer(target, principal, key, topic),
    }));
    yield* await Promise.all(reads);
  }
}

/** Returns the consumers after the cursor, in page order. There are more than EXAMINED_MAX if any are left out. */
function candidates(
  { hub, groups, messaging }: AdminTarget,
  principal: Principal,
  query: z.output<typeof listQuery>,
): ConsumerKey[] {
  const { after: cursor, search } = nameQuery(query);
  const [, cursorProtocol, after] = /^(kafka|mqtt)\/(.*)$/s.exec(cursor ?? '') ?? [];
  if (cursor !== undefined && after === undefined) throw invalidCursorError();
  const isPastGroups = cursorProtocol === 'mqtt';
  const groupIds = (isPastGroups || query.protocol === 'mqtt' ? [] : groups.list())
    .map(({ groupId }) => groupId)
    .filter(
      (id) => (after === undefined || id > after) && id.toLowerCase().includes(search?.toLowerCase() ?? ''),
    )
    .sort();
  const subscribers = query.protocol === 'kafka' ? undefined : messaging?.subscribers;
  const clientIds =
    subscribers?.ids({ search, after: isPastGroups ? after : undefined, limit: EXAMINED_MAX + 1 }).names ??
    [];
  return [
    ...groupIds.map((id) => ({ protocol: 'kafka' as const, id })),
    ...clientIds.map((id) => ({ protocol: 'mqtt' as const, id })),
  ].filter((key) => mayDescribe(hub, principal, key));
}

/** Puts the highest lags that are known from memory first, because the request may end before the last candidate. */
function rankingCandidates(
  target: AdminTarget,
  principal: Principal,
  query: z.output<typeof listQuery>,
): ConsumerKey[] {
  const search = query.search?.toLowerCase() ?? '';
  const lagging = laggingConsumers(target, EXAMINED_MAX / 2, ({ topic }) => topic === (query.topic ?? topic))
    .map(({ protocol, id }) => ({ protocol, id }))
    .filter(
      (key) =>
        key.protocol === (query.protocol ?? key.protocol) &&
        key.id.toLowerCase().includes(search) &&
        mayDescribe(target.hub, principal, key),
    );
  const keys = [...lagging, ...candidates(target, principal, query)];
  return [...new Map(keys.map((key) => [`${key.protocol}/${key.id}`, key])).values()];
}

/** A sampled consumer that is missing from a ranking had no lag, unless the ranking was full. */
function lagHistory(samples: readonly Sample[], key: ConsumerKey, sampledSinceMs: number) {
  return samples.flatMap(({ atMs, lagging }) => {
    const ranked = lagging.find(({ protocol, id }) => protocol === key.protocol && id === key.id);
    const isKnown = ranked !== undefined || (atMs >= sampledSinceMs && lagging.length < RANKED_MAX);
    return isKnown ? [{ atMs, lag: ranked?.lag ?? 0, queued: ranked?.queued ?? 0 }] : [];
  });
}
