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
import { filterTable, type Subscription } from './clients.ts';
import { consumedTable } from './groups.ts';

interface SessionItem {
  readonly clientId: string;
  readonly connected: boolean;
  readonly expiresAtMs: number | null;
  readonly subscriptions: number;
  readonly inflight: number;
}

interface Session extends SessionItem {
  readonly filters: readonly Subscription[];
  readonly partitions: Parameters<typeof consumedTable>[0];
}

const HEADINGS = ['CLIENT', 'CONNECTED', 'EXPIRES', 'SUBSCRIPTIONS', 'IN FLIGHT'];
const EXAMPLES = `
Examples:
  polylog sessions list
  polylog sessions show boiler-7       its subscriptions, and how far it is behind in each partition
  polylog sessions delete boiler-7     what waits for it is not delivered any more
`;

export function addSessionCommands(line: CommandLine): void {
  const { surroundings } = line;
  const sessions = addNoun(line, 'sessions', 'MQTT sessions that outlive their connections', EXAMPLES);
  addList<SessionItem>(line, sessions, {
    description: 'each session',
    searched: 'only identifiers that hold it',
    nameMember: 'clientId',
    path: '/api/v1/mqtt/sessions',
    headings: HEADINGS,
    cellsOf: sessionCells,
  });
  addVerb(sessions, 'show', 'one session: subscriptions and positions', [
    'sessions show boiler-7',
    "sessions show boiler-7 --output json | jq '[.partitions[].lag] | add'",
  ])
    .argument('<client>')
    .action(
      asks(line, async (admin, options: AdminOptions, id: string) => {
        const answer = await admin.ask<Session>('GET', `/api/v1/mqtt/sessions/${part(id)}`);
        print(surroundings, options, answer, (session, columns) =>
          [
            table(HEADINGS, [sessionCells(session)], columns),
            filterTable(session.filters, columns),
            consumedTable(session.partitions, columns),
          ].join('\n'),
        );
      }),
    );
  addRemoval(line, sessions, {
    verb: 'delete',
    description: 'end a session, and the connection of its client',
    argument: '<client>',
    example: 'boiler-7',
    done: 'deleted',
    pathOf: (id) => `/api/v1/mqtt/sessions/${part(id)}`,
    wording: (id) => `the session of ${id} is deleted`,
  });
}

function sessionCells({
  clientId,
  connected,
  expiresAtMs,
  subscriptions,
  inflight,
}: SessionItem): readonly Cell[] {
  return [clientId, connected ? 'yes' : 'no', time(expiresAtMs), subscriptions, inflight];
}
