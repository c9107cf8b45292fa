import type { MappingRule, ResolvedMapping } from '../../admin/mqtt/mappings.ts';
import type { AdminOptions } from '../admin-client.ts';
import {
  addAdminCommand,
  addCommandGroup,
  adminAction,
  type CommandLine,
  print,
  printItems,
} from '../subcommands.ts';
import { type Cell, table } from '../terminal/table.ts';

const EXAMPLES = `
Examples:
  polylog mapping list
  polylog mapping resolve plant/7/temp               where a publish is stored: topic, partition, key
  polylog mapping resolve 'plant/+/#'                which topics a subscription reads
  polylog mapping resolve plant --key a/b            the MQTT topic of a Kafka record
`;

interface ResolveOptions extends AdminOptions {
  readonly record?: boolean;
  readonly key?: string;
}

export function addMappingCommands(cli: CommandLine): void {
  const { io } = cli;
  const mapping = addCommandGroup(
    cli,
    'mapping',
    'inspect the mapping between MQTT and Kafka topics',
    EXAMPLES,
  );
  addAdminCommand(mapping, 'list', 'list the rules in order of precedence', [
    'mapping list',
    'mapping list --output json | jq -r .match',
  ]).action(
    adminAction(cli, (admin, options: AdminOptions) =>
      printItems(
        io,
        options,
        admin.items<MappingRule>('/api/v1/mappings'),
        ['RULE', 'MATCH', 'TOPIC', 'KEY', 'QOS', 'RETAIN', 'DIRECTION', 'SOURCE'],
        ({ index, match, topic, preset, key, qos, retain, direction, from }) => [
          index,
          match,
          topic ?? preset,
          key,
          qos,
          retain,
          direction,
          from,
        ],
      ),
    ),
  );
  addAdminCommand(mapping, 'resolve', 'show how an MQTT topic, a topic filter or a Kafka record is mapped', [
    'mapping resolve plant/7/temp',
    "mapping resolve 'plant/+/#'",
    'mapping resolve plant --key a/b',
  ])
    .argument('<name>', 'MQTT topic or topic filter, or a Kafka topic with --record')
    .option('--record', 'map a Kafka record to its MQTT topic')
    .option('--key <key>', 'record key (implies --record)')
    .action(
      adminAction(cli, async (admin, { record, key, ...options }: ResolveOptions, name: string) => {
        const body =
          record === true || key !== undefined
            ? { kafkaTopic: name, ...(key === undefined ? {} : { key }) }
            : /[+#]/.test(name)
              ? { filter: name }
              : { topic: name };
        const path = '/api/v1/mappings:resolve';
        const response = await admin.request<ResolvedMapping>('POST', path, { body });
        print(io, options, response, formatResolvedMapping);
      }),
    );
}

function formatResolvedMapping(response: ResolvedMapping, columns?: number): string {
  const rows = Object.entries(response)
    .filter(([name]) => name !== 'topics')
    .map(([name, value]): Cell[] => [name, value === null ? null : String(value)]);
  const text = table(['FIELD', 'VALUE'], rows, columns);
  if (response.asked !== 'filter') return text;
  return `${text}\n${table(
    ['TOPIC', 'RULES', 'PARTITIONS'],
    response.topics.map(({ topic, rules, partitions }) => [
      topic,
      rules.length === 0 ? null : rules.join(' '),
      partitions.length,
    ]),
    columns,
  )}`;
}
