import type { MqttSession, SessionItem } from '../../admin/mqtt/sessions.ts';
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
import { filterTable, formatQueued } from './clients.ts';
import { lagTable } from './groups.ts';

const HEADINGS = ['CLIENT', 'CONNECTED', 'EXPIRES', 'SUBSCRIPTIONS', 'IN FLIGHT'];
const LAG_NOTE = 'LAG includes records that match no subscription. QUEUED counts the waiting messages.\n';
const EXAMPLES = `
Examples:
  polylog sessions list
  polylog sessions show boiler-7       show subscriptions, queued messages and offsets
  polylog sessions delete boiler-7     pending messages are not delivered
`;

export function addSessionCommands(cli: CommandLine): void {
  const { io } = cli;
  const sessions = addCommandGroup(cli, 'sessions', 'manage persistent MQTT sessions', EXAMPLES);
  addListCommand<SessionItem>(cli, sessions, {
    description: 'list sessions',
    nameField: 'clientId',
    path: '/api/v1/mqtt/sessions',
    headings: HEADINGS,
    toCells: sessionCells,
  });
  addAdminCommand(sessions, 'show', "show a session's subscriptions and offsets", [
    'sessions show boiler-7',
    'sessions show boiler-7 --output json | jq .queued',
  ])
    .argument('<client>')
    .action(
      adminAction(cli, async (admin, options: AdminOptions, id: string) => {
        const response = await admin.request<MqttSession>(
          'GET',
          `/api/v1/mqtt/sessions/${encodeURIComponent(id)}`,
        );
        print(io, options, response, (session, columns) =>
          [
            table(
              [...HEADINGS, 'LOST TO RETENTION', 'QUEUED'],
              [[...sessionCells(session), formatLost(session), formatQueued(session)]],
              columns,
            ),
            filterTable(session.filters, columns),
            lagTable(session.partitions, columns),
            ...(session.partitions.some(({ lag }) => lag) ? [LAG_NOTE] : []),
          ].join('\n'),
        );
      }),
    );
  addDeleteCommand(cli, sessions, {
    verb: 'delete',
    description: 'delete a session and disconnect its client',
    argument: '<client>',
    example: 'boiler-7',
    resultKey: 'deleted',
    resourcePath: (id) => `/api/v1/mqtt/sessions/${encodeURIComponent(id)}`,
    format: (id) => `Deleted session ${id}.`,
  });
}

function sessionCells({
  clientId,
  connected,
  expiresAtMs,
  subscriptions,
  inflight,
}: SessionItem): readonly Cell[] {
  return [clientId, connected ? 'yes' : 'no', formatTimestamp(expiresAtMs), subscriptions, inflight];
}

function formatLost({ lostToRetention, hasUnknownLoss }: MqttSession): number | string {
  if (hasUnknownLoss !== true) return lostToRetention;
  return lostToRetention === 0 ? 'unknown' : `at least ${lostToRetention}`;
}
