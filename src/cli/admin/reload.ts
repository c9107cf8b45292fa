import { resolve } from 'node:path';
import { Option } from 'commander';
import type { ConfigProblem, ReloadOutcome } from '../../config/reload-outcome.ts';
import { type AdminOptions, withAdmin } from '../admin-client.ts';
import { CommandError, exitCodeOf } from '../command-error.ts';
import { addAdminCommand, type CommandLine } from '../subcommands.ts';
import type { CliIo } from '../terminal/cli-io.ts';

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
    .action(async (options: ReloadOptions) => cli.finish(await reload(options, io)));
}

function reload(options: ReloadOptions, io: CliIo): Promise<number> {
  const { force = false, socket } = options;
  const route = `/api/v1/config:reload${force ? '?force=true' : ''}`;
  if (socket === undefined)
    return withAdmin(options, io, async (admin) => report(await admin.request('POST', route), options, io));
  return exitCodeOf(io, async () => {
    const { requestReload } = await import('../server/reload-socket.ts');
    report(await requestReload(resolve(io.workingDirectory, socket), force), options, io);
  });
}

function report(outcome: ReloadOutcome, options: ReloadOptions, io: CliIo): void {
  if (outcome.warning !== undefined) io.err(`warning: ${outcome.warning}\n`);
  if (options.output === 'json') io.out(`${JSON.stringify(outcome)}\n`);
  if (!outcome.ok) {
    const { applied } = outcome;
    const summary =
      applied.length === 0 ? 'Nothing has changed.' : `Applied despite the errors: ${applied.join(', ')}.`;
    throw new CommandError([...outcome.problems.map(formatProblem), summary].join('\n'));
  }
  if (options.output === 'table') io.out(formatOutcome(outcome));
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
