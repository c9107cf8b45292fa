import type { Consumer } from '../api/types.ts';
import { formatCount } from '../format/numbers.ts';
import { link, type Query, withQuery } from '../state/route.ts';
import { Badge, ProtocolBadge } from '../ui/layout.tsx';
import { PagedTable } from '../ui/paged-table.tsx';
import { Empty } from '../ui/states.tsx';
import type { Column } from '../ui/table.tsx';

const COLUMNS: Column<Consumer>[] = [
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
  { title: 'Lag', class: 'number', cell: ({ lag }) => formatCount(lag) },
];

export function ConsumerTable({ query }: { query: Query }) {
  return (
    <PagedTable
      url={withQuery('consumers', query)}
      columns={COLUMNS}
      empty={<Empty title="No consumers">Kafka consumer groups and MQTT subscribers appear here.</Empty>}
    />
  );
}
