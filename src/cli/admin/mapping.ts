import type { AdminOptions } from '../admin-client.ts';
import { addNoun, addVerb, asks, type CommandLine, print, printItems } from '../subcommands.ts';
import { type Cell, table } from '../terminal/table.ts';

const EXAMPLES = `
Examples:
  polylog mapping list
  polylog mapping resolve plant/7/temp               where a publish is stored: topic, partition, key
  polylog mapping resolve 'plant/+/#'                which topics a subscription reads
  polylog mapping resolve plant --record --key a/b   which MQTT topic a Kafka record has
`;

interface ResolveOptions extends AdminOptions {
  readonly record?: boolean;
  readonly key?: string;
}

interface Mapping {
  readonly index: number;
  readonly match: string;
  readonly preset: string | null;
  readonly topic: string | null;
  readonly key: string;
  readonly qos: number;
  readonly retain: string;
  readonly direction: string;
  readonly from: string | null;
}

export function addMappingCommands(line: CommandLine): void {
  const { surroundings } = line;
  const mapping = addNoun(line, 'mapping', 'rules between MQTT and Kafka topics', EXAMPLES);
  addVerb(mapping, 'list', 'the rules, in the order in which they count', [
    'mapping list',
    'mapping list --output json | jq -r .match',
  ]).action(
    asks(line, (admin, options: AdminOptions) =>
      printItems(
        surroundings,
        options,
        admin.items<Mapping>('/api/v1/mappings'),
        ['RULE', 'MATCH', 'TOPIC', 'KEY', 'QOS', 'RETAIN', 'DIRECTION', 'FROM'],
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
  addVerb(mapping, 'resolve', 'what becomes of an MQTT topic, a filter, or a Kafka record', [
    'mapping resolve plant/7/temp',
    "mapping resolve 'plant/+/#'",
    'mapping resolve plant --record --key a/b',
  ])
    .argument('<name>', 'an MQTT topic; with + or # a filter; with --record a Kafka topic')
    .option('--record', 'of a record in this Kafka topic')
    .option('--key <key>', 'with --record: its key')
    .action(
      asks(line, async (admin, { record, key, ...options }: ResolveOptions, name: string) => {
        const asked =
          record === true
            ? { kafkaTopic: name, ...(key === undefined ? {} : { key }) }
            : /[+#]/.test(name)
              ? { filter: name }
              : { topic: name };
        const path = '/api/v1/mappings:resolve';
        const answer = await admin.ask<Readonly<Record<string, unknown>>>('POST', path, { body: asked });
        print(surroundings, options, answer, resolvedTable);
      }),
    );
}

function resolvedTable(answer: Readonly<Record<string, unknown>>, columns?: number): string {
  const { topics, ...rest } = answer;
  const rows = Object.entries(rest).map(([name, value]): Cell[] => [
    name,
    value === null ? null : String(value),
  ]);
  const text = table(['WHAT', 'IS'], rows, columns);
  if (!Array.isArray(topics)) return text;
  const read = topics as { topic: string; rules: unknown[]; partitions: number[] }[]; // the answer for a filter
  return `${text}\n${table(
    ['TOPIC', 'RULES', 'PARTITIONS'],
    read.map(({ topic, rules, partitions }) => [
      topic,
      rules.length === 0 ? null : rules.join(' '),
      partitions.length,
    ]),
    columns,
  )}`;
}
