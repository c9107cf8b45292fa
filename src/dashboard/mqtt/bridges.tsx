import { bridgeState } from '../../admin/forwarder-states.ts';
import type { BridgeItem } from '../../admin/mqtt/bridges.ts';
import { path, send } from '../api/client.ts';
import { ResetCursors } from '../consumers/reset-offsets.tsx';
import { formatCount, formatQueued } from '../format/numbers.ts';
import { link } from '../state/route.ts';
import { Action, Confirm } from '../ui/dialog.tsx';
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
    cell: ({ name, session }) => <a href={link('consumers', { protocol: 'mqtt', id: session })}>{name}</a>,
  },
  { title: 'Remote broker', class: 'optional muted', cell: (bridge) => bridge.url },
  {
    title: 'State',
    class: 'fill',
    cell: ({ nodeId, error, notes = [], ...bridge }) => (
      <>
        <Badge tone={TONES[bridgeState(bridge)]}>{bridgeState(bridge)}</Badge>{' '}
        {nodeId !== undefined && <Badge>node {nodeId}</Badge>}
        {error !== null && <div class="wrap">{error}</div>}
        {notes.map((note) => (
          <div key={note} class="muted wrap">
            {note}
          </div>
        ))}
      </>
    ),
  },
  { title: 'Since', class: 'optional muted', cell: (bridge) => <Time ms={bridge.sinceMs} /> },
  { title: 'Queued', class: 'number', cell: (bridge) => formatQueued(bridge) },
  { title: 'Sent', class: 'number optional', cell: (bridge) => formatCount(bridge.sent) },
  { title: 'Received', class: 'number optional', cell: (bridge) => formatCount(bridge.received) },
  { title: 'Failures', class: 'number optional', cell: (bridge) => formatCount(bridge.failures ?? 0) },
  { title: 'Drops', class: 'number', cell: (bridge) => formatCount(bridge.dropped) },
  {
    title: '',
    cell: ({ name, undismissed }) => (
      <>
        {(undismissed?.hasUnknownLoss || Boolean(undismissed?.lost)) && (
          <Confirm
            label="Dismiss losses"
            kind="quiet"
            onConfirm={() => send('POST', path`mqtt/bridges/${name}:dismiss`)}
          >
            Stop reporting the messages that <b>{name}</b> has lost so far? Its backlog stays.
          </Confirm>
        )}
        <Action label="Reset" title={`Reset ${name}`} kind="quiet">
          {(close) => <ResetCursors url={path`mqtt/bridges/${name}:reset`} close={close} />}
        </Action>
      </>
    ),
  },
];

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
