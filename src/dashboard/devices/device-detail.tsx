import type {
  DenialItem,
  DeviceDetail as Detail,
  DeviceConnection,
} from '../../admin/mqtt/device-schemas.ts';
import { path } from '../api/client.ts';
import { useApi } from '../api/hooks.ts';
import { formatBytes, formatCount, formatQueued, formatTime, plural } from '../format/numbers.ts';
import { link } from '../state/route.ts';
import { Badge, Card, Facts, PageHeader, Stat } from '../ui/layout.tsx';
import { Empty, Loaded } from '../ui/states.tsx';
import { type Column, Table } from '../ui/table.tsx';
import { Time } from '../ui/time.tsx';
import {
  formatAddress,
  formatCause,
  formatReason,
  formatSpan,
  formatState,
  sinceMsOf,
  WARNINGS,
} from './device.ts';
import { DeviceActions } from './device-actions.tsx';
import { DeviceDeliveries } from './device-deliveries.tsx';
import { DeviceMessages } from './device-messages.tsx';
import { DeviceSetup } from './device-setup.tsx';
import { ErasureProgress } from './erasure.tsx';
import { useHasDeviceLogins } from './logins.ts';

const DENIAL_COLUMNS: Column<DenialItem>[] = [
  { title: 'Time', class: 'optional muted', cell: ({ atMs }) => <Time ms={atMs} /> },
  {
    title: 'Reason',
    class: 'fill wrap',
    cell: ({ user, operation, name, reason }) =>
      `User ${user}: ${reason ?? `${operation} on "${name}" is allowed now`}`,
  },
  { title: 'Count', class: 'number', cell: ({ count }) => formatCount(count) },
];

const CONNECTION_COLUMNS: Column<DeviceConnection>[] = [
  { title: 'Connected', class: 'device-time', cell: ({ connectedAtMs }) => <Time ms={connectedAtMs} /> },
  {
    title: 'Lasted',
    class: 'number',
    cell: ({ connectedAtMs, disconnectedAtMs }) =>
      connectedAtMs === null ? '–' : formatSpan((disconnectedAtMs ?? Date.now()) - connectedAtMs),
  },
  { title: 'Address', class: 'optional muted', cell: formatAddress },
  {
    title: 'End',
    class: 'fill wrap',
    cell: (connection) => formatReason(connection) || <Badge tone="good">Connected</Badge>,
  },
];

const REFUSAL_COLUMNS: Column<Detail['refusals'][number]>[] = [
  { title: 'Time', class: 'device-time', cell: ({ atMs }) => <Time ms={atMs} /> },
  { title: 'Address', class: 'optional muted', cell: formatAddress },
  {
    title: 'Reason',
    class: 'fill wrap',
    cell: ({ user, reason }) => (user === null ? reason : `User ${user}: ${reason}`),
  },
];

const SUBSCRIPTION_COLUMNS: Column<Detail['subscriptions'][number]>[] = [
  { title: 'Filter', class: 'fill mono', cell: ({ filter }) => filter },
  {
    title: 'QoS',
    class: 'number',
    cell: ({ qos, prepared }) => (prepared ? <Badge>Not subscribed yet</Badge> : qos),
  },
];

export function DeviceDetail({ clientId }: { clientId: string }) {
  const resource = useApi<Detail>(path`mqtt/devices/${clientId}`);
  const isAdmin = useHasDeviceLogins();
  const topics = resource.data?.topics;
  const setup = topics && <DeviceSetup device={resource.data!} topics={topics} />;
  return (
    <>
      <PageHeader title={clientId} note={<a href={link('devices')}>← All devices</a>}>
        {resource.data && <DeviceActions device={resource.data} />}
      </PageHeader>
      <Loaded resource={resource}>
        {(device) => (
          <>
            {device.warnings.map((warning) => (
              <div key={warning} class="notice bad">
                {WARNINGS[warning].advice}
              </div>
            ))}
            {device.addedAtMs !== undefined && !device.persistent && (
              <div class="notice">
                Commands cannot wait for this device, because it has no persistent session. To keep one, it
                must connect without a clean start, and in MQTT 5 with a session expiry. With{' '}
                <code>mqtt.keep_commands</code>, it needs none.
              </div>
            )}
            {device.connected &&
              device.addedAtMs !== undefined &&
              device.subscriptions.every(({ prepared }) => prepared) && (
                <div class="notice warning">This device has not subscribed, so it receives no commands.</div>
              )}
            {isAdmin && <ErasureProgress name={clientId} />}
            <Summary device={device} />
            {device.neverConnected && setup}
            <DeviceDeliveries clientId={clientId} />
            <DeviceMessages clientId={clientId} />
            {device.denials.length > 0 && (
              <Card title="Denied requests">
                <Table rows={device.denials} columns={DENIAL_COLUMNS} />
              </Card>
            )}
            <div class="columns top">
              <Card title="Details">
                <Details device={device} />
              </Card>
              <Subscriptions device={device} />
            </div>
            <Card title="Connections">
              <Table
                rows={device.connections}
                columns={CONNECTION_COLUMNS}
                empty={<Empty title="No recent connections" />}
              />
            </Card>
            {device.refusals.length > 0 && (
              <Card title="Refusals">
                <Table rows={device.refusals} columns={REFUSAL_COLUMNS} />
              </Card>
            )}
            {!device.neverConnected && setup}
          </>
        )}
      </Loaded>
    </>
  );
}

