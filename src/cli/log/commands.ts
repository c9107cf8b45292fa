// `polylog log`: the offline tools.
import { InvalidArgumentError, Option } from 'commander';
import { outputOption } from '../arguments.ts';
import type { CommandLine } from '../subcommands.ts';
import type { DecompressOptions } from './decompress.ts';
import type { DumpOptions } from './dump.ts';
import type { RebuildOptions } from './rebuild-meta.ts';
import type { RepairOptions } from './repair.ts';
import type { TruncateOptions } from './truncate.ts';
import type { VerifyOptions } from './verify.ts';

const TARGET_HELP = `
DIR is a data directory, a topic or partition directory (or a copy of one), or a segment file.
TOPIC[:PARTITION] selects within a data directory: 'data orders:3' is the same as 'data/topics/orders/3'.
`;

const EXIT_CODES = 'Exit codes: 0 success, 1 failure, 2 usage error.\n';

const DUMP_HELP = `${TARGET_HELP}
Examples:
  polylog log dump data orders | head
  polylog log dump data orders:0 --from 1000 --to 2000 --value none
  polylog log dump data/topics/orders/0/00000001-00000000000000000000.log --batches

Each line has the file, byte position and fields of one frame (docs/internals/storage-format.md). Bytes that are not
UTF-8 are {"base64": "…"}. Integers are exact, even above 2^53. The command is read-only and works while the hub is
running, but a write in progress may appear torn. Unreadable ranges are reported on stderr.
Exit codes: 0 success, 1 corrupt or unreadable data, 2 usage error.
`;

const VERIFY_HELP = `${TARGET_HELP}
Examples:
  polylog log verify data
  polylog log verify /backup/orders/3
  polylog log verify data --no-index --output json | jq 'select(.severity == "error")'

Checks every checksum, frame, offset, segment and metadata file, and compares the index with the log.
The command locks the data directory, so stop the hub first or use --no-index.
A torn write that recovery will truncate is only a warning.
Exit codes: 0 no errors, 1 corrupt or unreadable data, 2 usage error.
`;

const TRUNCATE_HELP = `${TARGET_HELP}
Examples:
  polylog log truncate data orders:3 --at 1500 --dry-run
  polylog log truncate data/topics/orders/3 --at 1500

Stop the hub first. The log is truncated at the start of the batch that contains OFFSET.
Removed data is saved in *.cut files in the partition directory. New records reuse the removed offsets, so
reset any consumer that had read past the new end.
${EXIT_CODES}`;

const DECOMPRESS_HELP = `
Examples:
  polylog log decompress data --dry-run
  polylog log decompress data

Stop the hub first. The command can be interrupted and run again.
${EXIT_CODES}`;

const REBUILD_HELP = `
Examples:
  polylog log rebuild-meta data --dry-run
  polylog log rebuild-meta data

Use this when the hub cannot start because meta/ is missing or corrupt. A corrupt meta/ is renamed, not deleted.
Topics, records, group offsets, sessions and retained messages are recovered. Topic configs are lost:
retention and compaction stay off until you set them again. The hub must be stopped.
Users, API tokens, access rules (including deny rules) and quotas created at run time are also lost.
${EXIT_CODES}`;

const REPAIR_HELP = `
Examples:
  polylog log repair data --node-id 1
  polylog log repair data --volume cold=/mnt/cold --dry-run
  polylog log repair data --volume cold=/mnt/cold --keep orders:3=default

Use this when an error about node.json, volumes.json, pool-volume.json, replicas.json, cluster.json or layout.json
names it. A corrupt file is kept as *.damaged, and no record is deleted. The hub must be stopped.
${EXIT_CODES}`;

const LOG_HELP = `
Examples:
  polylog log dump data orders | head
  polylog log verify data
  polylog log truncate data orders:3 --at 1500 --dry-run
  polylog log decompress data
  polylog log rebuild-meta data --dry-run
  polylog log repair data --dry-run

Exit codes: 0 success, 1 failure or corruption found, 2 usage error.
`;

const ENCODINGS = ['text', 'hex', 'base64', 'none'] as const;

