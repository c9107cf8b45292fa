// The arguments and options of `polylog consume` and `polylog tail`.
import { Argument, type Command, InvalidArgumentError, Option } from 'commander';
import type { AdminClient } from '../admin-client.ts';
import { parseInteger, parsePositiveInteger } from '../arguments.ts';
import { CommandError } from '../command-error.ts';
import { addAdminCommand, adminAction, type CommandLine } from '../subcommands.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { isMqttName } from '../topic-argument.ts';
import { type ConsumeOptions, Consumer, FORMATS, type Selection } from './consumer.ts';
import { topicsOfFilter } from './filter-topics.ts';
import { parseRange, type Range } from './range.ts';

const EXAMPLES = `
Examples:
  polylog consume orders                        all existing records
  polylog consume orders -10                    the last ten of each partition
  polylog consume orders:3 100:200              offsets 100 to 199 of partition 3
  polylog consume orders @-1h:end               the records dated in the last hour
  polylog consume orders @2026-01-01:+50        fifty records from that date
  polylog consume orders end --follow           new records, until Ctrl-C
  polylog consume 'plant/+/temp' -n 5           the first five records that match an MQTT filter
  polylog consume commands/17 -10               the last ten matches of each partition
  polylog consume orders --value json | jq .value.price
  polylog consume orders --decode | jq .decodedValue.data
  polylog consume 'spBv1.0/#' --where 'values.Temperature > 20' --format '%k %v'
  polylog consume orders --group billing        resume from the group's offsets and commit the printed records
  polylog consume orders --format '%p %o %k %v'
  polylog consume orders --format csv > orders.csv

Prints one JSON object per line. In --format: %t topic, %p partition, %o offset, %T timestamp, %k key, %v value, %h headers, %%.
With --decode, %k and %v are the decoded JSON.
`;

const TAIL_EXAMPLES = [
  'tail orders                   the last ten of each partition, then new records',
  'tail orders -n 0              only new records',
  "tail 'plant/+/temp' --format '%k %v'",
];

export function addConsumeCommands(cli: CommandLine): void {
  const command = addReadCommand(cli, 'consume', 'print the records of a topic, one per line', EXAMPLES);
  // Here -o is the offset, as in kcat.
  delete command.options.find(({ long }) => long === '--output')?.short;
  acceptNegativeRange(command);
  command
    .addArgument(
      new Argument('[range]', 'from:to; start, end, 100, -10, @-1h, @2026-01-01, :+50')
        .argParser(parseRangeArgument)
        .default({ from: 'start' }, 'start'),
    )
    .option(
      '-o, --offset <range>',
      'alternative to the range argument; also takes "beginning"',
      parseOffsetOption,
    )
    .addOption(
      new Option('--from-beginning', 'start at the earliest record (the default)').conflicts('offset'),
    )
    .option('-g, --group <group>', "resume from the group's offsets and commit; the group must be empty")
    .option('-f, --follow', 'wait for new records')
    .option('-n <records>', 'same as --limit', parsePositiveInteger)
    .on('option:n', () => command.setOptionValue('limit', command.getOptionValue('n')))
    .action(
      adminAction(cli, async (admin, options: ConsumeOptions, target: string, from: Range) => {
        if (command.args.length > 1 && (options.offset ?? options.fromBeginning) !== undefined)
          throw new CommandError('Give only one of a range, --offset and --from-beginning.', EXIT.usage);
        const consumer = new Consumer(admin, options, await select(admin, target, options, cli.io), cli.io);
        await consumer.run(options.offset ?? from).catch(rethrowRangeError);
      }),
    );

  addReadCommand(cli, 'tail', 'print the last records of a topic, then wait for new ones', TAIL_EXAMPLES)
    .option('-n, --last <records>', 'existing records to read from each partition', parseInteger, 10)
    .option('-f, --follow', 'accepted as in tail(1); always on')
    .action(
      adminAction(cli, async (admin, options: ConsumeOptions & { readonly last: number }, target: string) => {
        const selection = await select(admin, target, options, cli.io);
        const consumer = new Consumer(admin, { ...options, follow: true }, selection, cli.io);
        await consumer.run({ from: options.last === 0 ? 'end' : `-${options.last}` });
      }),
    );
}

function addReadCommand(
  { program }: CommandLine,
  name: string,
  description: string,
  examples: string | readonly string[],
): Command {
  const command = addAdminCommand(program, name, description, examples);
  // --output is accepted for consistency but has no effect.
  command.options.find(({ long }) => long === '--output')?.hideHelp();
  return command
    .argument('<topic[:partition]>', 'a Kafka topic, or an MQTT filter that contains /, + or #')
    .option('-p, --partition <number>', 'alternative to topic:partition', parseInteger)
    .option('-c, --limit <records>', 'maximum number of records', parsePositiveInteger)
    .option('--match <key>', 'only records with exactly this key')
    .option('--contains <text>', 'only records with this text in key or value')
    .addOption(
      new Option(
        '--where <condition>',
        'only records whose fields match, such as "battery < 20"; implies --decode',
      ).implies({ decode: true }),
    )
    .option('--decode', 'decode registered schemas and Sparkplug B')
    .option('--uncommitted', 'include records of open and aborted transactions')
    .addOption(new Option('--key <encoding>', 'key encoding').choices(FORMATS).default('text'))
    .addOption(new Option('--value <encoding>', 'value encoding').choices(FORMATS).default('text'))
    .option('--format <text>', 'csv, or a line template, to use instead of JSON');
}

/** Resolves the topic argument. In an MQTT filter, a colon is an ordinary character. */
async function select(
  admin: AdminClient,
  target: string,
  options: ConsumeOptions,
  io: CliIo,
): Promise<Selection> {
  const partition = options.partition?.toString();
  if (isMqttName(target))
    return { topics: await topicsOfFilter(admin, target, partition, io), partition, mqttFilter: target };
  const colon = target.lastIndexOf(':');
  if (colon < 0) return { topics: [target], partition };
  if (partition !== undefined)
    throw new CommandError(`"${target}" already names a partition. Leave out --partition.`, EXIT.usage);
  return { topics: [target.slice(0, colon)], partition: target.slice(colon + 1) };
}

/** Commander accepts `-10` as an argument, but treats ranges such as `-1h` and `-10:end` as unknown options. */
function acceptNegativeRange(command: Command): void {
  const parseOptions = command.parseOptions.bind(command);
  command.parseOptions = (argv) => {
    const { operands, unknown } = parseOptions(argv);
    const [first = '', ...otherArguments] = unknown;
    return /^-\d/.test(first)
      ? { operands: [...operands, first], unknown: otherArguments }
      : { operands, unknown };
  };
}

/** Reports errors in the API's `from` and `to` parameters as errors in the range argument. */
function rethrowRangeError(error: unknown): never {
  if (!(error instanceof CommandError) || (error.field !== 'from' && error.field !== 'to')) throw error;
  throw new CommandError(error.message.replace(/^(?:from|to): /, 'range: '), error.exitCode);
}

function parseRangeArgument(text: string): Range {
  const parsed = parseRange(text);
  if (parsed === undefined)
    throw new InvalidArgumentError('It must be from:to, such as 100:200, -10, @-1h:end or start:+50.');
  return parsed;
}

function parseOffsetOption(text: string): Range {
  if (text === 'json')
    throw new InvalidArgumentError('For consume, -o is the offset. The output is already JSON.');
  return parseRangeArgument(text === 'beginning' ? 'start' : text);
}
