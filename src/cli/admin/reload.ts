import { resolve } from 'node:path';
import { Option } from 'commander';
import type { ConfigProblem, ReloadOutcome } from '../../config/reload-outcome.ts';
import type { AdminClient, AdminOptions } from '../admin-client.ts';
import { CommandError } from '../command-error.ts';
import { addAdminCommand, adminAction, type CommandLine } from '../subcommands.ts';

interface ReloadOptions extends AdminOptions {
  readonly force?: boolean;
  readonly socket?: string;
}

const EXAMPLES = `
Examples:
  polylog reload
  polylog reload --output json | jq -r '.needsRestart[]'
  polylog reload --admin http://gateway.lan:9640

If the file is invalid, the hub keeps its configuration, and the command prints the errors and exits with code 1.
`;

export function addReloadCommand(cli: CommandLine): void {
  const { program, io } = cli;
  addAdminCommand(program, 'reload', 'reload the configuration of a running hub', EXAMPLES)
    .option('--force', "replace newer cluster-wide settings with those of this node's file")
    .addOption(
      new Option('--socket <path>', "use the hub's POLYLOG_RELOAD_SOCKET instead of the admin API").conflicts(
        'admin',
      ),
    )
    .action(
      adminAction(cli, async (admin, options: ReloadOptions) => {
        const outcome = await reload(admin, options, io.workingDirectory);
        if (outcome.warning !== undefined) io.err(`warning: ${outcome.warning}\n`);
        if (options.output === 'json') io.out(`${JSON.stringify(outcome)}\n`);
        if (!outcome.ok) {
          const { applied } = outcome;
          const summary =
            applied.length === 0
              ? 'Nothing has changed.'
              : `Applied despite the errors: ${applied.join(', ')}.`;
          throw new CommandError([...outcome.problems.map(formatProblem), summary].join('\n'));
        }
        if (options.output === 'table') io.out(formatOutcome(outcome));
      }),
    );
}

async function reload(
  admin: AdminClient,
  { force = false, socket }: ReloadOptions,
  workingDirectory: string,
): Promise<ReloadOutcome> {
  if (socket === undefined)
    return admin.request('POST', `/api/v1/config:reload${force ? '?force=true' : ''}`);
  const { requestReload } = await import('../server/reload-socket.ts');
  return requestReload(resolve(workingDirectory, socket), force);
}

function formatProblem({ source, key, message, hint }: ConfigProblem): string {
  return `${source}: ${key === '' ? '' : `${key}: `}${message}${hint === undefined ? '' : ` (${hint})`}`;
}

function formatOutcome({ applied, needsRestart, unchanged }: ReloadOutcome): string {
  const lines = [
    ...formatKeys('applied', applied),
    ...formatKeys('needs a restart', needsRestart),
    `unchanged: ${unchanged.length} keys`,
  ];
  return `${lines.join('\n')}\n`;
}

function formatKeys(label: string, keys: readonly string[]): string[] {
  return [keys.length === 0 ? `${label}: nothing` : `${label}:`, ...keys.map((key) => `  ${key}`)];
}
