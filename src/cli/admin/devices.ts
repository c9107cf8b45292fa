import { type Command, Option } from 'commander';
import type { DeviceMessages } from '../../admin/devices/messages-route.ts';
import type { Cancellation } from '../../admin/mqtt/device-cancel.ts';
import type { DeviceDetail, DeviceItem, DeviceList } from '../../admin/mqtt/device-schemas.ts';
import { escapeControlCharacters } from '../../control-characters.ts';
import type { AdminClient, AdminOptions } from '../admin-client.ts';
import {
  addAdminCommand,
  addCommandGroup,
  adminAction,
  type CommandLine,
  CUSTOMER_COLUMN,
  formatTimestamp,
  print,
  printItems,
  queryString,
} from '../subcommands.ts';
import { type Cell, table } from '../terminal/table.ts';
import { filterTable, formatQueued } from './clients.ts';

type ListOptions = AdminOptions & Partial<Record<'search' | 'byUser' | 'address' | 'state' | 'sort', string>>;

const PATH = '/api/v1/mqtt/devices';
const FILTERS_SHOWN_MAX = 10;
const RANKED_MAX = 100;
/** Each request continues the search for the longest queues. */
const RANKING_REQUESTS_MAX = 200;
const HEADINGS = [
  'CLIENT',
  'STATE',
  'SINCE',
  'REASON',
  'USER',
  'ADDRESS',
  'QUEUED',
  'RECONNECTS',
  'LAST MESSAGE',
  'WARNINGS',
];
/** The values of the orders that no other column shows. */
const ORDER_COLUMNS: Readonly<Record<string, readonly [string, (device: DeviceItem) => Cell]>> = {
  dropped: ['DROPPED', ({ counters }) => counters.dropped],
  messages: ['MESSAGES/MIN', ({ recentMessages }) => recentMessages ?? null],
};
const EXAMPLES = `
Examples:
  polylog devices                            list all devices
  polylog devices --state offline            which are down, since when, and why
  polylog devices --sort reconnects          the least stable first
  polylog devices --sort last-message        the longest without a message first
  polylog devices --sort messages            the busiest of the last minute first
  polylog devices add boiler-7               create its login
  polylog devices send boiler-7 stop         send a command, and print its receipt
  polylog devices show boiler-7
  polylog devices messages boiler-7          what became of the commands to it
  polylog devices cancel boiler-7            drop the commands that wait for it
`;

export function addDeviceCommands(cli: CommandLine): Command {
  const { io } = cli;
  const devices = addCommandGroup(
    cli,
    'devices',
    'add MQTT devices, send them commands, and show their state',
    EXAMPLES,
  );
  const states = [
    'connected',
    'offline',
    'never-connected',
    'transient',
    'warning',
    'flapping',
    'duplicate-id',
    'refused',
    'denied',
    'silent',
  ];
  addAdminCommand(
    devices,
    'list',
    'list devices; the default command',
    [
      'devices list --search boiler --state offline',
      'devices list --sort queued',
      'devices list --state warning --output json | jq -r .clientId',
    ],
    { isDefault: true },
  )
    .option('--search <text>', 'show only devices whose ID, user, address or customer contains this text')
    .option('--by-user <name>', 'show only the devices of this user')
    .option('--address <prefix>', 'show only devices whose address starts with this text')
    .addOption(new Option('--state <state>', 'show only devices in this state').choices(states))
    .addOption(
      new Option('--sort <order>', `orders other than name show the first ${RANKED_MAX}`).choices([
        'name',
        'queued',
        'reconnects',
        'dropped',
        'last-message',
        'messages',
      ]),
    )
    .action(
      adminAction(cli, async (admin, options: ListOptions) => {
        const { search, byUser: user, address, state, sort = 'name' } = options;
        const filters = { search, user, address, state };
        let transient = 0;
        const items =
          sort === 'name'
            ? admin.items<DeviceItem, DeviceList>(PATH + queryString(filters), (page) => {
                transient = page.transient ?? 0;
                if (state === 'silent' && page.totals.silent === undefined)
                  io.err('warning: no device can be silent, because mqtt.silent_after is not set\n');
              })
            : await rankedDevices(cli, admin, PATH + queryString({ ...filters, sort, limit: RANKED_MAX }));
        const [heading, cellOf] = ORDER_COLUMNS[sort] ?? [];
        const cellsOf = (device: DeviceItem) => deviceCells(device).concat(cellOf ? [cellOf(device)] : []);
        await printItems(io, options, items, HEADINGS.concat(heading ?? []), cellsOf, CUSTOMER_COLUMN);
        if (
          transient > 0 &&
          options.output === 'table' &&
          (state === undefined ? !search : state === 'offline')
        )
          io.err(
            `Browser tabs, and departed clients that never published: ${transient}. --state transient lists them.\n`,
          );
      }),
    );
  addAdminCommand(devices, 'show', "show a device's subscriptions, will and last connections", [
    'devices show boiler-7',
    'devices show boiler-7 --output json | jq .connections',
  ])
    .argument('<client>')
    .action(
      adminAction(cli, async (admin, options: AdminOptions, id: string) => {
        print(
          io,
          options,
          await admin.request<DeviceDetail>('GET', `${PATH}/${encodeURIComponent(id)}`),
          formatDevice,
        );
      }),
    );
  addAdminCommand(devices, 'messages', 'list the recent messages to a device, and what became of each', [
    'devices messages boiler-7',
    'devices messages boiler-7 --output json | jq .state',
  ])
    .argument('<client>')
    .action(
      adminAction(cli, (admin, options: AdminOptions, id: string) => printMessages(cli, admin, options, id)),
    );
  addAdminCommand(devices, 'cancel', "drop a device's queued messages, and close its connection", [
    'devices cancel boiler-7',
    'devices cancel boiler-7 --output json | jq .alreadySent',
  ])
    .argument('<client>')
    .action(
      adminAction(cli, async (admin, options: AdminOptions, id: string) => {
        const path = `${PATH}/${encodeURIComponent(id)}/messages:cancel`;
        print(io, options, await admin.request<Cancellation>('POST', path), formatCancellation);
      }),
    );
  return devices;
}

