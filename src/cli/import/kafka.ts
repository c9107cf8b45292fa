// `polylog import kafka`. It needs no running hub and no configuration.
import path from 'node:path';
import type { Address } from '../../config/address.ts';
import { escapeControlCharacters } from '../../control-characters.ts';
import { ImportError } from '../../import/errors.ts';
import { type ImportReport, importKafka, type ReportedPartition } from '../../import/import-kafka.ts';
import type { AdminOptions } from '../admin-client.ts';
import { CommandError } from '../command-error.ts';
import { kafkaLoginOf } from '../credentials/kafka-login.ts';
import {
  type CredentialOptions,
  describeConnectionError,
  resolveCredentials,
} from '../credentials/options.ts';
import { formatByteCount, print } from '../subcommands.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { Progress } from '../terminal/progress.ts';
import { table } from '../terminal/table.ts';

export interface ImportFlags extends CredentialOptions, Pick<AdminOptions, 'output'> {
  readonly dryRun?: boolean;
  readonly topics?: readonly string[];
  readonly watch: number;
  readonly nodeId: number;
  readonly compression: boolean;
  readonly tls?: boolean;
}

export async function runImport(
  brokers: readonly Address[],
  directory: string,
  flags: ImportFlags,
  io: CliIo,
): Promise<number> {
  const progress = new Progress(io);
  const isDryRun = flags.dryRun === true;
  try {
    const credentials = await resolveCredentials(flags, io, 'kafka');
    const usesTls = flags.tls ?? credentials.tls !== undefined;
    io.interruptOnTermination?.();
    io.progress?.(`watching Kafka for active clients for ${flags.watch} s`);
    const report = await importKafka({
      brokers,
      tls: usesTls ? { ...credentials.tls } : undefined,
      login: kafkaLoginOf(credentials, usesTls),
      directory: path.resolve(io.workingDirectory, directory),
      nodeId: flags.nodeId,
      topics: flags.topics,
      compresses: flags.compression,
      isDryRun,
      watchMs: flags.watch * 1000,
      signal: io.interrupted,
      onProgress: ({ copiedOffsets, totalOffsets, comparedRecords }) =>
        progress.update(
          () => `copied ${copiedOffsets} of ${totalOffsets} offsets, compared ${comparedRecords} records`,
        ),
    }).finally(() => io.progress?.(''));
    print(io, flags, { directory, isDryRun, ...report }, () => formatReport(report, directory, isDryRun));
    return report.refusals.length === 0 ? EXIT.done : EXIT.failed;
  } catch (error) {
    if (!(error instanceof Error && 'code' in error)) throw error;
    const { message, exitCode } = io.interrupted?.aborted
      ? new CommandError('Interrupted.')
      : toCommandError(error);
    io.err(`polylog: ${escapeControlCharacters(message)}\nNothing was imported.\n`);
    return exitCode;
  }
}

function toCommandError(error: Error): CommandError {
  if (error instanceof CommandError) return error;
  if (!(error instanceof ImportError) || error.code !== 'unreachable') return new CommandError(error.message);
  return new CommandError(
    `${error.message}: ${describeConnectionError(error.cause)}. Check the address, advertised.listeners, --tls and --user.`,
    EXIT.unreachable,
  );
}

function formatReport(report: ImportReport, directory: string, isDryRun: boolean): string {
  const { topics, groups, aclCount, unread, toml, space } = report;
  const headings = [
    'TOPIC',
    'PARTITIONS',
    'CLEANUP',
    'RETENTION.MS',
    'OFFSETS',
    ...(isDryRun ? ['ESTIMATED SIZE'] : ['RECORDS', 'SIZE']),
  ];
  const rows = topics.map(({ name, config, partitions }) => {
    const total = (field: keyof ReportedPartition): number =>
      partitions.reduce((sum, partition) => sum + (partition[field] ?? 0), 0);
    return [
      name,
      partitions.length,
      config['cleanup.policy'] ?? null,
      config['retention.ms'] ?? null,
      total('endOffset') - total('startOffset'),
      ...(isDryRun
        ? [formatByteCount(total('estimatedBytes'))]
        : [total('records'), formatByteCount(total('diskBytes'))]),
    ];
  });
  const contents = `${counted(topics.length, 'topic')}, ${counted(groups.length, 'group')} and ${counted(aclCount, 'ACL')} to ${directory}`;
  const verdict =
    unread.length === 0
      ? 'The copy matches Kafka.'
      : 'The copied records are exact, but the import may be incomplete.';
  return [
    table(headings, rows),
    space ? `Would import ${contents}.\n${formatSpace(space)}\n` : `Imported ${contents}. ${verdict}\n`,
    ...section('Not readable with this login:', unread),
    ...section('Not imported:', report.omitted),
    ...section("To keep Kafka's settings, merge these into polylog.toml:", toml.split('\n').filter(Boolean)),
    ...section('Warnings:', report.warnings),
    ...section('The import would be refused now:', report.refusals),
  ].join('\n');
}

function formatSpace(space: NonNullable<ImportReport['space']>): string {
  const [size, peak, free] = [space.estimatedBytes, space.estimatedPeakBytes, space.freeBytes].map((bytes) =>
    formatByteCount(bytes),
  );
  return `Estimated disk space: ${size}, and ${peak} during the import. The disk has ${free} free.`;
}

const counted = (count: number, noun: string): string => `${count} ${noun}${count === 1 ? '' : 's'}`;

function section(heading: string, lines: readonly string[]): string[] {
  if (lines.length === 0) return [];
  return [`${heading}\n${lines.map((line) => `  ${escapeControlCharacters(line)}\n`).join('')}`];
}
