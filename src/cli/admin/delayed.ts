import type { DelayedMessage, DelayedSummary } from '../../admin/delayed/routes.ts';
import type { AdminOptions } from '../admin-client.ts';
import {
  addAdminCommand,
  addCommandGroup,
  adminAction,
  type CommandLine,
  formatByteCount,
  formatTimestamp,
  print,
  printItems,
  queryString,
} from '../subcommands.ts';

const PATH = '/api/v1/delayed';

const EXAMPLES = `
Examples:
  polylog delayed status
  polylog delayed list --topic plant/7/valve
  polylog delayed cancel 01a0c4513a60065bfeda25e0004f21c7
`;

interface ListOptions extends AdminOptions {
  readonly topic?: string;
  readonly sender?: string;
}

export function addDelayedCommands(cli: CommandLine): void {
  const { io } = cli;
  const delayed = addCommandGroup(cli, 'delayed', 'list and cancel delayed messages', EXAMPLES);
  addAdminCommand(delayed, 'status', 'show the size and state of the delay queue', ['delayed status']).action(
    adminAction(cli, async (admin, options: AdminOptions) => {
      print(io, options, await admin.request<DelayedSummary>('GET', PATH), describeQueue);
    }),
  );
  addAdminCommand(delayed, 'list', 'list the pending messages by due time', [
    'delayed list',
    'delayed list --topic plant/7/valve --output json',
  ])
    .option('--topic <topic>', 'only this MQTT or Kafka target topic')
    .option('--sender <user>', 'only the messages of this user')
    .action(
      adminAction(cli, (admin, options: ListOptions) =>
        printItems(
          io,
          options,
          admin.items<DelayedMessage>(
            `${PATH}/messages${queryString({ topic: options.topic, user: options.sender })}`,
          ),
          ['ID', 'DUE', 'PROTOCOL', 'TOPIC', 'USER', 'SIZE'],
          (row) => [
            row.id,
            formatTimestamp(row.dueMs),
            row.protocol,
            row.topic,
            row.user,
            formatByteCount(row.bytes),
          ],
        ),
      ),
    );
  addAdminCommand(delayed, 'cancel', 'cancel a pending message', [
    'delayed cancel 01a0c4513a60065bfeda25e0004f21c7',
  ])
    .argument('<id>')
    .action(
      adminAction(cli, async (admin, options: AdminOptions, id: string) => {
        const message = await admin.request<DelayedMessage>(
          'DELETE',
          `${PATH}/messages/${encodeURIComponent(id)}`,
        );
        print(io, options, message, () => `cancelled ${message.id}\n`);
      }),
    );
}

function describeQueue({
  pending,
  bytes,
  nextDueMs,
  delivered,
  cancelled,
  dropped,
  overdueReason,
}: DelayedSummary): string {
  const next = nextDueMs === null ? '' : `, next due ${formatTimestamp(nextDueMs)}`;
  const lines = [
    `${pending} pending (${formatByteCount(bytes)})${next}`,
    `${delivered} delivered, ${cancelled} cancelled, ${dropped} dropped`,
    ...(overdueReason === null ? [] : [overdueReason]),
  ];
  return `${lines.join('\n')}\n`;
}
