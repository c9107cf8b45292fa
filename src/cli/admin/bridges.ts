import { bridgeState } from '../../admin/forwarder-states.ts';
import type { BridgeItem } from '../../admin/mqtt/bridges.ts';
import { addCommandGroup, addListCommand, type CommandLine } from '../subcommands.ts';
import { formatQueued } from './clients.ts';
import { addResetCommand } from './reset-command.ts';

const EXAMPLES = `
Examples:
  polylog bridges list
  polylog bridges list --output json
  polylog bridges reset cloud --to time:-1h --dry-run
`;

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
  addResetCommand(cli, bridges, {
    noun: 'bridge',
    example: 'cloud',
    resourcePath: (bridge) => `/api/v1/mqtt/bridges/${encodeURIComponent(bridge)}`,
  });
}
