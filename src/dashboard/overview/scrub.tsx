import type { Page } from '../../admin/http/paging.ts';
import type { NodeScrub } from '../../admin/node/scrub.ts';
import { useApi } from '../api/hooks.ts';
import { formatTime } from '../format/numbers.ts';
import { Badge, Card } from '../ui/layout.tsx';
import { Empty } from '../ui/states.tsx';
import { Table } from '../ui/table.tsx';

export function Scrub() {
  const nodes = useApi<Page<NodeScrub>>('scrub').data?.items;
  if (nodes === undefined) return null;
  return (
    <Card title="Scrubbing">
      <Table
        rows={nodes}
        empty={<Empty title="No node has answered" />}
        columns={[
          { title: 'Node', cell: ({ nodeId }) => nodeId },
          {
            title: 'State',
            cell: ({ state, progress }) =>
              progress === null ? state : `${state} (${Math.floor(100 * progress)}%)`,
          },
          {
            title: 'Last pass',
            cell: ({ completedAtMs }) => (completedAtMs === null ? '–' : formatTime(completedAtMs)),
          },
          { title: 'Damaged offsets', class: 'fill', cell: (node) => <Damage {...node} /> },
        ]}
      />
    </Card>
  );
}

function Damage({ damagedSegments, damaged, completedAtMs }: NodeScrub) {
  if (damagedSegments === 0 && completedAtMs === null) return <Badge>No complete pass yet</Badge>;
  if (damagedSegments === 0) return <Badge tone="good">None found</Badge>;
  const ranges = damaged.map(
    (range) => `${range.topic}:${range.partition} ${range.offset}–${range.endOffset - 1}`,
  );
  const unlisted = damagedSegments - damaged.length;
  return <>{[...ranges, ...(unlisted > 0 ? [`${unlisted} not listed`] : [])].join(', ')}</>;
}
