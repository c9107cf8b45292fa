import { bridgeState } from '../../admin/forwarder-states.ts';
import type { Page } from '../../admin/http/paging.ts';
import type { BridgeItem } from '../../admin/mqtt/bridges.ts';
import { get, path } from '../api/client.ts';
import { ResetCursors } from '../consumers/reset-offsets.tsx';
import { formatCount, formatQueued, plural } from '../format/numbers.ts';
import { link, withQuery } from '../state/route.ts';
import { Confirm } from '../ui/confirm.tsx';
import { Action } from '../ui/dialog.tsx';
import { Badge, Card } from '../ui/layout.tsx';
import { PagedTable } from '../ui/paged-table.tsx';
import { Empty } from '../ui/states.tsx';
import type { Column } from '../ui/table.tsx';
import { Time } from '../ui/time.tsx';

const TONES = {
  connecting: undefined,
  connected: 'good',
  disconnected: 'bad',
  blocked: 'bad',
  retrying: 'warning',
  'filter refused': 'warning',
} as const;

const COLUMNS: Column<BridgeItem>[] = [
  {
    title: 'Bridge',
    class: 'key',
    cell: ({ name, session, url }) => (
      <>
        <a href={link('consumers', { protocol: 'mqtt', id: session })}>{name}</a>
        <span class="muted">{url}</span>
      </>
    ),
  },
  {
    title: 'State',
    class: 'fill',
    cell: ({ nodeId, error, notes = [], ...bridge }) => (
      <>
        <Badge tone={TONES[bridgeState(bridge)]}>{bridgeState(bridge)}</Badge>{' '}
        {nodeId !== undefined && <Badge>node {nodeId}</Badge>}
        <div class="muted wrap">
          Since <Time ms={bridge.sinceMs} />
        </div>
        {error !== null && <div class="wrap">{error}</div>}
        {notes.map((note) => (
          <div key={note} class="muted wrap">
            {note}
          </div>
        ))}
      </>
    ),
  },
  { title: 'Queued', class: 'number', cell: (bridge) => formatQueued(bridge) },
  { title: 'Sent', class: 'number optional', cell: (bridge) => formatCount(bridge.sent) },
  { title: 'Received', class: 'number optional', cell: (bridge) => formatCount(bridge.received) },
  { title: 'Failures', class: 'number optional', cell: (bridge) => formatCount(bridge.failures ?? 0) },
  { title: 'Drops', class: 'number', cell: (bridge) => formatCount(bridge.dropped) },
  {
    title: '',
    class: 'buttons',
    cell: ({ name, undismissed }) => (
      <>
        {(undismissed?.hasUnknownLoss || Boolean(undismissed?.lost)) && <DismissLosses name={name} />}
        <Action label="Reset" title={`Reset ${name}`} kind="quiet">
          {(close) => <ResetCursors url={path`mqtt/bridges/${name}`} close={close} />}
        </Action>
      </>
    ),
  },
];

function DismissLosses({ name }: { name: string }) {
  async function countLost() {
    const { items } = await get<Page<BridgeItem>>(withQuery('mqtt/bridges', { search: name, limit: 1000 }));
    return items.find((bridge) => bridge.name === name)?.undismissed?.lost ?? 0;
  }
  return (
    <Confirm
      label="Dismiss losses"
      kind="quiet"
      growing="losses"
      preview={countLost}
      onConfirm={(commit, confirmed) =>
        commit('POST', path`mqtt/bridges/${name}:dismiss`, undefined, { confirmed })
      }
    >
      {(lost: number) => (
        <p>
          Stop reporting the {lost > 0 ? plural(lost, 'message') : 'messages'} that <b>{name}</b> has lost so
          far? Its backlog stays.
        </p>
      )}
    </Confirm>
  );
}

export function Bridges() {
  return (
    <Card
      title="Bridges to other brokers"
      actions={<span class="muted">The counts start with the bridge</span>}
    >
      <PagedTable
        url="mqtt/bridges"
        columns={COLUMNS}
        keyOf={({ name }) => name}
        empty={
          <Empty title="No bridges are configured">
            Add a [[bridge]] to the configuration and reload it.
          </Empty>
        }
      />
    </Card>
  );
}
