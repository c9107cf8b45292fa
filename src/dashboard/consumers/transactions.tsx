import { path, send } from '../api/client.ts';
import { formatCount, formatTime } from '../format/numbers.ts';
import { Confirm } from '../ui/dialog.tsx';
import { Card } from '../ui/layout.tsx';
import { PagedTable, SearchBox } from '../ui/paged-table.tsx';
import { Empty } from '../ui/states.tsx';
import type { Column } from '../ui/table.tsx';

interface Transaction {
  transactionalId: string;
  producerId: number;
  timeoutMs: number;
  startedAtMs: number | null;
}

const COLUMNS: Column<Transaction>[] = [
  { title: 'Transactional ID', class: 'fill', cell: (row) => row.transactionalId },
  { title: 'Producer', class: 'number optional', cell: (row) => row.producerId },
  { title: 'Started', class: 'optional', cell: (row) => formatTime(row.startedAtMs) },
  { title: 'Timeout', class: 'number', cell: (row) => `${formatCount(row.timeoutMs / 1000)} s` },
  {
    title: '',
    cell: ({ transactionalId }) => (
      <Confirm
        label="Abort"
        title="Abort transaction"
        kind="quiet"
        onConfirm={() => send('POST', path`transactions/${transactionalId}:abort`)}
      >
        Abort the transaction of <b>{transactionalId}</b>? Its records are discarded and its producer is
        fenced.
      </Confirm>
    ),
  },
];

export function Transactions() {
  return (
    <Card title="Open transactions" actions={<SearchBox />}>
      <PagedTable
        url="transactions?state=ongoing"
        columns={COLUMNS}
        keyOf={(row) => row.transactionalId}
        empty={
          <Empty title="No open transactions">
            An open transaction delays read_committed consumers and MQTT subscribers.
          </Empty>
        }
      />
    </Card>
  );
}
