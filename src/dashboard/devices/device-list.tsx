import type { DeviceItem, DeviceList as DevicePage } from '../../admin/mqtt/device-schemas.ts';
import { formatCount, formatQueued, formatTime } from '../format/numbers.ts';
import { link, setParams, useParams, withQuery } from '../state/route.ts';
import { Segmented } from '../ui/controls.tsx';
import { Badge, Card, PageHeader, Stat } from '../ui/layout.tsx';
import { SearchBox, usePagedList } from '../ui/paged-table.tsx';
import { Empty, Loaded } from '../ui/states.tsx';
import { type Column, Table } from '../ui/table.tsx';
import { AddDevice } from './add-device.tsx';
import {
  formatAddress,
  formatCause,
  formatSpan,
  formatState,
  sinceMsOf,
  WARNINGS,
  type Warning,
} from './device.ts';
import { LoginCount } from './device-logins.tsx';
import { useHasDeviceLogins } from './logins.ts';
import { SendCommand } from './send-command.tsx';

const STATES: Record<string, string> = {
  '': 'All',
  connected: 'Connected',
  offline: 'Offline',
  'never-connected': 'Never connected',
  warning: 'Warnings',
};
const ORDERS: Record<string, string> = {
  name: 'Name',
  queued: 'Queue',
  reconnects: 'Reconnects',
  dropped: 'Dropped',
  'last-message': 'Quietest',
  messages: 'Busiest',
};

const COLUMNS: Column<DeviceItem>[] = [
  {
    title: 'Client ID',
    class: 'key',
    cell: ({ clientId, customer }) => (
      <>
        <a class="row-link" href={link('devices', { id: clientId })}>
          {clientId}
        </a>
        {customer !== undefined && <span class="muted">Customer: {customer}</span>}
      </>
    ),
  },
  { title: 'State', class: 'fill wrap', cell: (device) => <State device={device} /> },
  {
    title: 'User and address',
    class: 'optional muted short',
    cell: (device) =>
      [device.user ?? '', formatAddress(device)].map((text, line) => (
        <div key={line} title={text}>
          {text}
        </div>
      )),
  },
  { title: 'Queued', class: 'number device-queue', cell: (device) => formatQueued(device) },
  { title: 'Reconnects', class: 'number optional', cell: ({ reconnects }) => formatCount(reconnects) },
  { title: 'Dropped', class: 'number optional', cell: ({ counters }) => formatCount(counters.dropped) },
  { title: 'Last message', class: 'number optional', cell: (device) => <LastMessage device={device} /> },
];

function LastMessage({ device: { lastMessageMs, recentMessages } }: { device: DeviceItem }) {
  if (typeof lastMessageMs !== 'number') return <>–</>;
  return (
    <>
      <div title={formatTime(lastMessageMs)}>{formatSpan(Date.now() - lastMessageMs)} ago</div>
      {Boolean(recentMessages) && <div class="muted">{formatCount(recentMessages)}/min</div>}
    </>
  );
}

function State({ device }: { device: DeviceItem }) {
  const sinceMs = sinceMsOf(device);
  const note = [sinceMs !== null && formatSpan(Date.now() - sinceMs), formatCause(device)];
  return (
    <span class="device-state">
      <Badge tone={device.connected ? 'good' : undefined}>{formatState(device)}</Badge>
      {device.warnings.map((warning) => (
        <Badge key={warning} tone="bad">
          {WARNINGS[warning].label}
        </Badge>
      ))}
      <span class="muted">{note.filter(Boolean).join(' · ')}</span>
    </span>
  );
}

export function DeviceList() {
  const { state, sort = 'name' } = useParams<'state' | 'sort'>();
  const { page, search, pager } = usePagedList<DevicePage>(withQuery('mqtt/devices', { state, sort }));
  const hasLogins = useHasDeviceLogins();
  const totals = page.data?.totals;
  // Without limits, a count of zero would claim that every device reports.
  const warnings = (Object.keys(WARNINGS) as Warning[]).filter(
    (each) => each !== 'silent' || totals?.silent !== undefined,
  );
  const actions = (
    <>
      <Segmented
        label="State"
        options={STATES}
        value={state ?? ''}
        onChange={(value) => setParams({ state: value })}
      />
      <Segmented
        label="Sort by"
        options={ORDERS}
        value={sort}
        onChange={(value) => setParams({ sort: value })}
      />
      <SearchBox placeholder="ID, user, address, customer" />
    </>
  );
  const selection = state && (WARNINGS[state as Warning]?.label ?? STATES[state] ?? 'Transient');
  const empty =
    (state ?? search) === undefined ? (
      <Empty title="No devices yet">Devices appear here when they are added or connect.</Empty>
    ) : (
      <Empty title="No matches">No device matches this state and search.</Empty>
    );
  return (
    <>
      <PageHeader title="Devices" note="MQTT clients: which are down, since when, and why.">
        <a class="button" href={link('devices', { commands: 'groups' })}>
          Group commands
        </a>
        <SendCommand />
        <AddDevice />
      </PageHeader>
      <div class="stats device-totals">
        <Stat label="Connected" value={formatCount(totals?.connected)} />
        <Stat label="Offline" value={formatCount(totals?.offline)} />
        {Boolean(totals?.['never-connected']) && (
          <a href={link('devices', { state: 'never-connected' })}>
            <Stat label="Never connected" value={formatCount(totals?.['never-connected'])} />
          </a>
        )}
        {Boolean(page.data?.transient) && (
          <a
            href={link('devices', { state: 'transient' })}
            title="Browser tabs, and departed clients that never published"
          >
            <Stat label="Transient" value={formatCount(page.data?.transient)} />
          </a>
        )}
        {warnings.map((warning) => (
          <a key={warning} class={totals?.[warning] ? 'bad' : ''} href={link('devices', { state: warning })}>
            <Stat label={WARNINGS[warning].label} value={formatCount(totals?.[warning])} />
          </a>
        ))}
        {hasLogins && <LoginCount state="changing" />}
        {hasLogins && <LoginCount state="removed" />}
      </div>
      <Card title={selection ? `Devices: ${selection}` : 'All devices'} actions={actions}>
        {page.data?.partial && <p class="muted">Still searching the offline sessions for longer queues…</p>}
        <Loaded resource={page}>
          {({ items }) => (
            <Table rows={items} columns={COLUMNS} keyOf={({ clientId }) => clientId} empty={empty} />
          )}
        </Loaded>
        {pager}
      </Card>
    </>
  );
}
