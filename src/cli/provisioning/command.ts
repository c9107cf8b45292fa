// Defines `polylog devices add`.
import type { Command } from 'commander';
import { parseHost } from '../init/command.ts';
import { addAdminCommand, adminAction, type CommandLine } from '../subcommands.ts';
import type { AddOptions } from './add-devices.ts';

export function addProvisioningCommand(cli: CommandLine, devices: Command): void {
  addAdminCommand(devices, 'add', "create device logins, and write the firmware's settings; safe to repeat", [
    'devices add pump-7',
    'devices add --from serials.txt --out batch-1.json',
    'devices add --from order.csv --column MAC',
  ])
    .argument('[names...]', 'each is a user name and a client ID')
    .option('--from <file>', 'read the names from a list or a CSV file, or - for standard input')
    .option('--column <heading>', 'with --from: the column that has the names')
    .option('--out <file>', 'the .csv or .json file to create or extend', 'devices.csv')
    .option('--host <name>', 'the address for new devices (default: the --host of polylog init)', parseHost)
    .option('--restore', 'create deleted users again, with their passwords from the --out file')
    .action(
      adminAction(cli, async (admin, options: AddOptions, names: string[]) => {
        const { addDevices } = await import('./add-devices.ts');
        await addDevices(admin, names, options, cli.io);
      }),
    );
}
