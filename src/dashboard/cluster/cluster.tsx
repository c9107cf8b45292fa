// The nodes of the cluster and the replicas of every partition.
import { useApi } from '../api/hooks.ts';
import { formatCount } from '../format/numbers.ts';
import { Badge, Card, PageHeader, Stat } from '../ui/layout.tsx';
import { Loaded } from '../ui/states.tsx';
import { type Column, Table } from '../ui/table.tsx';
import { Replicas } from './replicas.tsx';

const TONES = { live: 'good', draining: undefined, down: 'bad' } as const;

interface ClusterNode {
  nodeId: number;
  state: keyof typeof TONES;
  rack: string | null;
  peerAddress: string | null;
  leaders: number;
  replicas: number;
  inSyncReplicas: number;
}

interface Status {
  nodeId: number;
  controller: number | null;
  current: boolean;
  partitions: number;
  underReplicatedPartitions: number;
  underMinIsrPartitions: number;
  offlinePartitions: number;
  nodes: ClusterNode[];
}

export function Cluster() {
  const status = useApi<Status>('cluster');
  return (
    <>
      <PageHeader title="Cluster" note="Nodes, partition leaders and replication." />
      <Loaded resource={status}>{(data) => <Nodes status={data} />}</Loaded>
      <Replicas />
    </>
  );
}

function Nodes({ status }: { status: Status }) {
  const liveCount = status.nodes.filter(({ state }) => state !== 'down').length;
  const columns: Column<ClusterNode>[] = [
    { title: 'Node', cell: (node) => node.nodeId },
    {
      title: 'State',
      class: 'fill',
      cell: ({ nodeId, state }) => (
        <>
          <Badge tone={TONES[state]}>{state}</Badge>{' '}
          {nodeId === status.controller && <Badge>controller</Badge>}
        </>
      ),
    },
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
      <div class="stats">
        <Stat
          label="Live nodes"
          value={`${liveCount} of ${status.nodes.length}`}
          note={`Connected to node ${status.nodeId}`}
        />
        <Stat label="Partitions" value={formatCount(status.partitions)} note="Including internal topics" />
        <Stat
          label="Under-replicated"
          value={formatCount(status.underReplicatedPartitions)}
          note="A replica is out of sync"
        />
        <Stat
          label="Below minimum ISR"
          value={formatCount(status.underMinIsrPartitions)}
          note="Cannot commit writes"
        />
        <Stat label="Offline" value={formatCount(status.offlinePartitions)} note="Without a leader" />
      </div>
      <Card title="Nodes">
        <Table rows={status.nodes} columns={columns} />
      </Card>
    </>
  );
}
