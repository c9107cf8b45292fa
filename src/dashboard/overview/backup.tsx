import type { Page } from '../../admin/http/paging.ts';
import type { NodeBackup } from '../../admin/node/backup-status.ts';
import { useApi } from '../api/hooks.ts';
import { formatAge, formatBytes, formatTime } from '../format/numbers.ts';
import { Badge, Card } from '../ui/layout.tsx';
import { Table } from '../ui/table.tsx';

export function Backup() {
  const nodes = useApi<Page<NodeBackup>>('backups').data?.items.filter(({ ageMs }) => ageMs !== undefined);
  if (nodes === undefined || nodes.length === 0) return null;
  return (
    <Card title="Backup">
      <Table
        rows={nodes}
        empty={null}
        columns={[
          { title: 'Node', cell: ({ nodeId }) => nodeId },
          { title: 'State', cell: (node) => <State {...node} /> },
          { title: 'Last point', cell: ({ lastPoint }) => (lastPoint ? formatTime(lastPoint.timeMs) : '–') },
          { title: 'Current as of', cell: ({ ageMs = 0 }) => formatAge(0, ageMs) },
          {
            title: 'Size',
            cell: ({ storedBytes }) => (storedBytes === undefined ? '–' : formatBytes(storedBytes)),
          },
          {
            title: 'Target',
            class: 'fill',
            cell: ({ url, error, warning }) => [url, error ?? warning].filter(Boolean).join(': '),
          },
        ]}
      />
    </Card>
  );
}

function State({ state, isOverdue }: NodeBackup) {
  if (isOverdue) return <Badge tone="bad">Overdue</Badge>;
  if (state === 'failing') return <Badge tone="warning">Failing</Badge>;
  if (state === 'incomplete') return <Badge tone="bad">Incomplete</Badge>;
  if (state === 'standby') return <Badge>Standby</Badge>;
  return state === 'ok' ? <Badge tone="good">Up to date</Badge> : <Badge tone="warning">Starting</Badge>;
}
