import type { Page } from '../../admin/http/paging.ts';
import type { NodeBackup } from '../../admin/node/backup-status.ts';
import { formatAge, formatBytes, formatTime } from '../format/numbers.ts';
import { Badge, Card } from '../ui/layout.tsx';
import { Table } from '../ui/table.tsx';

export function NoBackup({ page }: { page: Page<NodeBackup> | undefined }) {
  const isOff =
    page !== undefined && !page.unavailableNodes && page.items.every(({ state }) => state === 'off');
  return isOff ? <Badge>No backup</Badge> : null;
}

export function Backup({ page }: { page: Page<NodeBackup> | undefined }) {
  const nodes = page?.items.filter(({ ageMs }) => ageMs !== undefined);
  if (nodes === undefined || nodes.length === 0) return null;
  return (
    <Card title="Backup">
      <Table
        rows={nodes}
        empty={null}
        columns={[
          { title: 'Node', cell: ({ nodeId }) => nodeId },
          { title: 'State', cell: (node) => <State {...node} /> },
          {
            title: 'Oldest point',
            cell: ({ oldestPointTimeMs: timeMs }) => (timeMs === undefined ? '–' : formatTime(timeMs)),
          },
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
