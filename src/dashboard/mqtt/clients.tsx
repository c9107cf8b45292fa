import { path, send } from '../api/client.ts';
import { formatCount, formatTime } from '../format/numbers.ts';
import { link, setParams, useParams, withQuery } from '../state/route.ts';
import { Segmented } from '../ui/controls.tsx';
import { Confirm } from '../ui/dialog.tsx';
import { Card } from '../ui/layout.tsx';
import { PagedTable, SearchBox } from '../ui/paged-table.tsx';
import { Empty } from '../ui/states.tsx';
import type { Column } from '../ui/table.tsx';

interface Client {
  clientId: string;
  nodeId?: number;
  remoteAddress: string;
  protocolVersion: string;
  connectedAtMs: number;
  subscriptions: number;
  inflight: number;
  backlog: number;
  dropped: number;
}

const SORTS: Record<string, string> = { name: 'By name', backlog: 'Most backlog', dropped: 'Most drops' };

const COLUMNS: Column<Client>[] = [
  {
    title: 'Client ID',
    class: 'fill',
    cell: ({ clientId }) => <a href={link('consumers', { protocol: 'mqtt', id: clientId })}>{clientId}</a>,
  },
  {
    title: 'Address',
    class: 'optional muted',
    cell: ({ remoteAddress, nodeId }) =>
      nodeId === undefined ? remoteAddress : `${remoteAddress} on node ${nodeId}`,
  },
  { title: 'Version', class: 'optional muted', cell: (client) => client.protocolVersion },
  { title: 'Connected', class: 'optional muted', cell: (client) => formatTime(client.connectedAtMs) },
  { title: 'Filters', class: 'number optional', cell: (client) => formatCount(client.subscriptions) },
  { title: 'In flight', class: 'number optional', cell: (client) => formatCount(client.inflight) },
  { title: 'Backlog', class: 'number', cell: (client) => formatCount(client.backlog) },
  { title: 'Drops', class: 'number', cell: (client) => formatCount(client.dropped) },
  {
    title: '',
    cell: ({ clientId }) => (
      <Confirm
        label="Disconnect"
        title="Disconnect client"
        kind="quiet"
        onConfirm={() => send('DELETE', path`mqtt/clients/${clientId}`)}
      >
        Disconnect <b>{clientId}</b>? A persistent session is kept, and the client may reconnect.
      </Confirm>
    ),
  },
];

export function Clients() {
  const { sort = 'name' } = useParams<'sort'>();
  const actions = (
    <>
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
    <Card title="Connected clients" actions={actions}>
      <PagedTable
        url={withQuery('mqtt/clients', { sort })}
        columns={COLUMNS}
        keyOf={({ clientId }) => clientId}
        empty={<Empty title="No clients are connected" />}
      />
    </Card>
  );
}
