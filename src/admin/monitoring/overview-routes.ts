// Routes that summarize the hub's current state and its last hour.

import * as z from 'zod';
import type { Principal } from '../../../protocols/port/index.ts';
import { upperBound } from '../bounds.ts';
import { uncommittedRecordsSchema } from '../groups/lag.ts';
import { requireAccess } from '../http/access.ts';
import type { HttpServer } from '../http/http-server.ts';
import { unavailableNodesSchema } from '../http/nodes.ts';
import { pageSchema } from '../http/paging.ts';
import type { ProcessControls } from '../http/process-controls.ts';
import { largest } from '../http/ranking.ts';
import { count, errorResponses, integerQuery, milliseconds, optionalQueueFields } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import { mayOvercount, recordsBoundSchema } from '../topics/record-counts.ts';
import { topicSize } from '../topics/views.ts';
import { problemSchema } from './checks/problem.ts';
import {
  type ByProtocol,
  byProtocol,
  connectionCounts,
  type History,
  RANKED_MAX,
  SAMPLE_INTERVAL_MS,
  type Sample,
} from './history.ts';
import { laggingConsumers, mayDescribe, unread } from './lag.ts';
import { clusterProblems, errorsFirst, nodeProblems } from './problems.ts';

export const LISTED_MAX = 5;

const perProtocol = z.strictObject({ kafka: z.number(), mqtt: z.number(), http: z.number() });

const overviewSchema = z
  .strictObject({
    topics: count.meta({ description: 'Excludes internal topics, as does `records`.' }),
    records: count,
    recordsBound: recordsBoundSchema,
    logBytes: count.meta({ description: 'Size on disk.' }),
    uncompressedLogBytes: count,
    disk: z.strictObject({ totalBytes: z.number(), usableBytes: z.number() }).nullable(),
    flushedBytesPerDay: count.nullable().meta({
      description:
        'Estimated bytes written to storage devices per day, at the rate of the last hour. Null for ten minutes after a start.',
    }),
    connections: perProtocol,
    problems: z
      .array(z.string())
      .meta({ description: "The messages of each node's problems; see `listProblems`." }),
    busiestTopics: z
      .array(z.strictObject({ topic: z.string(), recordsPerSecond: z.number() }))
      .meta({ description: 'Over the last minute.' }),
    laggingConsumers: z
      .array(
        z.strictObject({
          protocol: z.enum(['kafka', 'mqtt']),
          id: z.string(),
          lag: count,
          ...optionalQueueFields,
          uncommittedRecords: uncommittedRecordsSchema,
        }),
      )
      .meta({ description: 'Consumer groups and connected MQTT clients.' }),
    unavailableNodes: unavailableNodesSchema,
  })
  .meta({ id: 'Overview', description: "The hub's current state." });

const sampleSchema = z.strictObject({
  atMs: milliseconds,
  appended: perProtocol.meta({ description: 'Records per second.' }),
  delivered: perProtocol.meta({ description: 'Records per second.' }),
  connections: perProtocol,
  logBytes: count,
  worstLag: count,
  worstUnread: count.meta({ description: 'Like `worstLag`, but with the queued messages of MQTT clients.' }),
});

export type Overview = z.output<typeof overviewSchema>;
export type HistoryItem = z.output<typeof sampleSchema>;

const historySchema = pageSchema(
  sampleSchema,
  'History',
  `A sample every ${SAMPLE_INTERVAL_MS / 1000} seconds, oldest first.`,
);

const problemPage = pageSchema(problemSchema, 'ProblemList', 'The current problems, errors first.');

