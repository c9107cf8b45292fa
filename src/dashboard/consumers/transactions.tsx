import type { TransactionDetail, TransactionItem } from '../../admin/transactions/routes.ts';
import { path } from '../api/client.ts';
import { useApi } from '../api/hooks.ts';
import { formatCount, plural } from '../format/numbers.ts';
import { withQuery } from '../state/route.ts';
import { Confirm } from '../ui/confirm.tsx';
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
        onConfirm={(commit) =>
          commit(
            'POST',
            withQuery(path`transactions/${transactionalId}:abort`, { startedAtMs: startedAtMs ?? undefined }),
          )
        }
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
