// Defines the `polylog devices` commands that manage logins.

import { type Command, InvalidArgumentError, Option } from 'commander';
import { parseDuration } from '../../../storage/base/time-spec.ts';
import type { DeviceErasure } from '../../admin/devices/erasure-routes.ts';
import type { DeviceLogin } from '../../admin/security/device-logins.ts';
import type { AdminOptions } from '../admin-client.ts';
import { parsePositiveInteger } from '../arguments.ts';
import { parseHost } from '../init/command.ts';
import {
  addAdminCommand,
  adminAction,
  type CommandLine,
  CUSTOMER_COLUMN,
  formatTimestamp,
  printItems,
  queryString,
} from '../subcommands.ts';
import { parseTimeArgument } from '../time-argument.ts';
import type { AddOptions } from './add-devices.ts';
import type { AssignOptions } from './assign-devices.ts';
import type { MarkOptions, RemoveOptions } from './change-devices.ts';
import type { PasswdOptions } from './change-passwords.ts';
import type { EraseOptions } from './erase-devices.ts';
import type { ReadmitOptions } from './readmit-devices.ts';
import type { FileOptions } from './report.ts';

const DEFAULT_FILE = 'devices.csv';

export function addProvisioningCommand(cli: CommandLine, devices: Command): void {
  addNamesCommand(devices, 'add', "create device logins, and write the firmware's settings; safe to repeat", [
    'devices add pump-7',
    'devices add --from serials.txt --out batch-1.json',
    'devices add --from order.csv --column MAC',
  ])
    .option('--out <file>', 'the .csv or .json file to create or extend', DEFAULT_FILE)
    .option('--host <name>', 'the address for new devices (default: the --host of polylog init)', parseHost)
    .option('--certificate', 'generate no passwords, because the devices log in with certificates')
    .option('--restore', 'admit the passwords of the --out file again, except those of removed devices')
    .option(
      '--force',
      "with --restore: also if the file's history does not show that it is newer than the hub",
    )
    .addOption(
      new Option('--fresh', "for a removed device's name: start with nothing, as another device").conflicts([
        'keep',
        'restore',
      ]),
    )
    .option('--keep', "for a removed device's name: keep its messages and rules, for the same device")
    .action(
      adminAction(cli, async (admin, options: AddOptions, names: string[]) => {
        const { addDevices } = await import('./add-devices.ts');
        await addDevices(admin, names, options, cli.io);
      }),
    );
  addNamesCommand(devices, 'passwd', 'generate new passwords; an old one works until the new one is used', [
    'devices passwd pump-7',
    'devices passwd --from devices.csv --old-until 30d',
    'devices passwd --from devices.csv --old-until now --deadline-only',
    'devices passwd --from order.csv --use-listed',
  ])
    .option('--out <file>', 'the .csv or .json file to update', DEFAULT_FILE)
    .option('--host <name>', 'the address for devices that have no row yet', parseHost)
    .option(
      '--old-until <time>',
      'when old passwords end at the latest: now, a duration or a date',
      parseDeadline,
    )
    .option('--replace', 'discard unused new passwords; with --old-until now, also those in use')
    .option('--use-listed', 'with --from: set the passwords in its password column, and generate none')
    .addOption(
      new Option('--deadline-only', 'apply --old-until, and generate no passwords').conflicts([
        'replace',
        'useListed',
      ]),
    )
    .action(
      adminAction(cli, async (admin, options: PasswdOptions, names: string[]) => {
        const { changeDeadlines, changePasswords } = await import('./change-passwords.ts');
        await (options.deadlineOnly ? changeDeadlines : changePasswords)(admin, names, options, cli.io);
      }),
    );
  addNamesCommand(devices, 'remove', 'lock devices out, whether they have a password or a certificate', [
    'devices remove pump-7',
    'devices remove --from scrapped.txt --out batch-1.json',
    'devices remove --repeat',
  ])
    .option('--out <file>', 'the .csv or .json file whose rows move to its history', DEFAULT_FILE)
    .option('--force', 'also block names that have no user')
    .addOption(
      new Option('--repeat', "after a restore: repeat the removals in the --out file's history").conflicts([
        'from',
        'column',
      ]),
    )
    .action(
      adminAction(cli, async (admin, options: RemoveOptions, names: string[]) => {
        const { removeDevices } = await import('./change-devices.ts');
        await removeDevices(admin, names, options, cli.io);
      }),
    );
  addReadmitCommand(cli, devices);
  addNamesCommand(
    devices,
    'unblock',
    'allow the names of removed devices again, and any certificates for them',
    ['devices unblock pump-7', 'devices unblock --from repaired.txt'],
  )
    .option('--out <file>', 'the .csv or .json file whose rows move to its history', DEFAULT_FILE)
    .action(
      adminAction(cli, async (admin, options: FileOptions, names: string[]) => {
        const { unblockDevices } = await import('./unblock-devices.ts');
        await unblockDevices(admin, names, options, cli.io);
      }),
    );
  addNamesCommand(devices, 'mark', 'mark existing users as devices', [
    'devices mark pump-7',
    `devices mark --from ${DEFAULT_FILE}`,
  ]).action(
    adminAction(cli, async (admin, options: MarkOptions, names: string[]) => {
      const { markDevices } = await import('./change-devices.ts');
      await markDevices(admin, names, options, cli.io);
    }),
  );
  addAssignCommand(cli, devices);
  addLoginsCommand(cli, devices);
  addEraseCommands(cli, devices);
}

