import type { SinkTestRecord } from '../../../protocols/port/index.ts';
import { upperBound } from '../../admin/bounds.ts';
import { lastErrorLabel, sinkState } from '../../admin/forwarder-states.ts';
import type { GivenUpCount, SinkGivenUp } from '../../admin/sinks/given-up-routes.ts';
import type { SinkFlush, SinkItem, SinkRelease, SinkTest } from '../../admin/sinks/routes.ts';
import { escapeControlCharacters } from '../../control-characters.ts';
import type { AdminOptions } from '../admin-client.ts';
import { collect, parsePositiveInteger } from '../arguments.ts';
import { CommandError } from '../command-error.ts';
import {
  addAdminCommand,
  addCommandGroup,
  addDeleteCommand,
  addListCommand,
  adminAction,
  type CommandLine,
  print,
  printItems,
  queryString,
} from '../subcommands.ts';
import { countCell, table } from '../terminal/table.ts';
import { addResetCommand, type ResetOptions } from './reset-command.ts';

const EXAMPLES = `
Examples:
  polylog sinks list
  polylog sinks test warehouse
  polylog sinks flush lake
  polylog sinks pause warehouse
  polylog sinks reset warehouse --to time:-1h --dry-run
  polylog sinks release warehouse
  polylog sinks redrive warehouse
`;

const sinkPath = (sink: string): string => `/api/v1/sinks/${encodeURIComponent(sink)}`;

export function addSinkCommands(cli: CommandLine): void {
  const { io } = cli;
  const sinks = addCommandGroup(cli, 'sinks', 'show, test, flush, pause, reset and repair sinks', EXAMPLES);

  addListCommand<SinkItem>(cli, sinks, {
    description: 'list sinks with their state and lag',
    nameField: 'name',
    path: '/api/v1/sinks',
    headings: ['SINK', 'URL', 'STATE', 'NODE', 'LAG', 'WRITTEN', 'DEAD LETTERS', 'SKIPPED', 'LOST'],
    toCells: (sink) => [
      sink.name,
      sink.url,
      sinkState(sink),
      sink.nodeId,
      sink.lag,
      sink.written,
      sink.deadLettered,
      sink.skipped,
      countCell(sink.lost, upperBound(sink.lost)),
    ],
    toNotes: (sink) => [...notesOf(sink)].map((note) => `${sink.name}: ${note}`),
  });

  addAdminCommand(sinks, 'test', "check a sink's target without changing it", [
    'sinks test warehouse',
    'sinks test warehouse --output json',
  ])
    .argument('<sink>')
    .action(
      adminAction(cli, async (admin, options: AdminOptions, sink: string) => {
        const result = await admin.request<SinkTest>('POST', `${sinkPath(sink)}:test`);
        const message = escapeControlCharacters(result.message);
        print(
          io,
          options,
          result,
          ({ ok, records = [] }, columns) =>
            `${ok ? `${message}\n` : ''}${triedRecordsText(records, columns)}`,
        );
        if (!result.ok) throw new CommandError(`sink "${sink}" cannot use its target: ${message}`);
      }),
    );

  addAdminCommand(sinks, 'flush', 'write the waiting records now, and return when they are stored', [
    'sinks flush lake',
  ])
    .argument('<sink>')
    .action(
      adminAction(cli, async (admin, options: AdminOptions, sink: string) => {
        const path = `${sinkPath(sink)}:flush`;
        let result = await admin.request<SinkFlush>('POST', path);
        while (!result.isStored) result = await admin.request<SinkFlush>('POST', `${path}?wait=again`);
        print(io, options, result, ({ rejected }) =>
          rejected === 0
            ? 'The records that were waiting are stored.\n'
            : `Rejected records: ${rejected}. \`polylog sinks given-up ${sink}\` lists them. The others are stored.\n`,
        );
      }),
    );

  for (const [verb, description, done] of [
    [
      'pause',
      'stop a sink from sending, even after a restart',
      'The sink is paused. Its records wait in the log.',
    ],
    ['resume', 'let a paused sink continue', 'The sink has resumed.'],
  ] as const)
    addAdminCommand(sinks, verb, description, [`sinks ${verb} warehouse`])
      .argument('<sink>')
      .action(
        adminAction(cli, async (admin, options: AdminOptions, sink: string) =>
          print(
            io,
            options,
            await admin.request<object>('POST', `${sinkPath(sink)}:${verb}`),
            () => `${done}\n`,
          ),
        ),
      );

  addResetCommand(cli, sinks, { noun: 'sink', example: 'warehouse', resourcePath: sinkPath });

  addAdminCommand(sinks, 'release', 'give up the rejected records that a sink is holding', [
    'sinks release warehouse --dry-run',
    'sinks release warehouse --topic plant',
  ])
    .argument('<sink>')
    .option('-t, --topic <topic>', "topic to release (repeatable; default: all of the sink's)", collect)
    .option('--dry-run', 'show the held records without giving them up')
    .action(
      adminAction(
        cli,
        async (admin, { topic, dryRun, ...options }: Omit<ResetOptions, 'to'>, sink: string) => {
          const body = { topics: topic, dryRun };
          const result = await admin.request<SinkRelease>('POST', `${sinkPath(sink)}:release`, { body });
          print(io, options, result, ({ partitions }, columns) =>
            partitions.length === 0
              ? 'The sink holds no rejected records.\n'
              : table(
                  ['TOPIC', 'PARTITION', 'OFFSET', result.dryRun ? 'RECORDS (DRY RUN)' : 'RECORDS'],
                  partitions.map((row) => [row.topic, row.partition, row.offset, row.records]),
                  columns,
                ),
          );
        },
      ),
    );

  addAdminCommand(sinks, 'given-up', 'list the records that a sink gave up or dead-lettered', [
    'sinks given-up warehouse',
  ])
    .argument('<sink>')
    .action(
      adminAction(cli, (admin, options: AdminOptions, sink: string) =>
        printItems(
          io,
          options,
          admin.items<SinkGivenUp>(`${sinkPath(sink)}/given-up`),
          ['TOPIC', 'PARTITION', 'OFFSET', 'REASON'],
          ({ topic, partition, offset, reason }) => [topic, partition, offset, reason],
        ),
      ),
    );

  addAdminCommand(sinks, 'redrive', 'send the given-up and dead-lettered records of a sink again', [
    'sinks redrive warehouse',
    'sinks redrive warehouse --limit 10',
  ])
    .argument('<sink>')
    .option('--limit <count>', 'the most records to send again', parsePositiveInteger)
    .action(
      adminAction(cli, async (admin, options: AdminOptions & { limit?: number }, sink: string) => {
        const query = queryString({ limit: options.limit });
        const reply = await admin.request<GivenUpCount>('POST', `${sinkPath(sink)}:redrive${query}`);
        print(io, options, reply, ({ count }) => `Records to be sent again: ${count}.\n`);
      }),
    );

  addAdminCommand(
    sinks,
    'dismiss',
    "forget a sink's given-up, lost and dead-lettered records, which then cannot be sent again",
    ['sinks dismiss warehouse'],
  )
    .argument('<sink>')
    .action(
      adminAction(cli, async (admin, options: AdminOptions, sink: string) => {
        const reply = await admin.request<GivenUpCount>('DELETE', `${sinkPath(sink)}/given-up`);
        print(io, options, reply, ({ count }) => `Records dismissed: ${count}.\n`);
      }),
    );

  addDeleteCommand(cli, sinks, {
    verb: 'delete',
    description: 'delete the cursors of a sink that is no longer configured',
    argument: '<sink>',
    example: 'warehouse',
    resultKey: 'deleted',
    resourcePath: (sink) => `${sinkPath(sink)}/cursors`,
    format: () => "Deleted the sink's cursors.",
  });
}

