// Cluster metadata for a single node.
import type { Cluster, Endpoint, Node } from '../../protocols/port/index.ts';
import type { BlockIdAllocator } from './id-allocator.ts';
import { partitionOfKey } from './murmur2.ts';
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

export class SingleNodeCluster implements Cluster {
  readonly clusterId: string;
  readonly nodeId: number;
  readonly #options: ClusterOptions;
  readonly #nodes: readonly Node[];

  constructor(options: ClusterOptions) {
    this.clusterId = options.clusterId;
    this.nodeId = options.nodeId;
    this.#options = options;
    this.#nodes = [{ nodeId: options.nodeId, rack: options.rack }];
  }

  nodes(): readonly Node[] {
    return this.#nodes;
  }

  /** A partition whose log did not open has no leader. */
  leaderOf(topic: string, partition: number): number {
    const handle = this.#options.topics.partition(topic, partition);
    return handle?.log === undefined ? NO_NODE : this.nodeId;
  }

  replicasOf(topic: string, partition: number): readonly number[] {
    return this.#options.topics.partition(topic, partition) === undefined ? [] : [this.nodeId];
  }

  inSyncReplicasOf(topic: string, partition: number): readonly number[] {
    return this.replicasOf(topic, partition);
  }

  eligibleReplicasOf(): readonly number[] {
    return [];
  }

  sync(): Promise<boolean> {
    return Promise.resolve(true);
  }

  controller(): number {
    return this.nodeId;
  }

  coordinatorOf(kind: 'group' | 'transaction' | 'session', id: string): number {
    return findCoordinator(this, this.#options.topics, kind, id);
  }

  endpoint(nodeId: number, listener: string): Endpoint | undefined {
    return nodeId === this.nodeId ? this.#options.advertised(listener) : undefined;
  }

  allocateProducerId(): Promise<number> {
    return this.#options.producerIds.allocate();
  }
}
