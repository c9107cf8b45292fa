// The nodes of the cluster and the replicas of every partition.

import type { ClusterNode, ClusterStatus } from '../../admin/node/cluster.ts';
import { useApi } from '../api/hooks.ts';
import { formatCount } from '../format/numbers.ts';
import { Badge, Card, PageHeader, Stat } from '../ui/layout.tsx';
import { Loaded } from '../ui/states.tsx';
import { type Column, Table } from '../ui/table.tsx';
import { Replicas } from './replicas.tsx';

const TONES = { live: 'good', draining: undefined, down: 'bad' } as const;
const TOPIC_NAMES_MAX = 10;

export function Cluster() {
  const status = useApi<ClusterStatus>('cluster');
  return (
    <>
      <PageHeader title="Cluster" note="Nodes, partition leaders and replication." />
      <Loaded resource={status}>{(data) => <Nodes status={data} />}</Loaded>
      <Replicas />
    </>
  );
}

function Nodes({ status }: { status: ClusterStatus }) {
  const liveCount = status.nodes.filter(({ state }) => state !== 'down').length;
  const columns: Column<ClusterNode>[] = [
    { title: 'Node', cell: (node) => node.nodeId },
    {
      title: 'State',
      class: 'fill',
      cell: ({ nodeId, state, conditions, unreachableNodes }) => (
        <>
          <Badge tone={TONES[state]}>{state}</Badge>{' '}
          {nodeId === status.controller && <Badge>controller</Badge>}
          {[...conditions, ...unreachableNodes.map((id) => `no link to node ${id}`)].map((condition) => (
            <span key={condition}>
              {' '}
              <Badge tone="bad">{condition}</Badge>
            </span>
          ))}
        </>
      ),
    },
    { title: 'Version', class: 'optional muted', cell: (node) => node.version },
    { title: 'Rack', class: 'optional muted', cell: (node) => node.rack ?? '–' },
    { title: 'Peer address', class: 'optional muted', cell: (node) => node.peerAddress ?? '–' },
    { title: 'Leaders', class: 'number', cell: (node) => formatCount(node.leaders) },
    {
      title: 'In sync',
      class: 'number',
      cell: (node) => `${formatCount(node.inSyncReplicas)} of ${formatCount(node.replicas)}`,
    },
  ];
  return (
    <>
      {!status.current && (
        <div class="notice warning" role="alert">
          Node {status.nodeId} cannot reach etcd, so this page may be out of date.
        </div>
      )}
      {status.etcdOutOfSpace && (
        <div class="notice warning" role="alert">
          etcd is out of space and refuses writes, so no leader can be elected. Do not restart any node.
          Compact and defragment etcd, then run <code>etcdctl alarm disarm</code>.
        </div>
      )}
      {status.divergedPartitions > 0 && (
        <div class="notice warning" role="alert">
          {formatCount(status.divergedPartitions)} partitions have a replica with committed records that a
          leader lacked. Start all nodes. If this notice remains, see{' '}
          <code>polylog partitions recover --help</code>.
        </div>
      )}
      {status.singleReplicaTopics > 0 && <SingleReplicas status={status} />}
      <div class="stats">
        <Stat
          label="Live nodes"
          value={`${liveCount} of ${status.nodes.length}`}
          note={`Connected to node ${status.nodeId}, feature level ${status.featureLevel}`}
        />
        <Stat label="Partitions" value={formatCount(status.partitions)} note="Including internal topics" />
        <Stat
          label="Under-replicated"
          value={formatCount(status.underReplicatedPartitions)}
          note={status.underReplicatedPartitions > 0 ? 'A replica is out of sync' : ''}
        />
        <Stat
          label="Below minimum ISR"
          value={formatCount(status.underMinIsrPartitions)}
          note={status.underMinIsrPartitions > 0 ? 'Cannot commit writes' : ''}
        />
        <Stat
          label="Offline"
          value={formatCount(status.offlinePartitions)}
          note={status.offlinePartitions > 0 ? 'Without a leader' : ''}
        />
      </div>
      <Card title="Nodes">
        <Table rows={status.nodes} columns={columns} />
      </Card>
    </>
  );
}

function SingleReplicas({ status }: { status: ClusterStatus }) {
  const count = status.singleReplicaTopics;
  const names = status.singleReplicaTopicNames.slice(0, TOPIC_NAMES_MAX);
  return (
    <div class="notice warning" role="status">
      {formatCount(count)} {count === 1 ? 'topic has' : 'topics have'} one replica
      {names.length > 0 && ` (${names.join(', ')}${names.length < count ? ', …' : ''})`}. One lost disk would
      lose records.
    </div>
  );
}
