// `polylog devices send` and `polylog devices receipts`.
import { type Command, InvalidArgumentError, Option } from 'commander';
import { parseDuration } from '../../../storage/base/time-spec.ts';
import { type AdminOptions, addAdminOptions, withAdmin } from '../admin-client.ts';
import { CommandError } from '../command-error.ts';
import type { NameOptions } from '../provisioning/requested-names.ts';
import type { CommandLine } from '../subcommands.ts';
import { EXIT } from '../terminal/cli-io.ts';
import type { Context, FollowOptions, SendOptions } from './send-command.ts';

const SEND_WAIT_MS = 10_000;

const EXIT_CODES = `
Exit codes: 0 delivered, 4 dropped or refused, 5 still waiting; 1 failure, 2 usage error, 3 the hub cannot be reached.
For a group or a list, 5 means that a device still waits, and 4 that none waits but one lacks the command.
`;

const SEND_EXAMPLES = `
Examples:
  polylog devices send pump-7 stop --wait 30s
  polylog devices send pump-7 open --subtopic valve --expiry 5m
  polylog devices send pump-7 --file settings.json
  polylog devices send @all update --wait 2m --missing   count the outcomes, and list who lacks it
  polylog devices send @north drain --id drain-1         a repeat within 10 minutes sends nothing
  polylog devices send --from stage-1.txt update --id fw-2

A repeat with the same --id after more than 10 minutes sends the command again.
With --from, give no target. An unknown name refuses the whole list, and the wait starts once all are sent.
The command stays queued when the wait ends. Ask again with polylog devices receipts ID.`;

const RECEIPTS_EXAMPLES = `
Examples:
  polylog devices receipts drain-1
  polylog devices receipts drain-1 --to @north --missing
  polylog devices receipts fw-2 --from stage-1.txt --missing
  polylog devices receipts drain-1 --missing --output json | jq -r .missing[].clientId

A listed device that has no command with the ID is "not sent", and makes the exit code 4.`;

export function addSendCommands({ io, finish }: CommandLine, devices: Command): void {
  const run = async (options: AdminOptions, action: (context: Context) => Promise<number>) => {
    let outcome: number = EXIT.done;
    const failure = await withAdmin(options, io, async (admin) => {
      outcome = await action({ admin, io });
    });
    finish(failure || outcome);
  };

  addFollowOptions(devices.command('send'), SEND_WAIT_MS, '10s')
    .description('send a command to a device, a list, a group or all devices, and print its outcome')
    .argument('[to]', 'the name of a device, @all or @GROUP')
    .argument('[payload]', 'the command; default: the bytes of standard input')
    .option('--subtopic <levels>', 'the levels that follow the name in the MQTT topic')
    .option('--file <path>', 'read the payload from a file, or with - from standard input')
    .option('--expiry <duration>', 'drop the command unless it is sent within this time', parseExpiry)
    .option('--id <id>', 'your own ID for the command (default: a new UUID)')
    .addHelpText('after', `${SEND_EXAMPLES}\n${EXIT_CODES}`)
    .action((to: string | undefined, payload: string | undefined, options: SendOptions & NameOptions) =>
      run(options, async (context) => {
        const from = listOf(options);
        const operands = [to, payload].filter((operand) => operand !== undefined);
        if (from !== undefined)
          return (await import('./command-list.ts')).sendToList(context, operands, { ...options, from });
        if (to === undefined)
          throw new CommandError(
            'Name a device, @all or @GROUP, or a file of devices with --from.',
            EXIT.usage,
          );
        return (await import('./send-command.ts')).sendCommand(context, to, payload, options);
      }),
    );

  addFollowOptions(devices.command('receipts'), 0, '0s')
    .description('show the outcome of an earlier command')
    .argument('<id>', "the command's ID")
    .addOption(
      new Option(
        '--to <name>',
        'its device or group; needed for an old command with an ID of your own',
      ).conflicts('from'),
    )
    .addHelpText('after', `${RECEIPTS_EXAMPLES}\n${EXIT_CODES}`)
    .action((id: string, options: FollowOptions & NameOptions & { readonly to?: string }) =>
      run(options, async (context) => {
        const from = listOf(options);
        return from === undefined
          ? (await import('./send-command.ts')).showCommand(context, id, options.to, options)
          : (await import('./command-list.ts')).showList(context, id, { ...options, from });
      }),
    );
}

function listOf({ from, column }: NameOptions): string | undefined {
  if (from === undefined && column !== undefined)
    throw new CommandError('--column needs --from.', EXIT.usage);
  return from;
}

function addFollowOptions(command: Command, waitMs: number, waitText: string): Command {
  const wait = command.createOption('--wait <duration>', 'how long to wait for the outcome');
  return addAdminOptions(command)
    .addOption(wait.argParser(parseWait).default(waitMs, waitText))
    .option('--from <file>', 'read the devices from a list or a CSV file, or - for standard input')
    .option('--column <heading>', 'with --from: the column that has the names')
    .option('--missing', 'list the devices that lack the command');
}

function parseWait(text: string): number {
  const waitMs = text === '0' ? 0 : parseDuration(text);
  if (waitMs === undefined) throw new InvalidArgumentError('It must be a duration such as 30s or 5m.');
  return waitMs;
}

/** Returns seconds. */
function parseExpiry(text: string): number {
  const expiryMs = parseDuration(text) ?? 0;
  if (expiryMs < 1000)
    throw new InvalidArgumentError('It must be a duration of at least 1s, such as 30s or 5m.');
  return Math.floor(expiryMs / 1000);
}
