import type { PartitionItem } from '../../admin/node/replicas.ts';
import { formatCount } from '../format/numbers.ts';
import { link } from '../state/route.ts';
import { Badge, Card, Tabs } from '../ui/layout.tsx';
import { PagedTable, SearchBox } from '../ui/paged-table.tsx';
import { Empty } from '../ui/states.tsx';
import type { Column } from '../ui/table.tsx';

const VIEWS = [
  { id: 'topics', title: 'User topics', query: 'internal=false', empty: 'No topics yet' },
  { id: 'all', title: 'All topics', query: 'internal=true', empty: 'No topics yet' },
  { id: 'unhealthy', title: 'Unhealthy', query: 'unhealthy=true', empty: 'Every replica is in sync' },
];

const COLUMNS: Column<PartitionItem>[] = [
  { title: 'Topic', class: 'fill', cell: ({ topic }) => <a href={link('topics', { topic })}>{topic}</a> },
  { title: 'Partition', class: 'number', cell: (row) => row.partition },
  { title: 'Leader', class: 'number', cell: (row) => row.leader ?? <Badge tone="bad">offline</Badge> },
  { title: 'In sync', cell: (row) => nodeBadges(row, true) },
  { title: 'Out of sync', cell: (row) => nodeBadges(row, false) },
  {
    title: 'Log end',
    class: 'number optional',
    cell: ({ logEnd }) => (logEnd === null ? '–' : formatCount(logEnd)),
  },
  { title: 'Replica lag', class: 'number', cell: describeLag },
];

function nodeBadges({ replicas }: PartitionItem, isInSync: boolean) {
  return replicas
    .filter(({ inSync }) => inSync === isInSync)
    .map(({ nodeId }) => (
      <span key={nodeId}>
        <Badge tone={isInSync ? 'good' : 'bad'}>{nodeId}</Badge>{' '}
      </span>
    ));
}

function describeLag({ logEnd, replicas }: PartitionItem): string {
  if (logEnd === null) return '–';
  return (
    replicas.flatMap(({ nodeId, lag }) => (lag ? `${formatCount(lag)} on node ${nodeId}` : [])).join(', ') ||
    '0'
  );
}

export function Replicas() {
  const tabs = VIEWS.map(({ id, title, query, empty }) => ({
    id,
    title,
    content: (
      <Card title="Replicas" actions={<SearchBox />}>
        <PagedTable url={`cluster/partitions?${query}`} columns={COLUMNS} empty={<Empty title={empty} />} />
      </Card>
    ),
  }));
  return <Tabs tabs={tabs} />;
}
