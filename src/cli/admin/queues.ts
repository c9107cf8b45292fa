import { InvalidArgumentError } from 'commander';
import { upperBound } from '../../admin/bounds.ts';
import type { Page } from '../../admin/http/paging.ts';
import type {
  Dismissed,
  QueueDeadLetter,
  QueueDetail,
  QueueGivenUp,
  QueueItem,
  QueueSettings,
  Redriven,
} from '../../admin/queues/schemas.ts';
import { escapeControlCharacters } from '../../control-characters.ts';
import type { AdminOptions } from '../admin-client.ts';
import { parsePositiveInteger } from '../arguments.ts';
import {
  addAdminCommand,
  addCommandGroup,
  addDeleteCommand,
  adminAction,
  type CommandLine,
  formatTimestamp,
  print,
  printItems,
  queryString,
} from '../subcommands.ts';
import { countCell, table } from '../terminal/table.ts';

const EXAMPLES = `
Examples:
  polylog queues list
  polylog queues describe resize
  polylog queues settings resize errors.deadletterqueue.topic.name=dlq.resize
  polylog queues given-up resize
  polylog queues redrive resize

A queue is created by its first member: a Kafka share consumer, or an MQTT subscriber of $queue/<name>/<filter>.
`;

export function addQueueCommands(cli: CommandLine): void {
  const { io } = cli;
  const queues = addCommandGroup(cli, 'queues', 'manage work queues (share groups)', EXAMPLES);

  addAdminCommand(queues, 'list', 'list queues with their backlog and members', ['queues list']).action(
    adminAction(cli, (admin, options: AdminOptions) =>
      printItems(io, options, admin.items<QueueItem>('/api/v1/queues'), HEADINGS, queueCells),
    ),
  );

  addAdminCommand(queues, 'describe', 'show the members and partitions of a queue', [
    'queues describe resize',
  ])
    .argument('<queue>', 'queue name')
    .action(
      adminAction(cli, async (admin, options: AdminOptions, name: string) => {
        const queue = await admin.request<QueueDetail>('GET', queuePath(name));
        const path = `${queuePath(name)}/given-up${queryString({ limit: DESCRIBED_GIVEN_UP_MAX })}`;
        const page = queue.givenUp > 0 ? await admin.request<Page<QueueGivenUp>>('GET', path) : undefined;
        print(io, options, queue, (_queue, columns) => formatQueue(queue, page?.items ?? [], columns));
      }),
    );

  addAdminCommand(queues, 'given-up', 'list the records that a queue gave up without a dead-letter topic', [
    'queues given-up resize',
  ])
    .argument('<queue>', 'queue name')
    .action(
      adminAction(cli, (admin, options: AdminOptions, name: string) =>
        printItems(
          io,
          options,
          admin.items<QueueGivenUp>(`${queuePath(name)}/given-up`),
          GIVEN_UP_HEADINGS,
          givenUpCells,
        ),
      ),
    );

  addAdminCommand(queues, 'dead-letters', 'list the records whose dead letters can be sent back', [
    'queues dead-letters resize',
  ])
    .argument('<queue>', 'queue name')
    .action(
      adminAction(cli, (admin, options: AdminOptions, name: string) =>
        printItems(
          io,
          options,
          admin.items<QueueDeadLetter>(`${queuePath(name)}/dead-letters`),
          ['TOPIC', 'PARTITION', 'OFFSET', 'FAILED ATTEMPTS'],
          ({ topic, partition, offset, attempts }) => [topic, partition, offset, attempts],
        ),
      ),
    );

  addAdminCommand(queues, 'dismiss', 'forget the given-up and lost records of a queue', [
    'queues dismiss resize',
    'queues dismiss resize --dead-letters',
  ])
    .argument('<queue>', 'queue name')
    .option('--dead-letters', 'forget its dead letters instead; they stay in their topic')
    .action(
      adminAction(cli, async (admin, options: AdminOptions & { deadLetters?: true }, name: string) => {
        const path = `${queuePath(name)}/given-up`;
        const queue = options.deadLetters && (await admin.request<QueueDetail>('GET', queuePath(name)));
        const reply = await (queue
          ? admin.request<Dismissed>('POST', `${path}:dismiss`, {
              body: { deadLetters: queue.deadLetterRange },
            })
          : admin.request<Dismissed>('DELETE', path));
        print(io, options, reply, ({ count }) => `Records dismissed: ${count}.\n`);
      }),
    );

  addAdminCommand(queues, 'settings', 'show or change the settings of a queue, which need not exist yet', [
    'queues settings resize',
    'queues settings resize share.auto.offset.reset=earliest share.delivery.count.limit=3',
  ])
    .argument('<queue>', 'queue name')
    .argument('[name=value...]', 'settings to change; "name=" restores the default', parseSetting)
    .action(
      adminAction(cli, async (admin, options: AdminOptions, name: string, changes: Changes) => {
        const path = `${queuePath(name)}/settings`;
        const reply = await (changes.length === 0
          ? admin.request<QueueSettings>('GET', path)
          : admin.request<QueueSettings>('PATCH', path, { body: { settings: Object.fromEntries(changes) } }));
        print(io, options, reply, ({ settings }, columns) =>
          table(
            ['SETTING', 'VALUE', 'SOURCE'],
            settings.map(({ name, value, isSet }) => [name, value || null, isSet ? 'queue' : 'default']),
            columns,
          ),
        );
      }),
    );

  addAdminCommand(queues, 'redrive', 'send given-up records and dead letters back to their queue', [
    'queues redrive resize',
    'queues redrive resize --limit 10',
  ])
    .argument('<queue>', 'queue name')
    .option('--limit <count>', 'the most records to send back', parsePositiveInteger)
    .action(
      adminAction(cli, async (admin, options: AdminOptions & { limit?: number }, name: string) => {
        const query = queryString({ limit: options.limit });
        print(
          io,
          options,
          await admin.request<Redriven>('POST', `${queuePath(name)}/dead-letters:redrive${query}`),
          formatRedriven,
        );
      }),
    );

  addDeleteCommand(cli, queues, {
    verb: 'delete',
    description: 'delete a queue without members, with its progress and settings',
    argument: '<queue>',
    example: 'resize',
    resultKey: 'deleted',
    resourcePath: queuePath,
    format: () => 'Deleted the queue.',
  });
}