function addEraseCommands(cli: CommandLine, devices: Command): void {
  addNamesCommand(
    devices,
    'erase',
    "erase devices' messages for good; without --yes, only list what that covers",
    ['devices erase truck-7', 'devices erase --from returned.txt --yes'],
  )
    .option('--yes', 'erase the messages, and wait until every replica has done so')
    .option('--partial', "erase the devices' known topics, even if they have messages on others")
    .action(
      adminAction(cli, async (admin, options: EraseOptions, names: string[]) => {
        const { eraseDevices } = await import('./erase-devices.ts');
        await eraseDevices(admin, names, options, cli.io);
      }),
    );
  addAdminCommand(devices, 'erasures', "list each device's latest erasure, and why one has to wait", [
    'devices erasures',
  ]).action(
    adminAction(cli, (admin, options: AdminOptions) =>
      printItems(
        cli.io,
        options,
        admin.items<DeviceErasure>('/api/v1/device-erasures'),
        ['DEVICE', 'STATE', 'CUTOFF', 'DONE', 'WAITS-FOR', 'TOPICS'],
        ({ name, state, cutoffMs, doneAtMs, obstacle = null, filters = [] }) => [
          name,
          state,
          ...[cutoffMs, doneAtMs].map(formatTimestamp),
          obstacle,
          filters.join(', '),
        ],
      ),
    ),
  );
}

function addAssignCommand(cli: CommandLine, devices: Command): void {
  addNamesCommand(devices, 'assign', 'give devices to a customer; safe to repeat', [
    'devices assign truck-7 --customer acme',
    'devices assign --from sold.txt --customer borg --keep-history',
    'devices assign truck-7 --customer borg --erase',
    'devices assign truck-7 --none',
    'devices assign --confirm',
  ])
    .option('--customer <name>', 'the new customer')
    .addOption(new Option('--none', 'leave the devices without a customer').conflicts('customer'))
    .addOption(
      new Option('--keep-history', "let the customer see the devices' earlier messages").conflicts('none'),
    )
    .addOption(
      new Option('--erase', "erase the devices' earlier messages for good, and wait for that").conflicts(
        'keepHistory',
      ),
    )
    .option(
      '--partial',
      'with --erase: also if the devices have messages that no erasure reaches and no customer sees',
    )
    .addOption(
      new Option('--confirm', 'after a restore: confirm that every device has the right customer').conflicts([
        'customer',
        'none',
        'keepHistory',
        'erase',
        'partial',
        'from',
        'column',
      ]),
    )
    .option('--out <file>', 'the .csv or .json file whose history records the assignment', DEFAULT_FILE)
    .action(
      adminAction(cli, async (admin, options: AssignOptions, names: string[]) => {
        const { assignDevices } = await import('./assign-devices.ts');
        await assignDevices(admin, names, options, cli.io);
      }),
    );
}

