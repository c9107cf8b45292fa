// Defines `polylog backup`, `polylog backups` and `polylog restore`.

import { type Command, InvalidArgumentError, Option } from 'commander';
import { SKIPPED_OFFSETS_MAX } from '../../backup/skipped-offsets.ts';
import type { AdminOptions } from '../admin-client.ts';
import { outputOption } from '../arguments.ts';
import { addAdminCommand, addCommandGroup, adminAction, type CommandLine } from '../subcommands.ts';
import { parseTimeArgument } from '../time-argument.ts';
import type { RestoreFlags } from './restore.ts';
import type { TargetFlags } from './target.ts';

const RESTORE_EXAMPLES = `
Examples:
  polylog restore file:///mnt/nas/hub /var/lib/polylog/data --at -2h
  polylog restore file:///mnt/nas/hub drill/data --trial
  polylog restore hub.tar /var/lib/polylog/data
  polylog restore hub.tar --verify-only

Exit codes: 0 success, 1 failure, 2 usage error.
`;

const BACKUPS_EXAMPLES = `
Examples:
  polylog backups status
  polylog backups now
  polylog backups list file:///mnt/nas/hub
  polylog backups verify s3://backups/hub --region eu-west-1 --key-file backup.key

S3 keys are read from POLYLOG_BACKUP_ACCESS_KEY_ID, POLYLOG_BACKUP_SECRET_ACCESS_KEY and POLYLOG_BACKUP_SESSION_TOKEN.
POLYLOG_BACKUP_CREDENTIALS=aws uses an AWS role instead.
`;
const URL_HELP = 'file:///DIRECTORY or s3://BUCKET/PREFIX';

function parseSkippedOffsets(text: string): number {
  if (/^\d+$/.test(text) && Number(text) <= SKIPPED_OFFSETS_MAX) return Number(text);
  throw new InvalidArgumentError(`Use a whole number from 0 to ${SKIPPED_OFFSETS_MAX}.`);
}

function addS3Options(command: Command): Command {
  return command
    .option('--endpoint <url>', 'S3 server other than AWS')
    .addOption(
      new Option('--addressing <style>', "where the endpoint expects the bucket's name").choices([
        'path',
        'virtual-host',
      ]),
    )
    .option('--region <name>', 'S3 region')
    .option('--ca <file>', "PEM file with the authorities of the S3 server's certificate");
}

function addPointOptions(command: Command): Command {
  return addS3Options(command)
    .option('--key-file <file>', 'key of an encrypted backup')
    .option('--from <id>', 'use only this generation or restore point');
}

function addPointCommands(cli: CommandLine): void {
  const { io, finish } = cli;
  const group = addCommandGroup(
    cli,
    'backups',
    'inspect continuous backup and its restore points',
    BACKUPS_EXAMPLES,
  );
  addAdminCommand(group, 'status', 'show the age of the last restore point; fails if backups fail', [
    'backups status',
  ]).action(
    adminAction(cli, async (admin, options: AdminOptions) => {
      const { showStatus } = await import('./status.ts');
      await showStatus(admin, options, io);
    }),
  );
  addAdminCommand(group, 'now', 'take a restore point that stays for all of backup.keep', [
    'backups now',
  ]).action(
    adminAction(cli, async (admin, options: AdminOptions) => {
      const { takePoint } = await import('./status.ts');
      await takePoint(admin, options, io);
    }),
  );
  group
    .command('end-trial')
    .description('let a directory restored with --trial run its bridges, sinks and backup')
    .argument('<directory>', 'data directory of a stopped hub')
    .addHelpText(
      'after',
      '\nExamples:\n  polylog backups end-trial /var/lib/polylog/data\n\nExit codes: 0 success, 1 failure, 2 usage error.\n',
    )
    .action(async (directory: string) => {
      const { endTrial } = await import('./end-trial.ts');
      finish(await endTrial(directory, io));
    });
  const addCommand = (name: string, description: string) =>
    group
      .command(name)
      .description(description)
      .argument('<url>', URL_HELP)
      .addOption(outputOption('table'))
      .addHelpText('after', `${BACKUPS_EXAMPLES}\nExit codes: 0 success, 1 failure, 2 usage error.\n`);
  const load = async () => ({ ...(await import('./target.ts')), ...(await import('./points.ts')) });

  addPointOptions(addCommand('list', 'list the restore points of a target'))
    .alias('ls')
    .action(async (url: string, flags: TargetFlags) => {
      const { withRepository, listPoints } = await load();
      finish(await withRepository(url, flags, io, (repository) => listPoints(repository, flags, io)));
    });
  addPointOptions(
    addCommand('verify', 'download and check every object that the restore points need'),
  ).action(async (url: string, flags: TargetFlags) => {
    const { withRepository, verifyPoints } = await load();
    finish(await withRepository(url, flags, io, (repository) => verifyPoints(repository, flags, io)));
  });
  addS3Options(addCommand('delete', 'delete all restore points of one generation'))
    .argument('<generation>', 'the part of a point ID before the slash')
    .option('--all-versions', 'leave no old versions in a versioned bucket')
    .requiredOption('--yes', 'confirm the deletion')
    .action(async (url: string, generation: string, flags: TargetFlags) => {
      const { withRepository, deletePoints } = await load();
      finish(
        await withRepository(url, flags, io, (repository) => deletePoints(repository, generation, flags, io)),
      );
    });
}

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

  addPointCommands(cli);

  addPointOptions(program.command('restore'))
    .description('verify a backup and create a data directory from it')
    .argument('<file>', `archive, - for standard input, ${URL_HELP}`)
    .argument('[directory]', 'new or empty data directory')
    .option('--at <time>', 'use the last restore point up to this time, such as -2h', (text) =>
      parseTimeArgument(text),
    )
    .option('--verify-only', "check the backup's checksums and write nothing")
    .addOption(
      new Option('--trial', 'mark the directory, so that its hub runs no bridge, sink or backup').conflicts(
        'verifyOnly',
      ),
    )
    .addOption(
      new Option(
        '--old-logins',
        "restore the point's own users, tokens and rules instead of the latest ones, to undo a mistake",
      ).conflicts('verifyOnly'),
    )
    .addOption(
      new Option(
        '--skip-offsets <count>',
        "leave out this many offsets before each partition's next record, or 0 for none (default: at least a million, by its rate and the backup's age)",
      )
        .argParser(parseSkippedOffsets)
        .conflicts('verifyOnly'),
    )
    .addOption(
      new Option(
        '--accept-shorter-retention',
        'let the restored hub start with a shorter retention than the original',
      ).conflicts('verifyOnly'),
    )
    .addOption(
      new Option(
        '--allow-corrupt-logs',
        'restore what is intact despite corrupt logs or damaged objects',
      ).conflicts('verifyOnly'),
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