function formatCancellation({ cancelled, alreadySent, retained = 0, delayed }: Cancellation): string {
  const note = alreadySent > 0 ? ' (the device may still act on them; they are not sent again)' : '';
  const kept = retained > 0 ? `Retained, and not cancelled: ${retained}\n` : '';
  const hint =
    cancelled + alreadySent + retained > 0
      ? 'A retained message still arrives at each subscription. To remove one, run polylog retained clear TOPIC.\n'
      : '';
  return `Queued messages cancelled: ${cancelled}\nAlready sent, and not acknowledged: ${alreadySent}${note}\n${kept}${hint}${formatDelayed(delayed)}`;
}

function formatDelayed(delayed: Cancellation['delayed']): string {
  if (delayed === undefined) return '';
  const { count, isComplete, items } = delayed;
  const rows = items.map(({ id, dueMs, mqttTopic }) => [id, formatTimestamp(dueMs), mqttTopic]);
  return [
    `Delayed, and not cancelled: ${isComplete ? count : count > 0 ? `at least ${count}` : 'unknown'}\n`,
    rows.length > 0 ? table(['ID', 'DUE', 'MQTT TOPIC'], rows, undefined) : '',
    isComplete && items.length === count ? '' : 'To find them all, run polylog delayed list.\n',
    'A delayed message still arrives when it is due. To cancel one for all its recipients, run polylog delayed cancel ID.\n',
  ].join('');
}

async function printMessages(
  { io }: CommandLine,
  admin: AdminClient,
  options: AdminOptions,
  id: string,
): Promise<void> {
  const path = `${PATH}/${encodeURIComponent(id)}`;
  const device = await admin.request<DeviceDetail>('GET', path);
  const { deliveries, deliveriesPartial } = await admin.request<DeviceMessages>(
    'GET',
    `${path}/messages?direction=to-device`,
  );
  const headings = ['TIME', 'MQTT TOPIC', 'POSITION', 'STATE', 'REASON', 'RECEIPT ID'];
  await printItems(io, options, deliveries.toReversed(), headings, (item) => [
    formatTimestamp(item.timestampMs),
    item.mqttTopic,
    `${item.topic}:${item.partition}@${item.offset}`,
    item.state,
    item.reason,
    item.receiptId,
  ]);
  if (options.output === 'table') io.out(`\n${describeReception(device)}`);
  if (deliveriesPartial)
    io.err(
      'warning: the list is incomplete: a node did not answer, or the log was not searched completely\n',
    );
}

