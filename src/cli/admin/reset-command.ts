// The `reset` subcommand of sinks and bridges, and the parts that groups share with it.
import { type Command, Option } from 'commander';
import type { CursorReset } from '../../admin/groups/cursor-reset.ts';
import type { AdminOptions } from '../admin-client.ts';
import { collect, parseInteger } from '../arguments.ts';
import { addAdminCommand, adminAction, type CommandLine, print } from '../subcommands.ts';
import { table } from '../terminal/table.ts';

export interface ResetOptions extends AdminOptions {
  readonly to: string;
  readonly topic?: readonly string[];
  readonly partition?: number;
  readonly dryRun?: boolean;
}

interface ResetSubject {
  readonly noun: 'sink' | 'bridge';
  readonly example: string;
  resourcePath(name: string): string;
}

export function partitionOption(): Option {
  return new Option(
    '-p, --partition <number>',
    'partition to reset (default: all; an offset above 0 needs exactly one)',
  ).argParser(parseInteger);
}

export function addResetCommand(
  cli: CommandLine,
  group: Command,
  { noun, example, resourcePath }: ResetSubject,
): void {
  addAdminCommand(group, 'reset', `move a ${noun}'s cursors, to send records again or to skip them`, [
    `${noun}s reset ${example} --to earliest --topic plant`,
    `${noun}s reset ${example} --to time:-1h --dry-run`,
    `${noun}s reset ${example} --to latest`,
    `${noun}s reset ${example} --to offset:1500 --topic plant --partition 0`,
  ])
    .argument(`<${noun}>`)
    .requiredOption('--to <target>', 'earliest, latest, offset:N, time:T or shift:N')
    .option('-t, --topic <topic>', `topic to reset (repeatable; default: all of the ${noun}'s)`, collect)
    .addOption(partitionOption())
    .option('--dry-run', 'show the new cursors without storing them')
    .action(resetAction(cli, (name) => `${resourcePath(name)}:reset`));
}

export function resetAction(
  cli: CommandLine,
  pathOf: (name: string) => string,
): (name: string, options: ResetOptions, command: Command) => Promise<void> {
  return adminAction(
    cli,
    async (admin, { to, topic, partition, dryRun, ...options }: ResetOptions, name: string) => {
      const body = { to, topics: topic, partition, dryRun };
      const result = await admin.request<CursorReset>('POST', pathOf(name), { body });
      print(cli.io, options, result, ({ partitions }, columns) =>
        table(
          ['TOPIC', 'PARTITION', 'BEFORE', result.dryRun ? 'AFTER (DRY RUN)' : 'AFTER'],
          partitions.map((row) => [row.topic, row.partition, row.before, row.after]),
          columns,
        ),
      );
    },
  );
}