function triedRecordsText(records: readonly SinkTestRecord[], columns: Parameters<typeof table>[2]): string {
  const nameOf = ({ topic, partition, offset }: SinkTestRecord): string =>
    `${topic}/${partition} offset ${offset}`;
  const names = Object.keys(records.flatMap(({ rows }) => rows)[0] ?? {});
  const cells = records.flatMap((record) =>
    record.rows.map((row) => [nameOf(record), ...names.map((name) => row[name] ?? 'NULL')]),
  );
  const errors = records.map((record) =>
    record.error === null ? '' : `Rejected ${nameOf(record)}: ${escapeControlCharacters(record.error)}\n`,
  );
  return (cells.length === 0 ? '' : table(['RECORD', ...names], cells, columns)) + errors.join('');
}

function* notesOf(sink: SinkItem): Generator<string> {
  const { partitions, topics, files, error, lastError, lastRejection: rejection } = sink;
  const unmatched = partitions === 0 ? topics : (sink.unmatchedTopics ?? []);
  if (unmatched.length > 0) yield `No topic matches ${unmatched.join(', ')} yet.`;
  if (error !== null) yield error;
  else if (lastError !== null)
    yield `${lastErrorLabel(sink)}, at ${new Date(lastError.atMs).toISOString()}: ${lastError.message}`;
  if (files?.warning) yield files.warning;
  if (files?.lastAtMs) yield `The last file was written at ${new Date(files.lastAtMs).toISOString()}.`;
  if (files?.nextAtMs) yield `The next file is due at ${new Date(files.nextAtMs).toISOString()}.`;
  if (sink.waiting) yield `Records that wait for the next file: ${sink.waiting}.`;
  if (sink.held > 0) yield `Rejected records that are held: ${sink.held}.`;
  if (sink.givenUp) yield `Skipped records that can be sent again: ${sink.givenUp}.`;
  if (sink.countsSinceMs !== undefined && sink.skipped + sink.deadLettered + sink.lost > 0)
    yield `WRITTEN counts since ${new Date(sink.countsSinceMs).toISOString()}. The other counts include earlier records until they are dismissed.`;
  if (sink.filtered) yield `Records that did not match where: ${sink.filtered}.`;
  if (sink.looped > 0) yield `Records omitted as a loop: ${sink.looped}.`;
  if (rejection !== null)
    yield `Last rejected record, ${rejection.topic}/${rejection.partition} offset ${rejection.offset}: ${rejection.reason}`;
}
