import type { AdminOptions } from '../admin-client.ts';
import {
  addList,
  addNoun,
  addRemoval,
  addVerb,
  asks,
  type CommandLine,
  part,
  print,
  time,
} from '../subcommands.ts';
import { type Cell, table } from '../terminal/table.ts';

export interface Subscription {
  readonly filter: string;
  readonly qos: number;
}

interface ClientItem {
  readonly clientId: string;
  readonly listener: string;
  readonly remoteAddress: string;
  readonly protocolVersion: string;
  readonly connectedAtMs: number;
  readonly subscriptions: number;
  readonly inflight: number;
}

const HEADINGS = ['CLIENT', 'LISTENER', 'ADDRESS', 'MQTT', 'SINCE', 'SUBSCRIPTIONS', 'IN FLIGHT'];
const EXAMPLES = `
Examples:
  polylog clients list
  polylog clients show boiler-7
  polylog clients kick boiler-7        disconnects it (0x98); its session stays
`;

export function addClientCommands(line: CommandLine): void {
  const { surroundings } = line;
  const clients = addNoun(line, 'clients', 'MQTT clients that are connected', EXAMPLES);
  addList<ClientItem>(line, clients, {
    description: 'each client with its connection',
    searched: 'only identifiers that hold it',
    nameMember: 'clientId',
    path: '/api/v1/mqtt/clients',
    headings: HEADINGS,
    cellsOf: clientCells,
  });
  addVerb(clients, 'show', 'one client and its subscriptions', [
    'clients show boiler-7',
    "clients show boiler-7 --output json | jq -r '.filters[].filter'",
  ])
    .argument('<client>')
    .action(
      asks(line, async (admin, options: AdminOptions, id: string) => {
        type Client = ClientItem & { readonly filters: readonly Subscription[] };
        const answer = await admin.ask<Client>('GET', `/api/v1/mqtt/clients/${part(id)}`);
        print(surroundings, options, answer, (client, columns) =>
          table(HEADINGS, [clientCells(client)], columns).concat('\n', filterTable(client.filters, columns)),
        );
      }),
    );
  addRemoval(line, clients, {
    verb: 'kick',
    description: 'disconnect a client',
    argument: '<client>',
    example: 'boiler-7',
    done: 'disconnected',
    pathOf: (id) => `/api/v1/mqtt/clients/${part(id)}`,
    wording: (id) => `${id} is disconnected`,
  });
}

function clientCells(client: ClientItem): readonly Cell[] {
  const { clientId, listener, remoteAddress, protocolVersion, connectedAtMs, subscriptions, inflight } =
    client;
  return [clientId, listener, remoteAddress, protocolVersion, time(connectedAtMs), subscriptions, inflight];
}

export function filterTable(filters: readonly Subscription[], columns?: number): string {
  return table(
    ['FILTER', 'QOS'],
    filters.map(({ filter, qos }) => [filter, qos]),
    columns,
  );
}
