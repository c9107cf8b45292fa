import type { LastValueItem, LastValuePage } from '../../admin/mqtt/last-values.ts';
import type { AdminOptions } from '../admin-client.ts';
import {
  addAdminCommand,
  adminAction,
  type CommandLine,
  formatTimestamp,
  printItems,
  queryString,
} from '../subcommands.ts';

interface LastOptions extends AdminOptions {
  readonly olderThan?: string;
  readonly newerThan?: string;
}

interface SparkplugPayload {
  readonly values: Readonly<Record<string, unknown>>;
  readonly metrics: readonly {
    readonly name?: string;
    readonly timestamp?: number;
    readonly isHistorical?: boolean;
  }[];
}

const WARNINGS: Readonly<Record<string, string>> = {
  indexing: 'the hub is still indexing older records; repeat the command later',
  held: 'an open transaction holds later messages back; see `polylog transactions list`',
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
    "last 'plant/+/temp' --older-than 10m",
    "last 'plant/+/temp' --output json | jq -r .value",
  ])
    .argument('[filter]', 'topic filter', '#')
    .option('--older-than <duration>', 'only topics that have been silent for this long')
    .option('--newer-than <duration>', 'only topics with a message within this time')
    .action(
      adminAction(cli, async (admin, options: LastOptions, filter: string) => {
        const { olderThan, newerThan } = options;
        const reasons = new Set<string>();
        let isEmpty = true;
        const items = admin.items<LastValueItem, LastValuePage>(
          `/api/v1/mqtt/last-values${queryString({ filter, olderThan, newerThan, decode: 'text' })}`,
          (page) => {
            isEmpty &&= page.items.length === 0;
            for (const { decodedValue } of page.items)
              if (decodedValue?.warning) reasons.add(decodedValue.warning);
            if (page.partialReason !== null) reasons.add(page.partialReason);
            if (page.isHeldBack) reasons.add('held');
          },
        );
        await printItems(
          io,
          options,
          items,
          ['TOPIC', 'TIME', 'AGE', 'VALUE'],
          ({ topic, timestampMs, ...payload }) => [
            topic,
            formatTime(timestampMs),
            payload.arrivalMs < 0 ? null : formatAge(Date.now() - payload.arrivalMs),
            formatValue(payload),
          ],
        );
        if (isEmpty && (olderThan ?? newerThan) === undefined && !filter.endsWith('#'))
          io.err(`No topic matches '${filter}'. For the topics below it, use '${filter}/#'.\n`);
        for (const reason of reasons)
          io.err(`warning: values may be missing or outdated: ${WARNINGS[reason] ?? reason}\n`);
      }),
    );
}

function formatTime(timeMs: number) {
  return formatTimestamp(timeMs < 0 || timeMs > 8.64e15 ? null : timeMs);
}

function formatValue({
  value,
  valueEncoding,
  decodedValue,
}: Omit<LastValueItem, 'topic' | 'timestampMs'>): string {
  if (decodedValue?.text === undefined) return valueEncoding === 'utf8' ? value : `${valueEncoding}:${value}`;
  return decodedValue.format === 'sparkplug-b' ? formatMetrics(decodedValue.text) : decodedValue.text;
}

/** A metric that has only buffered samples is shown with their time, because it is older than its message. */
function formatMetrics(json: string): string {
  // `JSON.parse` would round 64-bit integers.
  const exact = json.replace(/"(?:[^"\\]|\\.)*"|[-+.\de]+/g, (token) =>
    /^-?\d{16,}$/.test(token) ? `"${token}"` : token,
  );
  const { values, metrics }: SparkplugPayload = JSON.parse(exact);
  const times = new Map<string | undefined, number>();
  for (const { name, timestamp = -1 } of metrics) times.set(name, Math.max(times.get(name) ?? -1, timestamp));
  for (const { name, isHistorical } of metrics) if (!isHistorical) times.delete(name);
  return Object.entries(values)
    .map(([name, value]) => {
      const text = `${name}=${typeof value === 'object' ? JSON.stringify(value) : value}`;
      return times.has(name) ? `${text} (historical, ${formatTime(times.get(name)!) ?? 'no time'})` : text;
    })
    .join(', ');
}

function formatAge(ageMs: number): string {
  const seconds = Math.max(0, ageMs / 1000);
  const [unit, unitSeconds] = AGE_UNITS.find(([, size]) => seconds >= 2 * size) ?? ['s', 1];
  return `${Math.floor(seconds / unitSeconds)}${unit}`;
}
