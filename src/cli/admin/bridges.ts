import { bridgeState } from '../../admin/forwarder-states.ts';
import type { BridgeDismissal, BridgeItem } from '../../admin/mqtt/bridges.ts';
import type { AdminOptions } from '../admin-client.ts';
import {
  addAdminCommand,
  addCommandGroup,
  addListCommand,
  adminAction,
  type CommandLine,
  print,
} from '../subcommands.ts';
import { formatQueued } from './clients.ts';
import { addResetCommand } from './reset-command.ts';

const EXAMPLES = `
Examples:
  polylog bridges list
  polylog bridges list --output json
  polylog bridges reset cloud --to time:-1h --dry-run
  polylog bridges dismiss cloud
`;

const bridgePath = (bridge: string): string => `/api/v1/mqtt/bridges/${encodeURIComponent(bridge)}`;

export function addBridgeCommands(cli: CommandLine): void {
  const bridges = addCommandGroup(cli, 'bridges', 'show and reset bridges to other MQTT brokers', EXAMPLES);
  addListCommand<BridgeItem>(cli, bridges, {
    description: 'list bridges with their state and queue',
    nameField: 'name',
    path: '/api/v1/mqtt/bridges',
    headings: ['BRIDGE', 'URL', 'STATE', 'QUEUED', 'SENT', 'RECEIVED', 'DROPPED', 'ERROR'],
    toCells: ({ name, url, lag, sent, received, dropped, error, ...bridge }) => [
      name,
      url,
      bridgeState(bridge),
      formatQueued(bridge) ?? `<=${lag}`,
      sent,
      received,
      dropped,
      error ?? '',
    ],
    toNotes: ({ name, notes = [] }) => notes.map((note) => `${name}: ${note}`),
  });
  addResetCommand(cli, bridges, { noun: 'bridge', example: 'cloud', resourcePath: bridgePath });
  addAdminCommand(bridges, 'dismiss', 'stop listing the messages that a bridge has lost', [
    'bridges dismiss cloud',
  ])
    .argument('<bridge>')
    .action(
      adminAction(cli, async (admin, options: AdminOptions, bridge: string) => {
        const reply = await admin.request<BridgeDismissal>('POST', `${bridgePath(bridge)}:dismiss`);
        print(cli.io, options, reply, ({ count }) => `Lost messages dismissed: ${count}.\n`);
      }),
    );
}
