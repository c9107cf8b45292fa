import type { TopicItem } from '../../admin/topics/views.ts';
import { formatBytes, formatCount } from '../format/numbers.ts';
import { linkWith, setParams, useParams, withQuery } from '../state/route.ts';
import { Checkbox, Segmented } from '../ui/controls.tsx';
import { Badge, Card } from '../ui/layout.tsx';
import { PagedTable, SearchBox } from '../ui/paged-table.tsx';
import { Empty } from '../ui/states.tsx';
import type { Column } from '../ui/table.tsx';

const SORTS: Record<string, string> = { name: 'By name', records: 'Most records', bytes: 'Largest' };

const COLUMNS: Column<TopicItem>[] = [
  {
    title: 'Topic',
    class: 'fill',
    cell: ({ topic, internal, declared }) => (
      <>
        <a class="row-link" href={linkWith({ topic, search: '', sort: '', internal: '' })}>
          {topic}
        </a>{' '}
        {internal && <Badge>internal</Badge>}
        {declared && <Badge>config file</Badge>}
      </>
    ),
  },
  { title: 'Cleanup', class: 'optional muted', cell: ({ cleanupPolicy }) => cleanupPolicy },
  { title: 'Partitions', class: 'number optional', cell: ({ partitions }) => formatCount(partitions) },
  { title: 'Records', class: 'number', cell: (row) => formatCount(row.records, row.recordsBound) },
  { title: 'Size', class: 'number', cell: ({ bytes }) => formatBytes(bytes) },
];

/** Choosing a topic sets the current screen's `topic` parameter. */
export function TopicList({ title }: { title: string }) {
  const { sort = 'name', internal } = useParams<'sort' | 'internal'>();
  const actions = (
    <>
      <Checkbox
        label="Show internal"
        value={Boolean(internal)}
        onChange={(isOn) => setParams({ internal: isOn ? 1 : '' })}
      />
      <Segmented
        label="Order"
        options={SORTS}
        value={sort}
        onChange={(value) => setParams({ sort: value })}
      />
      <SearchBox />
    </>
  );
  return (
    <Card title={title} actions={actions}>
      <PagedTable
        url={withQuery('topics', { sort, internal: Boolean(internal) })}
        columns={COLUMNS}
        empty={<Empty title="No topics yet">Create a topic or publish a message.</Empty>}
      />
    </Card>
  );
}
