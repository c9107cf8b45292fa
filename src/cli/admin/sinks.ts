import type { SinkView } from '../../../protocols/port/index.ts';
import { escapeControlCharacters } from '../../control-characters.ts';
import type { AdminOptions } from '../admin-client.ts';
import { collect } from '../arguments.ts';
import { CommandError } from '../command-error.ts';
import {
  addAdminCommand,
  addCommandGroup,
  addListCommand,
  adminAction,
  type CommandLine,
  print,
} from '../subcommands.ts';
import { table } from '../terminal/table.ts';

interface ResetOptions extends AdminOptions {
  readonly to: string;
  readonly topic?: readonly string[];
  readonly dryRun?: boolean;
}

interface ResetResult {
  readonly dryRun: boolean;
  readonly partitions: readonly {
    readonly topic: string;
    readonly partition: number;
    readonly before: number;
    readonly after: number;
  }[];
}

const EXAMPLES = `
Examples:
  polylog sinks list
  polylog sinks test warehouse
  polylog sinks reset warehouse --to time:-1h --dry-run
`;

const sinkPath = (sink: string): string => `/api/v1/sinks/${encodeURIComponent(sink)}`;

export function addSinkCommands(cli: CommandLine): void {
  const { io } = cli;
  const sinks = addCommandGroup(cli, 'sinks', 'show, test and reset sinks', EXAMPLES);

  addListCommand<SinkView>(cli, sinks, {
    description: 'list sinks with their state and lag',
    nameField: 'name',
    path: '/api/v1/sinks',
    headings: ['SINK', 'URL', 'STATE', 'NODE', 'LAG', 'WRITTEN', 'DEAD LETTERS', 'SKIPPED', 'LOST'],
    toCells: (sink) => [
      sink.name,
      sink.url,
      sink.state,
      sink.nodeId,
      sink.lag,
      sink.written,
      sink.deadLettered,
      sink.skipped,
      sink.lost,
    ],
    toNotes: (sink) => [...notesOf(sink)].map((note) => `${sink.name}: ${note}`),
  });

  addAdminCommand(sinks, 'test', "check a sink's target without writing to it", [
    'sinks test warehouse',
    'sinks test warehouse --output json',
  ])
    .argument('<sink>')
    .action(
      adminAction(cli, async (admin, options: AdminOptions, sink: string) => {
        const result = await admin.request<{ ok: boolean; message: string }>(
          'POST',
          `${sinkPath(sink)}:test`,
        );
        const message = escapeControlCharacters(result.message);
        print(io, options, result, () => (result.ok ? `${message}\n` : ''));
        if (!result.ok) throw new CommandError(`sink "${sink}" cannot use its target: ${message}`);
      }),
    );

  addAdminCommand(sinks, 'reset', "move a sink's cursors, to send records again or to skip them", [
    'sinks reset warehouse --to earliest --topic plant',
    'sinks reset warehouse --to time:-1h --dry-run',
    'sinks reset warehouse --to latest',
  ])
    .argument('<sink>')
    .requiredOption('--to <target>', 'earliest, latest, offset:N, time:T or shift:N')
    .option('-t, --topic <topic>', "topic to reset (repeatable; default: all of the sink's)", collect)
    .option('--dry-run', 'show the new cursors without storing them')
    .action(
      adminAction(cli, async (admin, { to, topic, dryRun, ...options }: ResetOptions, sink: string) => {
        const body = { to, topics: topic, dryRun };
        const result = await admin.request<ResetResult>('POST', `${sinkPath(sink)}:reset`, { body });
        print(io, options, result, ({ partitions }, columns) =>
          table(
            ['TOPIC', 'PARTITION', 'BEFORE', result.dryRun ? 'AFTER (DRY RUN)' : 'AFTER'],
            partitions.map((row) => [row.topic, row.partition, row.before, row.after]),
            columns,
          ),
        );
      }),
    );
}

function* notesOf(sink: SinkView): Generator<string> {
  const { partitions, topics, error, lastError, lastRejection: rejection } = sink;
  if (partitions === 0) yield `No topic matches ${topics.join(', ')} yet.`;
  if (error !== null) yield error;
  else if (lastError !== null)
    yield `Last error, at ${new Date(lastError.atMs).toISOString()}: ${lastError.message}`;
  if (rejection !== null)
    yield `Last rejected record, ${rejection.topic}/${rejection.partition} offset ${rejection.offset}: ${rejection.reason}`;
}