const DESCRIBED_GIVEN_UP_MAX = 10;

type Changes = readonly (readonly [name: string, value: string | null])[];

function parseSetting(text: string, previous: Changes = []): Changes {
  const at = text.indexOf('=');
  if (at < 1) throw new InvalidArgumentError('Use name=value.');
  return [...previous, [text.slice(0, at), text.slice(at + 1) || null]];
}

const queuePath = (name: string): string => `/api/v1/queues/${encodeURIComponent(name)}`;

const HEADINGS = [
  'QUEUE',
  'FILTER',
  'BACKLOG',
  'IN FLIGHT',
  'OLDEST',
  'KAFKA',
  'MQTT',
  'GIVEN UP',
  'LOST',
  'PROBLEM',
];
const GIVEN_UP_HEADINGS = ['TOPIC', 'PARTITION', 'OFFSET', 'DELIVERIES', 'CAUSE'];

const givenUpCells = ({ topic, partition, offset, deliveryCount, cause }: QueueGivenUp) => [
  topic,
  partition,
  offset,
  deliveryCount,
  cause,
];

function queueCells(queue: QueueItem) {
  const { name, filter, backlog, inFlight, oldestTimestampMs, kafkaMembers, mqttMembers, problem } = queue;
  return [
    name,
    filter,
    backlog,
    inFlight,
    formatTimestamp(oldestTimestampMs),
    kafkaMembers,
    mqttMembers,
    queue.givenUp,
    queue.lost === undefined ? null : countCell(queue.lost, upperBound(queue.lost)),
    problem,
  ];
}

function formatQueue(queue: QueueDetail, givenUp: readonly QueueGivenUp[], columns?: number): string {
  const { accepted, released, expired, deadLettered, discarded, removed, forgotten } = queue.counts;
  return [
    table(HEADINGS, [queueCells(queue)], columns),
    ...(queue.warning ? [`Warning: ${escapeControlCharacters(queue.warning)}\n`] : []),
    ...(queue.countsSinceMs === undefined ? [] : [`Outcomes since ${formatTimestamp(queue.countsSinceMs)}:`]),
    table(
      [
        'WAITING',
        'ACCEPTED',
        'RELEASED',
        'EXPIRED',
        'DEAD LETTERS',
        'DISCARDED',
        'REMOVED',
        'FORGOTTEN',
        'DEAD-LETTER TOPIC',
      ],
      [
        [
          queue.waiting,
          accepted,
          released,
          expired,
          deadLettered,
          discarded,
          removed,
          forgotten,
          queue.deadLetterTopic,
        ],
      ],
      columns,
    ),
    table(
      ['CLIENT ID', 'PROTOCOL', 'HOST', 'IN FLIGHT'],
      queue.members.map(({ clientId, protocol, host, inFlight }) => [clientId, protocol, host, inFlight]),
      columns,
    ),
    table(
      ['TOPIC', 'PARTITION', 'START OFFSET', 'BACKLOG', 'IN FLIGHT'],
      queue.partitions.map((each) => [
        each.topic,
        each.partition,
        each.startOffset,
        each.backlog,
        each.inFlight,
      ]),
      columns,
    ),
    ...(queue.deadLetters
      ? [
          `Dead letters that "polylog queues redrive" sends back: ${queue.deadLetters}. "polylog queues dead-letters" lists them all.\n`,
        ]
      : []),
    ...(queue.failedRecords?.length
      ? [
          'Failed records:',
          table(
            ['TOPIC', 'PARTITION', 'OFFSET', 'FAILED ATTEMPTS', 'STATE'],
            queue.failedRecords.map((each) => [
              each.topic,
              each.partition,
              each.offset,
              each.attempts,
              each.state,
            ]),
            columns,
          ),
        ]
      : []),
    ...(givenUp.length === 0
      ? []
      : [
          `Given-up records (${givenUp.length} of ${queue.givenUp}); "polylog queues redrive" sends them back:`,
          table(GIVEN_UP_HEADINGS, givenUp.map(givenUpCells), columns),
        ]),
  ].join('\n');
}

function formatRedriven({ count, missing, isComplete }: Redriven): string {
  const notes = [
    `Records sent back: ${count}.`,
    ...(missing > 0 ? [`No longer in their topic: ${missing}.`] : []),
    ...(isComplete ? [] : ['More records remain; repeat the command to continue.']),
  ];
  return `${notes.join(' ')}\n`;
}
