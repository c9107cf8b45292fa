// Cluster metadata for a single node.
import type { Cluster, Endpoint } from '../../protocols/port/index.ts';
import { partitionOfKey } from '../../storage/base/murmur2.ts';
import type { BlockIdAllocator } from './id-allocator.ts';
import type { HubTopics } from './topics/topics.ts';

/**
 * The coordinator of a group, transaction or session is the leader of the partition that its ID hashes to in these
 * topics.
 */
export const COORDINATION_TOPICS = {
  group: '__consumer_offsets',
  transaction: '__transaction_state',
  session: '__mqtt_sessions',
} as const;

const NO_NODE = -1;

export function findCoordinator(
  cluster: Cluster,
  topics: HubTopics,
  kind: keyof typeof COORDINATION_TOPICS,
  id: string,
): number {
  const name = COORDINATION_TOPICS[kind];
  const topic = topics.get(name);
  if (topic === undefined) return NO_NODE;
  return cluster.leaderOf(name, partitionOfKey(Buffer.from(id, 'utf8'), topic.partitions.length));
}

interface ClusterOptions {
  readonly clusterId: string;
  readonly nodeId: number;
  readonly rack: string | undefined;
  readonly topics: HubTopics;
  readonly producerIds: BlockIdAllocator;
  readonly advertised: (listener: string) => Endpoint | undefined;
}

export function createSingleNodeCluster(options: ClusterOptions): Cluster {
  const { clusterId, nodeId, rack, topics, producerIds, advertised } = options;
  const nodes = [{ nodeId, rack }];
  const replicasOf = (topic: string, partition: number): readonly number[] =>
    topics.partition(topic, partition) === undefined ? [] : [nodeId];
  const cluster: Cluster = {
    clusterId,
    nodeId,
    nodes: () => nodes,
    // A partition whose log did not open has no leader.
    leaderOf: (topic, partition) => {
      const handle = topics.partition(topic, partition);
      return handle?.log === undefined || handle.isVolumeOffline ? NO_NODE : nodeId;
    },
    replicasOf,
    inSyncReplicasOf: replicasOf,
    eligibleReplicasOf: () => [],
    sync: () => Promise.resolve(true),
    controller: () => nodeId,
    coordinatorOf: (kind, id) => findCoordinator(cluster, topics, kind, id),
    endpoint: (id, listener) => (id === nodeId ? advertised(listener) : undefined),
    allocateProducerId: () => producerIds.allocate(),
  };
  return cluster;
}
