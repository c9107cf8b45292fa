import { upperBound } from '../../admin/bounds.ts';
import type { GroupOffsets } from '../../admin/groups/offset-routes.ts';
import type { GroupItem } from '../../admin/groups/routes.ts';
import type { ConsumedPartition } from '../../admin/http/consumed-partition.ts';
import type { AdminOptions } from '../admin-client.ts';
import { collect } from '../arguments.ts';
import {
  addAdminCommand,
  addCommandGroup,
  addDeleteCommand,
  adminAction,
  type CommandLine,
  formatTimestamp,
  print,
  printItems,
} from '../subcommands.ts';
import { type Cell, countCell, table } from '../terminal/table.ts';
import { partitionOption, resetAction } from './reset-command.ts';

const EXAMPLES = `
Examples:
  polylog groups list
  polylog groups describe billing
  polylog groups describe billing --output json | jq '[.partitions[].lag] | add'
  polylog groups reset billing --to time:-1h --dry-run
  polylog groups reset billing --to earliest --topic orders
  polylog groups delete billing

A lag such as >=500 is a lower bound: some partitions have records but no committed offset.
reset requires an empty group: stop its consumers first.
`;

export function addGroupCommands(cli: CommandLine): void {
  const { io } = cli;
  const groups = addCommandGroup(cli, 'groups', 'manage consumer groups', EXAMPLES);

  addAdminCommand(groups, 'list', 'list consumer groups', [
    'groups list',
    'groups list --output json | jq -r \'select(.state == "empty").groupId\'',
  ]).action(
    adminAction(cli, (admin, options: AdminOptions) =>
      printItems(
        io,
        options,
        admin.items<GroupItem>('/api/v1/groups'),
        ['GROUP', 'STATE', 'MEMBERS', 'TYPE', 'PROTOCOL', 'LAG'],
        ({ groupId, state, members, protocolType, protocol, lag, uncommittedRecords }) => [
          groupId,
          state,
          members,
          protocolType === '' ? null : protocolType,
          protocol,
          uncommittedRecords ? `>=${lag}` : (lag ?? null),
        ],
      ),
    ),
  );

  addAdminCommand(groups, 'describe', 'show the committed offset, lag and consumer of each partition', [
    'groups describe billing',
    "groups describe billing --output json | jq '[.partitions[].lag] | add'",
  ])
    .argument('<group>')
    .action(
      adminAction(cli, async (admin, options: AdminOptions, group: string) => {
        const response = await admin.request<GroupOffsets>('GET', `${groupPath(group)}/offsets`);
        print(io, options, response, ({ groupId, state, partitions }, columns) =>
          table(['GROUP', 'STATE'], [[groupId, state]], columns).concat(
            '\n',
            lagTable(partitions, columns),
            uncommittedTable(response, columns),
          ),
        );
      }),
    );

  addAdminCommand(groups, 'reset', 'reset the offsets of an empty group', [
    'groups reset billing --to earliest --topic orders',
    'groups reset billing --to time:-1h --dry-run',
    'groups reset billing --to time:2026-09-01T00:00:00Z',
    'groups reset billing --to shift:-10',
  ])
    .argument('<group>')
    .requiredOption('--to <target>', 'earliest, latest, offset:N, time:T or shift:N')
    .option(
      '-t, --topic <topic>',
      'topic to reset (repeatable; default: every topic with a committed offset)',
      collect,
    )
    .addOption(partitionOption())
    .option('--dry-run', 'show the new offsets without committing them')
    .action(resetAction(cli, (group) => `${groupPath(group)}/offsets:reset`));

  addDeleteCommand(cli, groups, {
    verb: 'delete',
    description: 'delete an empty group and its offsets',
    argument: '<group>',
    example: 'billing',
    resultKey: 'deleted',
    resourcePath: groupPath,
    format: (group) => `Deleted group ${group}.`,
  });
}

function uncommittedTable(
  { partitions, uncommittedPartitions = [] }: GroupOffsets,
  columns?: number,
): string {
  if (uncommittedPartitions.length === 0) return '';
  const total = partitions.reduce((sum, { lag }) => sum + (lag ?? 0), 0);
  return `\nThe total lag is at least ${total}. These partitions have no committed offset:\n`.concat(
    table(
      ['TOPIC', 'PARTITION', 'RECORDS'],
      uncommittedPartitions.map(({ topic, partition, records }) => [
        topic,
        partition,
        countCell(records, upperBound(records)),
      ]),
      columns,
    ),
  );
}

/** Formats the per-partition lag of a consumer group or an MQTT session. */
export function lagTable(partitions: readonly ConsumedPartition[], columns?: number): string {
  const rows = partitions.map((row): readonly Cell[] => [
    row.topic,
    row.partition,
    row.committed,
    row.logEnd,
    row.lag,
    formatTimestamp(row.committedAtMs),
    row.clientId,
    row.host,
  ]);
  return table(
    ['TOPIC', 'PARTITION', 'COMMITTED', 'END', 'LAG', 'COMMITTED AT', 'CLIENT', 'HOST'],
    rows,
    columns,
  );
}

const groupPath = (group: string): string => `/api/v1/groups/${encodeURIComponent(group)}`;
