// `polylog topics` and `polylog offsets`.

import { InvalidArgumentError } from 'commander';
import type { ClearedRetained } from '../../admin/mqtt/retained.ts';
import type { TopicOffsets } from '../../admin/topics/offset-routes.ts';
import type { TopicValidation } from '../../admin/topics/validation-routes.ts';
import type { TopicDetail, TopicItem } from '../../admin/topics/views.ts';
import { DURATION_EXAMPLES, parseDuration, parseSize, SIZE_EXAMPLES } from '../../config/units.ts';
import type { AdminClient, AdminOptions } from '../admin-client.ts';
import { parseInteger } from '../arguments.ts';
import { CommandError } from '../command-error.ts';
import {
  addAdminCommand,
  addCommandGroup,
  addListCommand,
  adminAction,
  type CommandLine,
  formatByteCount,
  formatTimestamp,
  print,
  printItems,
  queryString,
} from '../subcommands.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { countCell, table } from '../terminal/table.ts';

const EXAMPLES = `
Examples:
  polylog topics list
  polylog topics list --output json | jq -r 'select(.internal | not) | .topic'
  polylog topics create orders --partitions 12 --config retention.ms=7d
  polylog topics alter orders --config retention.bytes=10GiB --unset max.message.bytes
  polylog topics add-partitions orders 24
  polylog topics delete orders

A topic declared in the configuration file must be changed in that file.
`;

export function addTopicCommands(cli: CommandLine): void {
  const { io } = cli;
  const topics = addCommandGroup(cli, 'topics', 'manage topics', EXAMPLES);

  addListCommand<TopicItem>(cli, topics, {
    description: 'list topics',
    nameField: 'topic',
    path: '/api/v1/topics',
    headings: HEADINGS,
    toCells: topicCells,
  });

  addAdminCommand(topics, 'describe', "show a topic's partitions and configuration", [
    'topics describe orders',
    'topics describe orders --output json | jq -r \'.config[] | select(.source == "topic").name\'',
  ])
    .argument('<topic>')
    .action(
      adminAction(cli, async (admin, options: AdminOptions, name: string) => {
        const topic = await admin.request<TopicDetail>('GET', topicPath(name));
        print(io, options, topic, formatTopic);
        if (options.output === 'json') return;
        const offsets = await admin.request<TopicOffsets>('GET', `${topicPath(name)}/offsets?at=latest`);
        const partitions = offsets.partitions.map((partition) => ({ ...partition, at: [] }));
        io.out(`\n${offsetsTable({ ...offsets, partitions }, io.columns)}`);
      }),
    );

  addAdminCommand(topics, 'create', 'create a topic', [
    'topics create orders',
    'topics create orders --partitions 12 --config retention.ms=7d --config cleanup.policy=compact',
  ])
    .argument('<topic>')
    .option('-p, --partitions <number>', "partition count (default: the hub's setting)", parseInteger)
    .option(
      '--replication-factor <number>',
      "replicas of each partition (default: the hub's setting)",
      parseInteger,
    )
    .option('-c, --config <name=value>', 'set a topic config (repeatable)', collectConfig)
    .action(
      adminAction(cli, async (admin, options: CreateOptions, topic: string) => {
        const { partitions, replicationFactor, config = {} } = options;
        const body = { topic, partitions, replicationFactor, config };
        const response = await admin.request<TopicDetail>('POST', '/api/v1/topics', { body });
        print(io, options, response, changeFormatter(Object.keys(config)));
      }),
    );

  addAdminCommand(topics, 'alter', "change a topic's configuration", [
    'topics alter orders --config retention.bytes=10GiB',
    'topics alter orders --unset retention.ms --unset max.message.bytes',
  ])
    .argument('<topic>')
    .option('-c, --config <name=value>', 'set a topic config (repeatable)', collectConfig)
    .option('--unset <name>', 'reset a topic config to its default (repeatable)', collectUnsetConfig)
    .action(
      adminAction(cli, async (admin, options: AlterOptions, name: string) => {
        const config = { ...options.config, ...options.unset };
        if (Object.keys(config).length === 0)
          throw new CommandError('Nothing to change. Use --config or --unset.', EXIT.usage);
        const response = await admin.request<TopicDetail>('PATCH', topicPath(name), { body: { config } });
        print(io, options, response, changeFormatter(Object.keys(config)));
      }),
    );

  addAdminCommand(topics, 'add-partitions', "increase a topic's partition count", [
    'topics add-partitions orders 24',
  ])
    .argument('<topic>')
    .argument('<count>', 'new total partition count', parseInteger)
    .action(
      adminAction(cli, async (admin, options: AdminOptions, name: string, count: number) => {
        const response = await admin.request<TopicDetail>('POST', `${topicPath(name)}/partitions`, {
          body: { count },
        });
        print(io, options, response, changeFormatter([]));
      }),
    );

  addAdminCommand(
    topics,
    'validation',
    'show the counters and latest failure of topics with schema validation',
    ['topics validation', 'topics validation orders --output json'],
  )
    .argument('[topic]')
    .action(
      adminAction(cli, (admin, options: AdminOptions, topic: string | undefined) =>
        printItems(
          io,
          options,
          admin.items<TopicValidation>(`/api/v1/validation${queryString({ topic })}`),
          ['TOPIC', 'VALID', 'INVALID', 'UNAVAILABLE', 'KEPT', 'NOT KEPT', 'SUBJECTS', 'LATEST FAILURE'],
          validationCells,
        ),
      ),
    );

  addAdminCommand(topics, 'delete', 'delete a topic and its records', [
    'topics delete orders',
    'topics delete orders --clear-retained --output json',
  ])
    .argument('<topic>')
    .option('--clear-retained', 'also clear its retained MQTT messages, which otherwise stay')
    .action(
      adminAction(cli, (admin, options: DeleteOptions, name: string) =>
        deleteTopic(io, admin, options, name),
      ),
    );
}

