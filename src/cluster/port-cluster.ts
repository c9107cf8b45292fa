// Implements the port's `Cluster` on the cached metadata.

import type { Cluster, MultiNode } from '../../protocols/port/index.ts';
import { findCoordinator } from '../hub/cluster.ts';
import type { HubTopics } from '../hub/topics/topics.ts';
import { awaitsTakeover } from './health.ts';
import { cachedFeatureLevel } from './metadata/cluster-records.ts';
import type { NodeContext } from './metadata/context.ts';
import { conditionsOf, cutLinksOf } from './metadata/impairment.ts';
import { divergedReplicas, NO_LEADER } from './metadata/records.ts';
import { hasLiveLeader, isDraining } from './metadata/view.ts';
import { createOperations } from './operations/operations.ts';

interface PortClusterParts
  extends Pick<Cluster, 'clusterId' | 'allocateProducerId'>,
    Pick<MultiNode, 'peers' | 'dataPlane' | 'leaseTtlMs'>,
    Pick<MultiNode, 'isIsolated' | 'isCutOff' | 'hasStaleMetadata' | 'followerOffsetsOf'> {
  readonly topics: HubTopics;
}

export function createPortCluster(context: NodeContext, options: PortClusterParts): Cluster {
  const { topics, clusterId, allocateProducerId, ...parts } = options;
  const { nodeId, metadata, view } = context;
  const sortedNodes = () => [...view.nodes].sort(([a], [b]) => a - b);
  const multiNode: MultiNode = {
    ...parts,
    operations: createOperations(context, parts.peers, topics),
    featureLevel: () => cachedFeatureLevel(metadata),
    isMetadataFull: () => metadata.isOutOfSpace,
    etcdHealth: () => metadata.health(),
    isReplicated: !view.isSharedVolume,
    members: () =>
      sortedNodes().map(([id, { value }]) => {
        const liveState = isDraining(view, id) ? 'draining' : 'live';
        return {
          nodeId: id,
          rack: value.rack,
          peer: value.peer,
          version: value.version,
          state: view.live.has(id) ? liveState : 'down',
          conditions: conditionsOf(view, id),
          unreachableNodes: cutLinksOf(view, id),
        };
      }),
    awaitsTakeover: (topic, partition) => {
      const record = view.partition(topic, partition);
      return record !== undefined && awaitsTakeover(view, record);
    },
    hasDiverged: (topic, partition) => {
      const record = view.partition(topic, partition);
      return record !== undefined && divergedReplicas(record).length > 0;
    },
    minIsrOf: (topic, partition) => view.partition(topic, partition)?.minIsr ?? 1,
  };
  const cluster: Cluster = {
    multiNode,
    clusterId,
    allocateProducerId,
    nodeId,
    sync: () => metadata.sync(),
    nodes: () =>
      sortedNodes().flatMap(([id, { value }]) =>
        view.live.has(id) ? [{ nodeId: id, rack: value.rack }] : [],
      ),
    leaderOf: (topic, partition) => {
      const record = view.partition(topic, partition);
      return record !== undefined && hasLiveLeader(view, record) ? record.leader : NO_LEADER;
    },
    replicasOf: (topic, partition) => view.partition(topic, partition)?.replicas ?? [],
    inSyncReplicasOf: (topic, partition) => view.partition(topic, partition)?.isr ?? [],
    eligibleReplicasOf: (topic, partition) => view.partition(topic, partition)?.elr ?? [],
    controller: () => view.controller?.nodeId ?? NO_LEADER,
    coordinatorOf: (kind, id) => findCoordinator(cluster, topics, kind, id),
    endpoint: (id, name) => {
      const endpoint = view.nodes.get(id)?.value.endpoints.find(({ listener }) => listener === name);
      return endpoint && { host: endpoint.host, port: endpoint.port };
    },
  };
  return cluster;
}