export function addLogCommands({ program, io, finish }: CommandLine): void {
  const log = program
    .command('log')
    .description('inspect, verify and repair log files offline')
    .addHelpText('after', LOG_HELP);

  log
    .command('dump')
    .description('print every frame as a line of JSON')
    .argument('<dir>', 'directory or segment file')
    .argument('[topic[:partition]]', 'topic or partition within a data directory')
    .addOption(new Option('--from <offset>', 'first offset').argParser(parseNumber))
    .addOption(new Option('--to <offset>', 'end offset (exclusive)').argParser(parseNumber))
    .addOption(new Option('--limit <count>', 'maximum number of frames').argParser(parseNumber))
    .option('--batches', 'batch frames only')
    .addOption(new Option('--key <encoding>', 'key encoding').choices(ENCODINGS).default('text'))
    .addOption(
      new Option('--value <encoding>', 'encoding of values, headers and source attributes')
        .choices(ENCODINGS)
        .default('text'),
    )
    .addHelpText('after', DUMP_HELP)
    .action(async (path: string, selection: string | undefined, options: DumpOptions) => {
      const { dump } = await import('./dump.ts');
      finish(await dump({ path, selection }, options, io));
    });

  log
    .command('verify')
    .description('check for corruption and print one line per finding')
    .argument('<dir>', 'data, topic or partition directory')
    .argument('[topic[:partition]]', 'topic or partition within a data directory')
    .option('--no-index', 'skip the index and metadata; works while the hub is running')
    .addOption(outputOption('text'))
    .addHelpText('after', VERIFY_HELP)
    .action(async (path: string, selection: string | undefined, options: VerifyOptions) => {
      const { verify } = await import('./verify.ts');
      finish(await verify({ path, selection }, options, io));
    });

  log
    .command('truncate')
    .description('remove all records at and after an offset')
    .argument('<dir>', 'data or partition directory')
    .argument('[topic:partition]', 'partition within a data directory')
    .addOption(
      new Option('--at <offset>', 'first offset to remove').argParser(parseNumber).makeOptionMandatory(),
    )
    .option('--dry-run', 'show the changes without making them')
    .addHelpText('after', TRUNCATE_HELP)
    .action(async (path: string, selection: string | undefined, options: TruncateOptions) => {
      const { truncate } = await import('./truncate.ts');
      finish(await truncate({ path, selection }, options, io));
    });

  log
    .command('decompress')
    .description('decompress all compressed segments')
    .argument('<dir>', 'data, topic or partition directory')
    .argument('[topic[:partition]]', 'topic or partition within a data directory')
    .option('--dry-run', 'show the sizes without changing anything')
    .addHelpText('after', DECOMPRESS_HELP)
    .action(async (path: string, selection: string | undefined, options: DecompressOptions) => {
      const { decompress } = await import('./decompress.ts');
      finish(await decompress({ path, selection }, options, io));
    });

  log
    .command('rebuild-meta')
    .description('rebuild lost topic metadata from the topic directories')
    .argument('<dir>', 'the data directory')
    .option('--dry-run', 'show the changes without making them')
    .addHelpText('after', REBUILD_HELP)
    .action(async (path: string, options: RebuildOptions) => {
      const { rebuildMeta } = await import('./rebuild-meta.ts');
      finish(await rebuildMeta(path, options, io));
    });

  log
    .command('repair')
    .description('repair missing or corrupt metadata files of the node and its volumes')
    .argument('<dir>', 'the data directory')
    .option('--volume <name=path>', 'a pool volume; repeat it for each', collectPair)
    .option(
      '--keep <topic:partition=volume>',
      'the copy to keep if a partition has two; repeatable',
      collectPair,
    )
    .option('--allow-missing', 'let partitions that are on none of the volumes start empty')
    .option('--node-id <id>', 'the node ID for a new node.json', parseNumber)
    .option('--cluster-id <id>', 'the cluster ID for a new node.json')
    .option('--dry-run', 'show the changes without making them')
    .addHelpText('after', REPAIR_HELP)
    .action(async (path: string, options: RepairOptions) => {
      const { repair } = await import('./repair.ts');
      finish(await repair(path, options, io));
    });
}

function collectPair(text: string, pairs: readonly (readonly string[])[] = []): (readonly string[])[] {
  const match = /^([^=]+)=(.+)$/.exec(text);
  if (match === null) throw new InvalidArgumentError('It must have the form NAME=VALUE.');
  return [...pairs, match.slice(1)];
}

function parseNumber(text: string): number {
  const value = Number(text);
  if (!/^[0-9]+$/.test(text) || !Number.isSafeInteger(value)) {
    throw new InvalidArgumentError('It must be a non-negative integer.');
  }
  return value;
}