export function overviewRoutes(
  server: HttpServer,
  target: AdminTarget,
  history: History,
  { configuration }: ProcessControls,
): void {
  const { hub } = target;
  const authorize = (principal: Principal) =>
    requireAccess(hub.access, principal, 'describe', 'cluster', hub.cluster.clusterId);

  server.get('/api/v1/overview', {
    config: { role: 'viewer' },
    schema: {
      operationId: 'getOverview',
      summary: 'Get totals, current problems, the busiest topics and the highest lags.',
      tags: ['hub'],
      response: { 200: overviewSchema, ...errorResponses },
    },
    handler: async ({ principal }) => {
      authorize(principal);
      const lastMinute = history.last(1);
      const problems = await nodeProblems({ target, principal, lastMinute, configuration });
      const disk = await hub.diskSpace();
      const isVisible = ({ topic }: { topic: string }) =>
        hub.access.allows(principal, 'describe', 'topic', topic);
      const all = hub.topics.list().map((topic) => ({ topic, ...topicSize(topic) }));
      const topics = all.filter(({ topic }) => !topic.internal && isVisible({ topic: topic.name }));
      const records = topics.reduce((sum, size) => sum + size.records, 0);
      const partitions = topics.flatMap(({ topic }) => topic.partitions);
      return {
        topics: topics.length,
        records,
        recordsBound: upperBound(records, await mayOvercount(hub, partitions)),
        logBytes: all.reduce((sum, { bytes }) => sum + bytes, 0),
        uncompressedLogBytes: all.reduce((sum, { uncompressedBytes }) => sum + uncompressedBytes, 0),
        disk: disk ?? null,
        flushedBytesPerDay: history.flushedBytesPerDay(),
        connections: connectionCounts(target),
        problems: problems.map(({ message }) => message),
        busiestTopics: largest(
          topicRates(lastMinute).filter(isVisible),
          (topic) => topic.recordsPerSecond,
          LISTED_MAX,
        ),
        laggingConsumers: laggingConsumers(target, RANKED_MAX, isVisible)
          .filter((consumer) => mayDescribe(hub, principal, consumer))
          .slice(0, LISTED_MAX),
      };
    },
  });

  server.get('/api/v1/problems', {
    config: { role: 'viewer' },
    schema: {
      operationId: 'listProblems',
      summary: 'List the current problems, each with a link to the dashboard.',
      tags: ['hub'],
      response: { 200: problemPage, ...errorResponses },
    },
    handler: async ({ principal }) => {
      authorize(principal);
      const { multiNode, nodeId } = hub.cluster;
      const own = await nodeProblems({ target, principal, lastMinute: history.last(1), configuration });
      const located = multiNode === undefined ? own : own.map((problem) => ({ ...problem, nodeId }));
      const shared = await Array.fromAsync(clusterProblems(target));
      return { items: errorsFirst([...shared, ...located]), next: null };
    },
  });

  server.get('/api/v1/history', {
    config: { role: 'viewer' },
    schema: {
      operationId: 'getHistory',
      summary:
        'Get up to an hour of history of throughput, connections, log size and lag. A restart clears the history.',
      tags: ['hub'],
      querystring: z.strictObject({
        minutes: integerQuery(1, 60, 'Length of the period. Default: 60.'),
      }),
      response: { 200: historySchema, ...errorResponses },
    },
    handler: ({ principal, query }) => {
      authorize(principal);
      const items = history.last(query.minutes ?? 60).map((sample) => {
        const { atMs, seconds, connections, logBytes, lagging } = sample;
        const rates = (counts: ByProtocol) => byProtocol((name) => rate(counts[name], seconds));
        const visible = lagging.filter((consumer) => mayDescribe(hub, principal, consumer));
        return {
          atMs,
          appended: rates(sample.appended),
          delivered: rates(sample.delivered),
          connections,
          logBytes,
          worstLag: visible[0]?.lag ?? 0,
          worstUnread: Math.max(0, ...visible.map(unread)),
        };
      });
      return { items, next: null };
    },
  });
}

function rate(records: number, seconds: number): number {
  return Number((records / seconds).toFixed(2));
}

function topicRates(samples: readonly Sample[]) {
  const seconds = samples.reduce((sum, sample) => sum + sample.seconds, 0);
  const totals = new Map<string, number>();
  for (const { topic, records } of samples.flatMap(({ busiest }) => busiest))
    totals.set(topic, (totals.get(topic) ?? 0) + records);
  return [...totals].map(([topic, records]) => ({ topic, recordsPerSecond: rate(records, seconds) }));
}
