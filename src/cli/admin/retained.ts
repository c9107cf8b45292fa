import type { ClearedRetained, RetainedItem } from '../../admin/mqtt/retained.ts';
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

const EXAMPLES = `
Examples:
  polylog retained list
  polylog retained list 'plant/+/temp' --output json | jq -r .value
  polylog retained clear 'plant/7/#'
`;

const TOPIC_ID_OPTION = [
  '--topic-id <id>',
  'only the messages of this Kafka topic, which may be deleted',
] as const;

interface RetainedOptions extends AdminOptions {
  readonly topicId?: string;
}

export function addRetainedCommands(cli: CommandLine): void {
  const { io } = cli;
  const retained = addCommandGroup(cli, 'retained', 'manage retained MQTT messages', EXAMPLES);
  addAdminCommand(retained, 'list', 'list the retained messages that match a filter', [
    'retained list',
    "retained list 'plant/+/temp' --output json | jq -r .value",
  ])
    .argument('[filter]', 'topic filter; default: all topics')
    .option(...TOPIC_ID_OPTION)
    .action(
      adminAction(cli, (admin, options: RetainedOptions, filter: string | undefined) =>
        printItems(
          io,
          options,
          admin.items<RetainedItem>(
            `/api/v1/mqtt/retained${queryString({ filter, topicId: options.topicId })}`,
          ),
          ['TOPIC', 'QOS', 'SIZE', 'PUBLISHED AT', 'EXPIRES', 'VALUE'],
          (row) => [
            row.topic,
            row.qos,
            formatByteCount(row.bytes),
            formatTimestamp(row.timestampMs),
            formatTimestamp(row.expiresAtMs),
            row.value,
          ],
        ),
      ),
    );
  addAdminCommand(retained, 'clear', 'clear the retained messages that match a filter', [
    'retained clear plant/7/temp',
    "retained clear 'plant/7/#'",
  ])
    .argument('<filter>')
    .option(...TOPIC_ID_OPTION)
    .action(
      adminAction(cli, async (admin, options: RetainedOptions, filter: string) => {
        const path = `/api/v1/mqtt/retained${queryString({ filter, topicId: options.topicId })}`;
        const response = await admin.request<ClearedRetained>('DELETE', path);
        print(io, options, response, ({ cleared }) => `${cleared} cleared\n`);
      }),
    );
}