function Summary({ device }: { device: Detail }) {
  const { counters, countedSinceMs } = device;
  const period = countedSinceMs === null ? '' : ` since ${formatTime(countedSinceMs)}`;
  // Without a connection on record, zero would be a guess.
  const isCounted = counters.connects > 0 || device.neverConnected;
  const count = (value: number) => formatCount(isCounted ? value : null);
  const sinceMs = sinceMsOf(device);
  const since = sinceMs === null ? '' : `For ${formatSpan(Date.now() - sinceMs)}`;
  return (
    <div class="stats">
      <Stat
        label="State"
        value={formatState(device)}
        note={[since, formatCause(device)].filter(Boolean).join(' · ')}
      />
      <Stat
        label="Queued"
        value={formatQueued(device)}
        note={`${device.queuedIsEstimate ? 'An estimate' : `${formatCount(device.inflight)} in flight`}; ${formatCount(counters.dropped)} dropped`}
      />
      <Stat label="Delivered" value={count(counters.delivered)} note={`To the device${period}`} />
      <Stat label="Reconnects" value={count(device.reconnects)} note="In the last hour" />
      <Stat label="Published" value={count(counters.published)} note={`From the device${period}`} />
    </div>
  );
}

function Details({ device }: { device: Detail }) {
  const { will, expiresAtMs, keepaliveSeconds, counters } = device;
  const expiry = expiresAtMs === null ? '' : `, expires ${formatTime(expiresAtMs)}`;
  const willOptions = will && [
    `QoS ${will.qos}`,
    formatBytes(will.bytes),
    ...(will.retain ? ['retained'] : []),
    ...(will.delaySeconds > 0 ? [`after ${will.delaySeconds} s`] : []),
  ];
  return (
    <Facts
      rows={[
        ['Customer', device.customer],
        ['Added', device.addedAtMs === undefined ? undefined : formatTime(device.addedAtMs)],
        ['Last seen', formatTime(device.lastSeenMs)],
        ['Last message', formatTime(device.lastMessageMs ?? null)],
        [
          'No reading since',
          device.silentSinceMs === undefined ? undefined : formatTime(device.silentSinceMs),
        ],
        ['User', device.user ?? '–'],
        ['Address', formatAddress(device)],
        ['Listener', device.listener ?? undefined],
        ['Protocol', device.protocol === null ? undefined : `MQTT ${device.protocol}`],
        [
          'Keep-alive',
          keepaliveSeconds === null ? undefined : keepaliveSeconds ? `${keepaliveSeconds} s` : 'Off',
        ],
        ['Session', device.persistent ? `Persistent${expiry}` : 'Clean'],
        [
          'Will',
          will ? `${will.topic} (${willOptions?.join(', ')})` : device.connected ? 'None' : 'None pending',
        ],
        [
          'Attempts',
          counters.connects + counters.refusals === 0
            ? undefined
            : `${plural(counters.connects, 'connection')}, ${plural(counters.refusals, 'refusal')}`,
        ],
      ]}
    />
  );
}

function Subscriptions({ device: { clientId, subscriptions } }: { device: Detail }) {
  const positions = <a href={link('consumers', { protocol: 'mqtt', id: clientId })}>Positions</a>;
  return (
    <Card title="Subscriptions" actions={subscriptions.length > 0 && positions}>
      <Table rows={subscriptions} columns={SUBSCRIPTION_COLUMNS} empty={<Empty title="No subscriptions" />} />
    </Card>
  );
}
