// The route that summarizes the nodes and partitions of the cluster.
import * as z from 'zod';
import { FEATURE_LEVEL } from '../../../protocols/cluster/feature-level.ts';
import type { Hub, Member, Node, Principal } from '../../../protocols/port/index.ts';
import { withDeadline } from '../../../storage/base/timeout.ts';
import { formatAddress } from '../../config/address.ts';
import type { HttpServer } from '../http/http-server.ts';
import { count, errorResponses } from '../http/schemas.ts';

const SYNC_TIMEOUT_MS = 2000;
const TOPIC_NAMES_MAX = 100;

const statusSchema = z
  .strictObject({
    clusterId: z.string(),
    nodeId: z.int().meta({ description: 'The node that answered.' }),
    controller: z.int().nullable(),
    current: z
      .boolean()
      .meta({ description: 'False if etcd is unreachable, so that the answer may be stale.' }),
    etcdOutOfSpace: z
      .boolean()
      .meta({ description: 'True while etcd refuses writes with its NOSPACE alarm.' }),
    featureLevel: z.int().meta({
      description:
        'The level of formats and features in use. A release with a lower level cannot join the cluster.',
    }),
    supportedFeatureLevel: z
      .int()
      .meta({ description: 'The highest level that the answering node supports.' }),
    partitions: count,
    underReplicatedPartitions: count,
    underMinIsrPartitions: count.meta({ description: 'Partitions with too few in-sync replicas to commit.' }),
    offlinePartitions: count,
    divergedPartitions: count.meta({
      description: 'Partitions with a replica that holds committed records which a leader lacked.',
    }),
    singleReplicaTopics: count.meta({
      description: 'Topics with a partition that has one replica. 0 on a single node and on a shared volume.',
    }),
    singleReplicaTopicNames: z.array(z.string()).meta({
      description: `The first ${TOPIC_NAMES_MAX} of them that the caller may describe.`,
    }),
    nodes: z.array(
      z.strictObject({
        nodeId: z.int(),
        state: z.enum(['live', 'draining', 'down']),
        conditions: z.array(z.string()).meta({
          description:
            'Faults that a cluster node reports, or last reported: `disk-full`, `disk-stalled` or `isolated`.',
        }),
        unreachableNodes: z.array(z.int()).meta({ description: 'Live nodes to which its link is cut.' }),
        version: z.string().nullable().meta({ description: 'The release last run. Null if it is unknown.' }),
        rack: z.string().nullable(),
        peerAddress: z.string().nullable(),
        leaders: count,
        replicas: count,
        inSyncReplicas: count,
      }),
    ),
  })
  .meta({
    id: 'ClusterStatus',
    description: 'The nodes and partitions of the cluster. A single node is a cluster of one.',
    examples: [
      {
        clusterId: 'q3Vw2kzbTsGX9SUDJt1ZXA',
        nodeId: 1,
        controller: 1,
        current: true,
        etcdOutOfSpace: false,
        featureLevel: 11,
        supportedFeatureLevel: 12,
        partitions: 32,
        underReplicatedPartitions: 0,
        underMinIsrPartitions: 0,
        offlinePartitions: 0,
        divergedPartitions: 0,
        singleReplicaTopics: 1,
        singleReplicaTopicNames: ['orders'],
        nodes: [
          {
            nodeId: 1,
            state: 'live',
            conditions: [],
            unreachableNodes: [],
            version: '0.13.0',
            rack: null,
            peerAddress: 'hub-1:9641',
            leaders: 32,
            replicas: 32,
            inSyncReplicas: 32,
          },
        ],
      },
    ],
  });

export type ClusterStatus = z.infer<typeof statusSchema>;
export type ClusterNode = ClusterStatus['nodes'][number];

export function clusterRoutes(server: HttpServer, hub: Hub, version: string): void {
  server.get('/api/v1/cluster', {
    config: { role: 'viewer' },
    schema: {
      operationId: 'getClusterStatus',
      summary: 'Get the nodes and the counts of unhealthy partitions.',
      tags: ['hub'],
      response: { 200: statusSchema, ...errorResponses },
    },
    handler: ({ principal }) => clusterStatus(hub, principal, version),
  });
}

async function clusterStatus(hub: Hub, principal: Principal, ownVersion: string): Promise<ClusterStatus> {
  const { cluster, clock } = hub;
  const current = (await withDeadline(clock, SYNC_TIMEOUT_MS, cluster.sync())) === true;
  const members: readonly (Node & Partial<Member>)[] =
    cluster.multiNode?.members() ?? cluster.nodes().map((node) => ({ ...node, version: ownVersion }));
  const { nodes, counts, singleReplicaTopics } = partitionHealth(hub, members);
  const controller = cluster.controller() < 0 ? null : cluster.controller();
  return {
    clusterId: cluster.clusterId,
    nodeId: cluster.nodeId,
    controller,
    current,
    etcdOutOfSpace: cluster.multiNode?.isMetadataFull() ?? false,
    featureLevel: cluster.multiNode?.featureLevel() ?? FEATURE_LEVEL,
    supportedFeatureLevel: FEATURE_LEVEL,
    ...counts,
    singleReplicaTopics: singleReplicaTopics.size,
    singleReplicaTopicNames: [...singleReplicaTopics]
      .filter((name) => hub.access.allows(principal, 'describe', 'topic', name))
      .sort()
      .slice(0, TOPIC_NAMES_MAX),
    nodes,
  };
}

export function partitionHealth({ cluster, topics }: Hub, members: readonly (Node & Partial<Member>)[]) {
  const nodes = members.map((member) => ({
    nodeId: member.nodeId,
    state: member.state ?? 'live',
    conditions: [...(member.conditions ?? [])],
    unreachableNodes: [...(member.unreachableNodes ?? [])],
    version: member.version ?? null,
    rack: member.rack ?? null,
    peerAddress: member.peer === undefined ? null : formatAddress(member.peer),
    leaders: 0,
    replicas: 0,
    inSyncReplicas: 0,
  }));
  const counts = {
    partitions: 0,
    underReplicatedPartitions: 0,
    underMinIsrPartitions: 0,
    offlinePartitions: 0,
    divergedPartitions: 0,
  };
  const singleReplicaTopics = new Set<string>();
  for (const { topic, partition } of topics.list().flatMap(({ partitions }) => partitions)) {
    const leader = cluster.leaderOf(topic, partition);
    const replicas = cluster.replicasOf(topic, partition);
    const isr = cluster.inSyncReplicasOf(topic, partition);
    let inSyncCount = 0;
    for (const node of nodes) {
      if (node.nodeId === leader) node.leaders++;
      if (replicas.includes(node.nodeId)) node.replicas++;
      if (node.state === 'down' || !isr.includes(node.nodeId)) continue;
      node.inSyncReplicas++;
      inSyncCount++;
    }
    counts.partitions++;
    if (cluster.multiNode?.isReplicated && replicas.length === 1) singleReplicaTopics.add(topic);
    if (inSyncCount < replicas.length) counts.underReplicatedPartitions++;
    if (inSyncCount < (cluster.multiNode?.minIsrOf(topic, partition) ?? 1)) counts.underMinIsrPartitions++;
    if (leader < 0 || cluster.multiNode?.awaitsTakeover(topic, partition)) counts.offlinePartitions++;
    if (cluster.multiNode?.hasDiverged(topic, partition)) counts.divergedPartitions++;
  }
  return { nodes, counts, singleReplicaTopics };
}
