import type { ConsumerItem } from '../../admin/monitoring/consumer-routes.ts';
import { link, type Query, setParams, useParams, withQuery } from '../state/route.ts';
import { Segmented } from '../ui/controls.tsx';
import { Badge, ProtocolBadge } from '../ui/layout.tsx';
import { PagedTable } from '../ui/paged-table.tsx';
import { Empty } from '../ui/states.tsx';
import type { Column } from '../ui/table.tsx';
import { formatLag } from './lag.ts';

const COLUMNS: Column<ConsumerItem>[] = [
  {
    title: 'Consumer',
    cell: ({ protocol, id }) => (
      <a class="row-link" href={link('consumers', { protocol, id })}>
        {id}
      </a>
    ),
  },
  { title: 'Protocol', cell: ({ protocol }) => <ProtocolBadge protocol={protocol} /> },
  {
    title: 'State',
    class: 'optional',
    cell: ({ state }) => (
      <Badge tone={['stable', 'connected'].includes(state) ? 'good' : undefined}>{state}</Badge>
    ),
  },
  { title: 'Reads', class: 'fill mono optional', cell: ({ reads }) => reads.join(', ') || '–' },
  { title: 'Lag', class: 'number', cell: (consumer) => formatLag(consumer) },
];

const ORDERS: Record<string, string> = { lag: 'Lag', name: 'Name' };

export function ConsumerOrder() {
  const { sort = 'lag' } = useParams<'sort'>();
  return (
    <Segmented
      label="Sort by"
      options={ORDERS}
      value={sort}
      onChange={(value) => setParams({ sort: value })}
    />
  );
}

export function ConsumerTable({ query }: { query: Query }) {
  const { sort = 'lag' } = useParams<'sort'>();
  return (
    <PagedTable
      url={withQuery('consumers', { ...query, sort })}
      columns={COLUMNS}
      empty={<Empty title="No consumers">Kafka consumer groups and MQTT subscribers appear here.</Empty>}
    />
  );
}