function addReadmitCommand(cli: CommandLine, devices: Command): void {
  addNamesCommand(devices, 'readmit', 'admit devices again with an earlier password, or undo their removal', [
    'devices readmit pump-7',
    'devices readmit pump-7 --first',
    'devices readmit pump-8 --force',
    'devices readmit --since -10m',
  ])
    .option('--out <file>', 'the .csv or .json file whose history has the passwords', DEFAULT_FILE)
    .option('--first', "admit the device's first password, as after a factory reset")
    .addOption(
      new Option('--back <count>', 'admit the password from this many changes ago')
        .argParser(parsePositiveInteger)
        .conflicts('first'),
    )
    .option('--force', 'also undo the removal of the named devices, or the revocation of their passwords')
    .addOption(
      new Option('--since <time>', 'undo every removal and revocation from this time on')
        .argParser((text) => parseTimeArgument(text))
        .conflicts(['from', 'column', 'force', 'first', 'back']),
    )
    .option('--old-until <time>', 'when the earlier passwords end again: a duration or a date', parseDeadline)
    .action(
      adminAction(cli, async (admin, options: ReadmitOptions, names: string[]) => {
        const { readmitDevices } = await import('./readmit-devices.ts');
        await readmitDevices(admin, names, options, cli.io);
      }),
    );
}

function addNamesCommand(devices: Command, name: string, description: string, examples: string[]): Command {
  return addAdminCommand(devices, name, description, examples)
    .argument('[names...]', 'each is a user name and a client ID')
    .option('--from <file>', 'read the names from a list or a CSV file, or - for standard input')
    .option('--column <heading>', 'with --from: the column that has the names');
}

function addLoginsCommand(cli: CommandLine, devices: Command): void {
  addAdminCommand(devices, 'logins', 'list device logins, unused new passwords and removed devices', [
    'devices logins',
    'devices logins --state changing',
  ])
    .addOption(new Option('--state <state>', 'show only these').choices(['active', 'changing', 'removed']))
    .option('--search <text>', 'show only names that contain this text')
    .option('--customer <name>', "show only this customer's devices")
    .action(
      adminAction(
        cli,
        (admin, options: AdminOptions & { state?: string; search?: string; customer?: string }) =>
          printItems(
            cli.io,
            options,
            admin.items<DeviceLogin>(
              `/api/v1/device-logins${queryString({ state: options.state, search: options.search, customer: options.customer })}`,
            ),
            ['DEVICE', 'STATE', 'HASH', 'ADDED', 'OLD-UNTIL', 'REMOVED'],
            ({ name, state, passwordHash, addedAtMs, oldPasswordUntilMs, removedAtMs }) => [
              name,
              state,
              passwordHash,
              ...[addedAtMs, oldPasswordUntilMs, removedAtMs].map(formatTimestamp),
            ],
            CUSTOMER_COLUMN,
          ),
      ),
    );
}

/** `now` gives 0, which is in the past on any clock. A past date is more likely a typing error than a wish to lock out. */
function parseDeadline(text: string): number {
  if (text === 'now') return 0;
  const nowMs = Date.now();
  const durationMs = parseDuration(text);
  if (durationMs) return nowMs + durationMs;
  const forms = 'now, a duration such as 30d, or a future date such as 2035-03-01';
  const timeMs = parseTimeArgument(text, forms);
  if (timeMs > nowMs) return timeMs;
  throw new InvalidArgumentError(`It must be ${forms}.`);
}