interface DeleteOptions extends AdminOptions {
  readonly clearRetained?: boolean;
}

async function deleteTopic(
  io: CliIo,
  admin: AdminClient,
  options: DeleteOptions,
  name: string,
): Promise<void> {
  const { topicId } = await admin.request<TopicDetail>('GET', topicPath(name));
  await admin.request('DELETE', topicPath(name));
  const { clearRetained = false } = options;
  const clearing = `polylog retained clear '#' --topic-id ${topicId}`;
  const query = queryString({ filter: '#', topicId, dryRun: String(!clearRetained) });
  const count = await admin.request<ClearedRetained>('DELETE', `/api/v1/mqtt/retained${query}`).then(
    ({ cleared }) => cleared,
    (error: Error) => {
      // A hub without an MQTT listener serves no retained messages.
      if (error instanceof CommandError && error.code === 'not_found') return 0;
      const message = `Topic ${name} was deleted, but its retained messages may stay: ${error.message}\nTo clear them, run: ${clearing}`;
      if (clearRetained) throw new CommandError(message);
      io.err(`${message}\n`);
      return 0;
    },
  );
  const response = {
    deleted: name,
    ...(count > 0 && { [clearRetained ? 'retainedCleared' : 'retainedKept']: count, topicId }),
  };
  const retained = clearRetained
    ? `Retained messages cleared: ${count}.\n`
    : `Retained messages that new subscribers still receive: ${count}. To clear them, run: ${clearing}\n`;
  print(io, options, response, () => `Deleted topic ${name}.\n${count > 0 ? retained : ''}`);
}

function validationCells(row: TopicValidation): string[] {
  const { lastFailure, lastNotKept } = row;
  const counts = [row.valid, row.invalid, row.unavailable, row.kept, row.notKept].map(String);
  const bound = row.bindings?.map(({ mqtt, subject }) => `${mqtt}=${subject}`) ?? [];
  const own = row.strategy === undefined ? row.subject : `${row.topic}-*`;
  const subjects = [...bound, ...(bound.length === 0 || row.checksUnbound ? [own] : [])].join(' ');
  if (lastFailure === null) return [row.topic, ...counts, subjects, '-'];
  const { atMs, clientId, user, message } = lastFailure;
  const notKept = lastNotKept !== null && lastNotKept.atMs >= atMs ? `; not kept: ${lastNotKept.reason}` : '';
  return [
    row.topic,
    ...counts,
    subjects,
    `${formatTimestamp(atMs)} ${clientId ?? user}: ${message}${notKept}`,
  ];
}

interface CreateOptions extends AdminOptions {
  readonly partitions?: number;
  readonly replicationFactor?: number;
  readonly config?: Readonly<Record<string, string>>;
}

interface AlterOptions extends AdminOptions {
  readonly config?: Readonly<Record<string, string>>;
  readonly unset?: Readonly<Record<string, null>>;
}

