// Defines `polylog import`.
import { InvalidArgumentError } from 'commander';
import { type Address, parseAddress } from '../../config/address.ts';
import { outputOption } from '../arguments.ts';
import { addCredentialOptions, mechanismOption } from '../credentials/options.ts';
import type { CommandLine } from '../subcommands.ts';
import type { ImportFlags } from './kafka.ts';

const HELP = `
Examples:
  polylog import kafka old-broker:9092 /var/lib/polylog/data --dry-run
  polylog import kafka old-broker:9092 data --topics 'orders,plant-*'
  polylog import kafka one:9093,two:9093 data --ca ca.pem --user admin --mechanism scram-sha-512

Stop Kafka's producers and consumers first. Kafka itself is only read.
Exit codes: 0 success, 1 failure, 2 usage error, 3 a broker cannot be reached.
`;
const WATCH_SECONDS_MAX = 86_400;
const NODE_ID_MAX = 2 ** 31 - 1;

export function addImportCommands({ program, io, finish }: CommandLine): void {
  const command = program
    .command('import')
    .description('create a data directory from another broker')
    .addHelpText('after', HELP)
    .command('kafka')
    .description("copy Kafka's topics, groups and ACLs, with the same offsets")
    .argument('<brokers>', 'HOST:PORT, or several with commas', parseBrokers)
    .argument('<directory>', 'new or empty data directory')
    .option('--dry-run', 'show what would be imported and its size, and write nothing')
    .option(
      '--topics <names>',
      'only these topics, with commas; * matches any text (repeatable)',
      parseTopics,
    )
    .option(
      '--watch <seconds>',
      'how long to watch for active clients first',
      integerUpTo(WATCH_SECONDS_MAX),
      5,
    )
    .option('--node-id <id>', "the hub's server.node_id", integerUpTo(NODE_ID_MAX), 1)
    .option('--no-compression', 'leave the segments uncompressed')
    .option('--tls', 'use TLS (default: if a CA or certificate is given)')
    .option('--no-tls', 'do not use TLS')
    .addOption(outputOption('table'))
    .addHelpText('after', HELP);
  addCredentialOptions(command)
    .addOption(mechanismOption())
    .action(async (brokers: readonly Address[], directory: string, flags: ImportFlags) => {
      const { runImport } = await import('./kafka.ts');
      finish(await runImport(brokers, directory, flags, io));
    });
}

function parseBrokers(text: string): Address[] {
  return text.split(',').map((item) => {
    const address = parseAddress(item.trim());
    if (address === undefined) throw new InvalidArgumentError('Use HOST:PORT, and --tls for a TLS listener.');
    return address;
  });
}

function parseTopics(text: string, previous: readonly string[] = []): string[] {
  const patterns = text.split(',').map((pattern) => pattern.trim());
  if (patterns.every((pattern) => /^[\w.*-]+$/.test(pattern))) return [...previous, ...patterns];
  throw new InvalidArgumentError('Use Kafka topic names with commas between them. The only wildcard is *.');
}

function integerUpTo(max: number): (text: string) => number {
  return (text) => {
    if (/^\d+$/.test(text) && Number(text) <= max) return Number(text);
    throw new InvalidArgumentError(`Use a whole number from 0 to ${max}.`);
  };
}
