import type { TransactionDetail, TransactionItem } from '../../admin/transactions/routes.ts';
import { get, path, send } from '../api/client.ts';
import { useApi } from '../api/hooks.ts';
import { formatCount, plural } from '../format/numbers.ts';
import { Confirm } from '../ui/dialog.tsx';
import { Card } from '../ui/layout.tsx';
import { PagedTable, SearchBox } from '../ui/paged-table.tsx';
import { Empty } from '../ui/states.tsx';
import type { Column } from '../ui/table.tsx';
import { Time } from '../ui/time.tsx';

const COLUMNS: Column<TransactionItem>[] = [
  { title: 'Transactional ID', class: 'fill', cell: (row) => row.transactionalId },
  { title: 'Producer', class: 'number optional', cell: (row) => row.producerId },
  { title: 'Started', class: 'optional', cell: (row) => <Time ms={row.startedAtMs} /> },
  { title: 'Timeout', class: 'number', cell: (row) => `${formatCount(row.timeoutMs / 1000)} s` },
  {
    title: '',
    cell: ({ transactionalId, startedAtMs }) => (
      <Confirm
        label="Abort"
        title="Abort transaction"
        kind="quiet"
        onConfirm={() => abort(transactionalId, startedAtMs)}
      >
        Abort the transaction of <b>{transactionalId}</b>? Its records <Extent id={transactionalId} /> are
        discarded and its producer is fenced.
      </Confirm>
    ),
  },
];

function Extent({ id }: { id: string }) {
  const { data } = useApi<TransactionDetail>(path`transactions/${id}`, 0);
  return <>{data && `in ${plural(data.partitions.length, 'partition')}`}</>;
}

/** The producer may have begun its next transaction while the dialog was open. */
async function abort(transactionalId: string, startedAtMs: number | null): Promise<void> {
  const url = path`transactions/${transactionalId}`;
  const current = await get<TransactionItem>(url);
  if (current.startedAtMs !== startedAtMs)
    throw new Error('This transaction has already ended. Nothing was aborted.');
  await send('POST', `${url}:abort`);
}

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
