// The route that lists every partition with its leader, in-sync replicas and replica lag.
import * as z from 'zod';
import type { Cluster, Hub, Partition } from '../../../protocols/port/index.ts';
import type { HttpServer } from '../http/http-server.ts';
import { refreshView } from '../http/nodes.ts';
import { pageQuery, pageSchema, paginate } from '../http/paging.ts';
import { booleanQuery, count, errorResponses } from '../http/schemas.ts';
import { collectLeaderReports, type LeaderReport } from '../topics/leader-reports.ts';

const itemSchema = z
  .strictObject({
    topic: z.string(),
    partition: count,
    leader: z.int().nullable().meta({ description: 'Null if the partition is offline.' }),
    leaderEpoch: z.int(),
    logEnd: count.nullable().meta({ description: 'Null if no leader responded, as is `lag`.' }),
    replicas: z.array(
      z.strictObject({
        nodeId: z.int(),
        inSync: z.boolean(),
        lag: count.nullable().meta({ description: 'Offsets not yet acknowledged to the current leader.' }),
      }),
    ),
  })
  .meta({ id: 'PartitionReplicas', description: 'A partition and the state of its replicas.' });
export type PartitionItem = z.output<typeof itemSchema>;

const replicasPage = pageSchema(
  itemSchema,
  'PartitionReplicasPage',
  'A page of partitions, by topic and number.',
);

export function replicaRoutes(server: HttpServer, hub: Hub): void {
  server.get('/api/v1/cluster/partitions', {
    config: { role: 'viewer' },
    schema: {
      operationId: 'listPartitionReplicas',
      summary: 'List partitions with their leaders, in-sync replicas and replica lag.',
      tags: ['hub'],
      querystring: pageQuery.extend({
        internal: booleanQuery('Includes internal topics. Default: true.'),
        unhealthy: booleanQuery('Lists only offline and under-replicated partitions.'),
      }),
      response: { 200: replicasPage, ...errorResponses },
    },
    handler: async ({ principal, query: { search = '', internal = true, unhealthy, ...paging } }) => {
      await refreshView(hub);
      const liveNodes = new Set(hub.cluster.nodes().map(({ nodeId }) => nodeId));
      const partitions = hub.topics
        .list()
        .filter(
          (topic) => (internal || !topic.internal) && topic.name.toLowerCase().includes(search.toLowerCase()),
        )
        .filter(({ name }) => hub.access.allows(principal, 'describe', 'topic', name))
        .flatMap((topic) => topic.partitions)
        .filter((partition) => !unhealthy || !isHealthy(toItem(hub.cluster, liveNodes, partition)));
      const { items, next } = paginate(partitions, sortKey, paging);
      const { reportOf, coverage } = await collectLeaderReports(hub, items);
      return {
        items: items.map((item) => toItem(hub.cluster, liveNodes, item, reportOf(item))),
        next,
        ...coverage,
      };
    },
  });
}

/** A space sorts before every character of a topic name. */
function sortKey({ topic, partition }: Partition): string {
  return `${topic} ${String(partition).padStart(10, '0')}`;
}

function isHealthy({ leader, replicas }: PartitionItem): boolean {
  return leader !== null && replicas.every(({ inSync }) => inSync);
}

function toItem(
  cluster: Cluster,
  liveNodes: ReadonlySet<number>,
  { topic, partition, leaderEpoch }: Partition,
  report?: LeaderReport,
): PartitionItem {
  const leader = cluster.leaderOf(topic, partition);
  const isr = cluster.inSyncReplicasOf(topic, partition);
  const replicas = cluster.replicasOf(topic, partition).map((nodeId) => ({
    nodeId,
    inSync: liveNodes.has(nodeId) && isr.includes(nodeId),
    lag: report?.lags.find((entry) => entry.nodeId === nodeId)?.lag ?? null,
  }));
  return {
    topic,
    partition,
    leader: leader < 0 ? null : leader,
    leaderEpoch,
    logEnd: report?.logEndOffset ?? null,
    replicas,
  };
}
