import type { BridgeItem } from '../../admin/mqtt/bridges.ts';
import type { ClientDetail, ClientItem } from '../../admin/mqtt/clients.ts';
import type { DeviceDetail } from '../../admin/mqtt/device-schemas.ts';
import type { AdminOptions } from '../admin-client.ts';
import {
  addAdminCommand,
  addCommandGroup,
  addDeleteCommand,
  addListCommand,
  adminAction,
  type CommandLine,
  formatTimestamp,
  print,
} from '../subcommands.ts';
import { type Cell, table } from '../terminal/table.ts';

const HEADINGS = ['CLIENT', 'LISTENER', 'ADDRESS', 'MQTT', 'CONNECTED AT', 'SUBSCRIPTIONS', 'IN FLIGHT'];
const EXAMPLES = `
Examples:
  polylog clients list
  polylog clients show boiler-7
  polylog clients kick boiler-7        disconnect with reason code 0x98 and keep the session
`;

export function addClientCommands(cli: CommandLine): void {
  const { io } = cli;
  const clients = addCommandGroup(cli, 'clients', 'manage connected MQTT clients', EXAMPLES);
  addListCommand<ClientItem>(cli, clients, {
    description: 'list connected clients',
    nameField: 'clientId',
    path: '/api/v1/mqtt/clients',
    headings: HEADINGS,
    toCells: clientCells,
  });
  addAdminCommand(clients, 'show', 'show a client and its subscriptions', [
    'clients show boiler-7',
    "clients show boiler-7 --output json | jq -r '.filters[].filter'",
  ])
    .argument('<client>')
    .action(
      adminAction(cli, async (admin, options: AdminOptions, id: string) => {
        const response = await admin.request<ClientDetail>(
          'GET',
          `/api/v1/mqtt/clients/${encodeURIComponent(id)}`,
        );
        print(io, options, response, (client, columns) =>
          table(HEADINGS, [clientCells(client)], columns).concat('\n', filterTable(client.filters, columns)),
        );
      }),
    );
  addDeleteCommand(cli, clients, {
    verb: 'kick',
    description: 'disconnect a client',
    argument: '<client>',
    example: 'boiler-7',
    resultKey: 'disconnected',
    resourcePath: (id) => `/api/v1/mqtt/clients/${encodeURIComponent(id)}`,
    format: (id) => `Disconnected client ${id}.`,
  });
}

function clientCells(client: ClientItem): readonly Cell[] {
  const { clientId, listener, remoteAddress, protocolVersion, connectedAtMs, subscriptions, inflight } =
    client;
  return [
    clientId,
    listener,
    remoteAddress,
    protocolVersion,
    formatTimestamp(connectedAtMs),
    subscriptions,
    inflight,
  ];
}

export function formatQueued({
  queued,
  queuedIsEstimate,
}: Pick<BridgeItem, 'queued' | 'queuedIsEstimate'>): Cell {
  return queuedIsEstimate ? `<=${queued}` : (queued ?? null);
}

export function filterTable(filters: DeviceDetail['subscriptions'], columns?: number): string {
  return table(
    ['FILTER', 'QOS'],
    filters.map(({ filter, qos, prepared }) => [filter, prepared ? `${qos} (not subscribed yet)` : qos]),
    columns,
  );
}
