import type { AdminOptions } from '../admin-client.ts';
import { CommandError } from '../command-error.ts';
import { addAdminCommand, adminAction, type CommandLine } from '../subcommands.ts';

interface ConfigProblem {
  readonly source: string;
  readonly key: string;
  readonly message: string;
  readonly hint?: string;
}

interface ReloadOutcome {
  readonly ok: boolean;
  readonly problems: readonly ConfigProblem[];
  readonly applied: readonly string[];
  readonly needsRestart: readonly string[];
  readonly unchanged: readonly string[];
  readonly warning?: string;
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
    .action(
      adminAction(cli, async (admin, options: AdminOptions & { readonly force?: boolean }) => {
        const outcome = await admin.request<ReloadOutcome>(
          'POST',
          `/api/v1/config:reload${options.force ? '?force=true' : ''}`,
        );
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
