// Defines `polylog backup` and `polylog restore`.
import { InvalidArgumentError, Option } from 'commander';
import type { AdminOptions } from '../admin-client.ts';
import { outputOption } from '../arguments.ts';
import { addAdminCommand, adminAction, type CommandLine } from '../subcommands.ts';
import type { RestoreFlags } from './restore.ts';

const RESTORE_EXAMPLES = `
Examples:
  polylog restore hub.tar /var/lib/polylog/data
  polylog restore hub.tar --verify-only

Exit codes: 0 success, 1 failure, 2 usage error.
`;

function parseVolume(text: string, previous: RestoreFlags['volume'] = []): RestoreFlags['volume'] {
  const [, name, path] = /^([^=]+)=(.+)$/.exec(text) ?? [];
  if (name === undefined || path === undefined) throw new InvalidArgumentError('Use NAME=PATH.');
  return [...previous, { name, path }];
}

export function addBackupCommands(cli: CommandLine): void {
  const { program, io, finish } = cli;
  addAdminCommand(program, 'backup', 'save a consistent copy of a running node or cluster', [
    'backup hub.tar',
    'backup - | gzip > hub.tar.gz',
  ])
    .argument('<file>', 'archive to create, or - for standard output')
    .action(
      adminAction(cli, async (admin, options: AdminOptions, file: string) => {
        const { backup } = await import('./backup.ts');
        await backup(admin, file, options, io);
      }),
    );

  program
    .command('restore')
    .description('verify a backup and create a data directory from it')
    .argument('<file>', 'archive, or - for standard input')
    .argument('[directory]', 'new or empty data directory')
    .option('--verify-only', "check the archive's checksums and write nothing")
    .addOption(
      new Option('--allow-corrupt-logs', 'accept logs that were already corrupt on the hub').conflicts(
        'verifyOnly',
      ),
    )
    .addOption(
      new Option(
        '--volume <name=path>',
        "restore a pool volume's partitions to this empty directory (repeatable)",
      )
        .argParser(parseVolume)
        .conflicts('verifyOnly'),
    )
    .addOption(outputOption('table'))
    .addHelpText('after', RESTORE_EXAMPLES)
    .action(async (file: string, directory: string | undefined, flags: RestoreFlags, command) => {
      if ((directory === undefined) !== (flags.verifyOnly === true))
        command.error('error: give either a directory or --verify-only');
      const { restore } = await import('./restore.ts');
      finish(await restore(file, directory, flags, io));
    });
}
