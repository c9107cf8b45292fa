// `polylog users tokens`: manages API tokens.
import { type Command, InvalidArgumentError } from 'commander';
import { parseDuration } from '../../../storage/base/time-spec.ts';
import type { Page } from '../../admin/http/paging.ts';
import type { CreatedToken, TokenItem } from '../../admin/security/users.ts';
import type { AdminOptions } from '../admin-client.ts';
import {
  addAdminCommand,
  addCommandGroup,
  adminAction,
  type CommandLine,
  formatTimestamp,
  print,
  printItems,
} from '../subcommands.ts';

interface CreateOptions extends AdminOptions {
  readonly label?: string;
  readonly expires?: number;
}

const HEADINGS = ['ID', 'LABEL', 'CREATED', 'EXPIRES'];
const EXAMPLES = `
Examples:
  polylog users tokens create grafana --label metrics --expires 90d
  polylog users tokens create grafana > grafana.token
`;

export const userPath = (name: string): string => `/api/v1/users/${encodeURIComponent(name)}`;

export function addTokenCommands(cli: CommandLine, users: Command): void {
  const { io } = cli;
  const tokens = addCommandGroup({ ...cli, program: users }, 'tokens', 'manage API tokens', EXAMPLES);
  addAdminCommand(tokens, 'create', 'create a token and print it; it cannot be shown again', EXAMPLES)
    .argument('<user>')
    .option('--label <text>', 'the purpose of the token')
    .option('--expires <duration>', 'lifetime, such as 90d (default: unlimited)', parseLifetime)
    .action(
      adminAction(cli, async (admin, options: CreateOptions, user: string) => {
        const { label, expires } = options;
        const body = { label, expiresAtMs: expires === undefined ? null : Date.now() + expires };
        const response = await admin.request<CreatedToken>('POST', `${userPath(user)}/tokens`, { body });
        print(io, options, response, ({ token }) => `${token}\n`);
      }),
    );
  addAdminCommand(tokens, 'list', "list a user's tokens", [
    'users tokens list grafana',
    'users tokens list grafana --output json | jq -r .id',
  ])
    .argument('<user>')
    .action(
      adminAction(cli, async (admin, options: AdminOptions, user: string) => {
        const { items } = await admin.request<Page<TokenItem>>('GET', `${userPath(user)}/tokens`);
        await printItems(io, options, items, HEADINGS, (token) => [
          token.id,
          token.label,
          formatTimestamp(token.createdAtMs),
          formatTimestamp(token.expiresAtMs),
        ]);
      }),
    );
  addAdminCommand(tokens, 'delete', 'revoke a token', [
    'users tokens delete grafana 3fa85f6457174562',
    'users tokens delete grafana 3fa85f6457174562 --output json',
  ])
    .argument('<user>')
    .argument('<id>')
    .action(
      adminAction(cli, async (admin, options: AdminOptions, user: string, id: string) => {
        await admin.request('DELETE', `${userPath(user)}/tokens/${encodeURIComponent(id)}`);
        print(io, options, { deleted: id }, () => `Revoked token ${id}.\n`);
      }),
    );
}

function parseLifetime(text: string): number {
  const lifetimeMs = parseDuration(text);
  if (!lifetimeMs) throw new InvalidArgumentError('It must be a duration such as 12h or 90d.');
  return lifetimeMs;
}
