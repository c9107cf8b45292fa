import type { AdminOptions } from '../admin-client.ts';
import {
  addNoun,
  addVerb,
  asks,
  type CommandLine,
  print,
  printItems,
  query,
  size,
  time,
} from '../subcommands.ts';

interface RetainedItem {
  readonly topic: string;
  readonly qos: number;
  readonly bytes: number;
  readonly timestampMs: number;
  readonly expiresAtMs: number | null;
  readonly value: string;
}

const EXAMPLES = `
Examples:
  polylog retained list
  polylog retained list 'plant/+/temp' --output json | jq -r .value
  polylog retained clear 'plant/7/#'
`;

export function addRetainedCommands(line: CommandLine): void {
  const { surroundings } = line;
  const retained = addNoun(line, 'retained', 'retained MQTT messages', EXAMPLES);
  addVerb(retained, 'list', 'each retained message that matches', [
    'retained list',
    "retained list 'plant/+/temp' --output json | jq -r .value",
  ])
    .argument('[filter]', 'topic filter', '#')
    .action(
      asks(line, (admin, options: AdminOptions, filter: string) =>
        printItems(
          surroundings,
          options,
          admin.items<RetainedItem>(`/api/v1/mqtt/retained${query({ filter })}`),
          ['TOPIC', 'QOS', 'SIZE', 'SINCE', 'EXPIRES', 'VALUE'],
          (each) => [
            each.topic,
            each.qos,
            size(each.bytes),
            time(each.timestampMs),
            time(each.expiresAtMs),
            each.value,
          ],
        ),
      ),
    );
  addVerb(retained, 'clear', 'clear the retained messages that match', [
    'retained clear plant/7/temp',
    "retained clear 'plant/7/#'",
  ])
    .argument('<filter>')
    .action(
      asks(line, async (admin, options: AdminOptions, filter: string) => {
        const path = `/api/v1/mqtt/retained${query({ filter })}`;
        const answer = await admin.ask<{ readonly cleared: number }>('DELETE', path);
        print(surroundings, options, answer, ({ cleared }) => `${cleared} cleared\n`);
      }),
    );
}