const OFFSET_EXAMPLES = `
Examples:
  polylog offsets telemetry
  polylog offsets telemetry --at earliest,latest,max-timestamp,-1h
  polylog offsets telemetry --at 2026-09-01T00:00:00Z --partition 3,4

Each --at value adds a column with the first offset at or after that time, or "end" if there is none. A bare number
is Unix time.
`;

export function addOffsetsCommand(cli: CommandLine): void {
  addAdminCommand(
    cli.program,
    'offsets',
    'show partition offsets and look up offsets by time',
    OFFSET_EXAMPLES,
  )
    .argument('<topic>')
    .option('--at <times>', 'comma-separated: earliest, latest, max-timestamp, -1h, RFC 3339 or Unix time')
    .option('-p, --partition <numbers>', 'comma-separated partitions (default: all)')
    .action(
      adminAction(
        cli,
        async (admin, options: AdminOptions & { at?: string; partition?: string }, name: string) => {
          const { at, partition } = options;
          const response = await admin.request<TopicOffsets>(
            'GET',
            `${topicPath(name)}/offsets${queryString({ at, partition })}`,
          );
          print(cli.io, options, response, offsetsTable);
        },
      ),
    );
}

function offsetsTable({ partitions }: TopicOffsets, columns?: number): string {
  const queries = partitions[0]?.at.map((row) => row.query.toUpperCase()) ?? [];
  const rows = partitions.map((row) => [
    row.partition,
    row.logStart,
    row.logEnd,
    row.highWatermark,
    row.lastStable,
    formatByteCount(row.bytes),
    ...row.at.map(({ offset, reason, recordTimestampMs }) => {
      if (reason === 'end') return `${offset} (end)`;
      return recordTimestampMs === null ? offset : `${offset} (${formatTimestamp(recordTimestampMs)})`;
    }),
  ]);
  return table(
    ['PARTITION', 'START', 'END', 'HIGH WATERMARK', 'LAST STABLE', 'SIZE', ...queries],
    rows,
    columns,
  );
}

const topicPath = (topic: string): string => `/api/v1/topics/${encodeURIComponent(topic)}`;

const HEADINGS = ['TOPIC', 'PARTITIONS', 'RECORDS', 'SIZE', 'POLICY', 'MANAGED BY'];

function topicCells(item: TopicItem) {
  const { topic, partitions, records, recordsBound, bytes, cleanupPolicy, internal, declared } = item;
  const managedBy = internal ? 'hub' : declared ? 'config file' : null;
  return [
    topic,
    partitions,
    countCell(records, recordsBound),
    formatByteCount(bytes),
    cleanupPolicy,
    managedBy,
  ];
}

function formatTopic(topic: TopicDetail, columns?: number): string {
  const config = topic.config.map(({ name, value, source }) => [name, value, source]);
  const uncompressed =
    topic.uncompressedBytes > topic.bytes
      ? `Uncompressed size: ${formatByteCount(topic.uncompressedBytes)}\n`
      : '';
  const summary = table(HEADINGS, [topicCells(topic)], columns) + uncompressed;
  return config.length === 0
    ? summary
    : `${summary}\n${table(['CONFIG', 'VALUE', 'SOURCE'], config, columns)}`;
}

/** Returns a formatter that shows only the named configs. */
function changeFormatter(names: readonly string[]) {
  return (topic: TopicDetail, columns?: number): string =>
    formatTopic({ ...topic, config: topic.config.filter(({ name }) => names.includes(name)) }, columns);
}

function collectConfig(text: string, previous: Readonly<Record<string, string>> | undefined) {
  const separator = text.indexOf('=');
  if (separator < 1) throw new InvalidArgumentError('It must be name=value.');
  const name = text.slice(0, separator);
  return { ...previous, [name]: expandUnits(name, text.slice(separator + 1)) };
}

/** Converts `7d` for a `*.ms` config and `1GiB` for a `*.bytes` config. The hub validates every other value. */
function expandUnits(name: string, value: string): string {
  const isDuration = name.endsWith('.ms');
  if ((!isDuration && !name.endsWith('.bytes')) || !/^\d.*[a-z]$/i.test(value)) return value;
  const amount = isDuration ? parseDuration(value) : parseSize(value);
  if (amount !== undefined) return String(amount);
  throw new InvalidArgumentError(
    `Use an integer or a value such as ${isDuration ? DURATION_EXAMPLES : SIZE_EXAMPLES}.`,
  );
}

function collectUnsetConfig(name: string, previous: Readonly<Record<string, null>> | undefined) {
  return { ...previous, [name]: null };
}