/** The facts that explain a message that is not in the list. */
function describeReception(device: DeviceDetail): string {
  const { connected, persistent, subscriptions, disconnectReason, lastRefusal } = device;
  const reason = isRefused(device) ? `refused: ${lastRefusal!.reason}` : disconnectReason;
  const absence = device.neverConnected ? 'has never connected' : 'is offline';
  const filters = subscriptions
    .slice(0, FILTERS_SHOWN_MAX)
    .map(({ filter, qos, prepared }) => `${filter} (${prepared ? 'not subscribed yet' : `QoS ${qos}`})`);
  if (subscriptions.length > filters.length)
    filters.push(`and ${subscriptions.length - filters.length} more`);
  return [
    connected ? 'The device is connected.' : `The device ${absence}${reason === null ? '' : ` (${reason})`}.`,
    ...(persistent ? [] : ['It has no persistent session, so no message waits while it is offline.']),
    `Subscriptions: ${filters.join(', ') || 'none'}`,
    'To see the MQTT topic of a Kafka record: polylog mapping resolve TOPIC --key KEY',
  ]
    .map((line) => `${escapeControlCharacters(line)}\n`)
    .join('');
}

async function rankedDevices({ io }: CommandLine, admin: AdminClient, path: string): Promise<DeviceItem[]> {
  for (let requests = 1; ; requests++) {
    const { items, partial } = await admin.request<DeviceList>('GET', path);
    if (partial && requests < RANKING_REQUESTS_MAX) continue;
    if (partial) io.err('warning: not every offline session was examined; run the command again\n');
    return items;
  }
}

function stateCells(device: DeviceItem): readonly Cell[] {
  if (device.connected) return ['connected', formatTimestamp(device.connectedAtMs)];
  if (device.removedAtMs !== undefined) return ['removed', formatTimestamp(device.removedAtMs)];
  if (device.neverConnected) return ['never-connected', formatTimestamp(device.addedAtMs ?? null)];
  return ['offline', formatTimestamp(device.disconnectedAtMs)];
}

function isRefused({ warnings, lastRefusal }: DeviceItem): boolean {
  return warnings.includes('refused') && !lastRefusal!.otherUser;
}

function deviceCells(device: DeviceItem): readonly Cell[] {
  return [
    device.clientId,
    ...stateCells(device),
    isRefused(device) ? device.lastRefusal!.reason : device.disconnectReason,
    device.user,
    device.address,
    formatQueued(device),
    device.reconnects,
    formatTimestamp(device.lastMessageMs ?? null),
    device.warnings.join(', ') || null,
  ];
}

function formatDevice(device: DeviceDetail, columns: number | undefined): string {
  const { counters, will, connections, refusals, subscriptions, denials } = device;
  const section = (headings: readonly string[], rows: readonly (readonly Cell[])[]) =>
    rows.length === 0 ? [] : table(headings, rows, columns);
  return [
    section(HEADINGS, [deviceCells(device)]),
    device.silentSinceMs === undefined ? [] : `No reading since ${formatTimestamp(device.silentSinceMs)}\n`,
    device.customer === undefined ? [] : `Customer: ${device.customer}\n`,
    device.addedAtMs === undefined || device.persistent
      ? []
      : 'Commands cannot wait for this device, because it has no persistent session. With mqtt.keep_commands, it needs none.\n',
    section(
      ['LAST SEEN', 'CONNECTS', 'REFUSALS', 'PUBLISHED', 'DELIVERED', 'DROPPED'],
      [
        [
          formatTimestamp(device.lastSeenMs),
          ...(['connects', 'refusals', 'published', 'delivered', 'dropped'] as const).map(
            (name) => counters[name],
          ),
        ],
      ],
    ),
    subscriptions.length === 0 ? [] : filterTable(subscriptions, columns),
    section(
      ['WILL TOPIC', 'QOS', 'DELAY'],
      will === null ? [] : [[will.topic, will.qos, `${will.delaySeconds}s`]],
    ),
    section(
      ['CONNECTED AT', 'DISCONNECTED AT', 'ADDRESS', 'MQTT', 'REASON', 'DETAIL'],
      connections.map((connection) => [
        formatTimestamp(connection.connectedAtMs),
        formatTimestamp(connection.disconnectedAtMs),
        connection.nodeId === null
          ? connection.address
          : `${connection.address} on node ${connection.nodeId}`,
        connection.protocol,
        connection.disconnectReason,
        connection.disconnectDetail,
      ]),
    ),
    section(
      ['REFUSED AT', 'USER', 'ADDRESS', 'REASON'],
      refusals.map(({ atMs, user, address, reason }) => [formatTimestamp(atMs), user, address, reason]),
    ),
    // Not fitted to the terminal, which would cut off the topic.
    denials.length === 0
      ? []
      : table(
          ['DENIED AT', 'USER', 'COUNT', 'REASON'],
          denials.map(({ atMs, user, count, operation, name, reason }) => [
            formatTimestamp(atMs),
            user,
            count,
            reason ?? `${operation} on "${name}" is allowed now`,
          ]),
          undefined,
        ),
  ]
    .flat()
    .join('\n');
}
