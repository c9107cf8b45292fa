import type { AdminOptions } from '../admin-client.ts';
import {
  addAdminCommand,
  adminAction,
  type CommandLine,
  formatTimestamp,
  printItems,
  queryString,
} from '../subcommands.ts';

interface LastItem {
  readonly topic: string;
  readonly timestampMs: number;
  readonly value: string;
  readonly valueEncoding: string;
}

interface LastPage {
  readonly items: readonly LastItem[];
  readonly partialReason: string | null;
}

const WARNINGS: Readonly<Record<string, string>> = {
  indexing: 'the hub is still indexing older records; repeat the command later',
  unavailable: 'a partition cannot be read; see `polylog status`',
  'memory-limit': 'the index had no room for some topics; raise server.memory_limit or shorten the retention',
};

const AGE_UNITS = [
  ['d', 86_400],
  ['h', 3600],
  ['m', 60],
] as const;

export function addLastCommand(cli: CommandLine): void {
  const { io } = cli;
  addAdminCommand(cli.program, 'last', 'show the newest message of each MQTT topic that matches a filter', [
    "last 'garden/#'",
    "last 'plant/+/temp' --output json | jq -r .value",
  ])
    .argument('[filter]', 'topic filter', '#')
    .action(
      adminAction(cli, async (admin, options: AdminOptions, filter: string) => {
        const reasons = new Set<string>();
        let isEmpty = true;
        const items = admin.items<LastItem, LastPage>(
          `/api/v1/mqtt/last-values${queryString({ filter })}`,
          (page) => {
            isEmpty &&= page.items.length === 0;
            if (page.partialReason !== null) reasons.add(page.partialReason);
          },
        );
        await printItems(
          io,
          options,
          items,
          ['TOPIC', 'TIME', 'AGE', 'VALUE'],
          ({ topic, timestampMs, value, valueEncoding }) => [
            topic,
            formatTimestamp(timestampMs < 0 || timestampMs > 8.64e15 ? null : timestampMs),
            timestampMs < 0 ? null : formatAge(Date.now() - timestampMs),
            valueEncoding === 'utf8' ? value : `${valueEncoding}:${value}`,
          ],
        );
        if (isEmpty && !filter.endsWith('#'))
          io.err(`No topic matches '${filter}'. For the topics below it, use '${filter}/#'.\n`);
        for (const reason of reasons)
          io.err(`warning: values may be missing or outdated: ${WARNINGS[reason] ?? reason}\n`);
      }),
    );
}

function formatAge(ageMs: number): string {
  const seconds = Math.max(0, ageMs / 1000);
  const [unit, unitSeconds] = AGE_UNITS.find(([, size]) => seconds >= 2 * size) ?? ['s', 1];
  return `${Math.floor(seconds / unitSeconds)}${unit}`;
}
