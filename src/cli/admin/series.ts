// `polylog series`: the readings of MQTT topics over time.

import { Option } from 'commander';
import { formatDuration } from '../../../storage/base/time-spec.ts';
import { timeZoneOf } from '../../../storage/base/time-zone.ts';
import { csvTime } from '../../admin/csv.ts';
import { fieldsOfLabel } from '../../admin/prometheus/field-label.ts';
import { seriesCsv } from '../../admin/series/csv.ts';
import type { SeriesResponse } from '../../admin/series/schemas.ts';
import { escapeControlCharacters } from '../../control-characters.ts';
import { FIELD_LENGTH_MAX, NAMED_FIELDS_MAX } from '../../series/fields.ts';
import type { AdminOptions } from '../admin-client.ts';
import { collect } from '../arguments.ts';
import { CommandError } from '../command-error.ts';
import { addAdminCommand, adminAction, type CommandLine } from '../subcommands.ts';
import { chart, formatReading } from '../terminal/chart.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { csvOutput } from '../terminal/csv-output.ts';
import { table } from '../terminal/table.ts';

const FORMATS = ['table', 'chart', 'csv', 'json'] as const;
const DAY_MS = 86_400_000;
const DEFAULT_COLUMNS = 80;
/** The automatic step gives at most this many buckets. */
const POINTS = { table: 30, chart: 500, csv: 2000, json: 500 };

type Format = (typeof FORMATS)[number];

interface SeriesOptions extends AdminOptions {
  readonly field?: readonly string[];
  readonly from: string;
  readonly to?: string;
  readonly step?: string;
  readonly timeZone?: string;
  readonly kafkaTopic?: string;
  readonly format?: Format;
  readonly chart?: boolean;
}

export function addSeriesCommand(cli: CommandLine): void {
  const command = addAdminCommand(cli.program, 'series', 'show the readings of MQTT topics over time', [
    "series 'plant/+/temp' --field celsius --from -24h",
    'series plant/7/temp --field celsius --from -7d --chart',
    "series 'plant/#' --field '*' --from 2026-09-01 --to 2026-09-02 --step 1m --format csv > plant.csv",
  ]);
  command.options.find(({ long }) => long === '--output')?.choices(FORMATS);
  command
    .argument('<filter...>', 'MQTT topics or topic filters')
    .option(
      '--field <path>',
      "a field such as air.celsius, or '*' for all; repeatable (default: the payload)",
      collect,
    )
    .option('--from <time>', 'the start: -24h, today, 2026-09-01, 2026-09-01T08:00:00Z or earliest', '-1h')
    .option('--to <time>', 'the end, which is excluded (default: now)')
    .option('--step <duration>', 'the width of a bucket, such as 5m (default: chosen from the range)')
    .option('--time-zone <name>', 'align buckets and dates to a zone such as Europe/Berlin (default: UTC)')
    .option('--kafka-topic <topic>', 'search this Kafka topic instead of those that the filters map to')
    .addOption(new Option('--format <format>', 'the same as --output').choices(FORMATS))
    .option('--chart', 'the same as --output chart')
    .action(
      adminAction(cli, async (admin, options: SeriesOptions, filters: string[]) => {
        const format = options.chart ? 'chart' : (options.format ?? (options.output as Format));
        const { to, step, timeZone, kafkaTopic } = options;
        const from = options.from === 'today' ? today(timeZone) : options.from;
        const query = new URLSearchParams({ points: String(POINTS[format]) });
        for (const [name, values] of Object.entries({
          filter: filters,
          from,
          to,
          step,
          timeZone,
          kafkaTopic,
        }))
          for (const value of [values ?? []].flat()) query.append(name, value);
        const response = await findSeries(options.field ?? [], (fields) => {
          query.delete('field');
          for (const field of fields) query.append('field', field);
          return admin.request<SeriesResponse>('GET', `/api/v1/series?${query}`);
        });
        await cli.io.write(render(response, format, cli.io, timeZone));
        report(response, options, cli.io);
      }),
    );
}

/** If a path such as `L1.temp` has no readings, tries the names that contain its dots, such as `"L1.temp"`. */
async function findSeries(
  fields: readonly string[],
  request: (fields: readonly string[]) => Promise<SeriesResponse>,
): Promise<SeriesResponse> {
  const response = await request(fields);
  if (response.notNumbers === 0 || response.partialReason === 'time') return response;
  const spellings = fields.map((field) => (hasField(response, field) ? [] : quotedSpellings(field)));
  const candidates = spellings.flat();
  const found = new Set<string | null>();
  while (candidates.length > 0)
    for (const { field } of (await request(candidates.splice(0, NAMED_FIELDS_MAX))).series) found.add(field);
  if (found.size === 0) return response;
  // The spellings that do not exist must not count as missing values.
  return request(fields.map((field, at) => spellings[at]!.find((each) => found.has(each)) ?? field));
}

function hasField({ series }: SeriesResponse, field: string): boolean {
  return series.some((each) => each.field === field);
}

function quotedSpellings(field: string): string[] {
  return (fieldsOfLabel(field) ?? []).filter((each) => each !== field && each.length <= FIELD_LENGTH_MAX);
}

/** Midnight in the named zone, or else in the caller's. The hub reports an invalid name. */
function today(timeZone: string | undefined): string {
  try {
    return String(
      timeZone ? timeZoneOf(timeZone).bucketStart(DAY_MS, Date.now()) : new Date().setHours(0, 0, 0, 0),
    );
  } catch {
    return 'now';
  }
}

function render(response: SeriesResponse, format: Format, io: CliIo, timeZone = 'UTC'): string {
  const localTime = (timeMs: number) => csvTime(timeMs + timeZoneOf(timeZone).offsetMs(timeMs));
  const formatTime = (timeMs: number) => `${localTime(timeMs).slice(0, 19)} ${timeZone}`;
  const { series, stepMs } = response;
  if (format === 'json') return `${JSON.stringify(response)}\n`;
  if (format === 'csv') return csvOutput([...seriesCsv(series)].join(''), io);
  if (series.length === 0) return '';
  if (format === 'table') {
    const rows = series.flatMap(({ topic, field, points }) =>
      points.map(({ timeMs, count, min, avg, max, last }) => [
        topic,
        field,
        localTime(timeMs),
        count,
        ...[min, avg, max, last].map(formatReading),
      ]),
    );
    return table(
      ['TOPIC', 'FIELD', `TIME (${timeZone})`, 'COUNT', 'MIN', 'AVG', 'MAX', 'LAST'],
      rows,
      io.columns,
    );
  }
  const area = { ...response, columns: io.columns ?? DEFAULT_COLUMNS, formatTime };
  return series
    .map(({ topic, field, points }) => {
      const title = escapeControlCharacters(field === null ? topic : `${topic} ${field}`);
      return `${title}, minimum to maximum per ${formatDuration(stepMs)}\n${chart(points, area)}`;
    })
    .join('\n');
}

/** A partial result fails the command, so that a script does not mistake it for a complete export. */
function report(
  { series, notNumbers, retention, isHeldBack, partialMessage }: SeriesResponse,
  { field }: SeriesOptions,
  io: CliIo,
): void {
  const quoting = field?.some((each) => each.includes('.'))
    ? ` Quote a name that contains a dot, as in --field 'air."pm2.5"'.`
    : '';
  const hint =
    series.length === 0 && field?.[0] !== '*'
      ? ` To find the numeric fields, use --field '*'.${quoting}`
      : '';
  if (notNumbers > 0)
    io.err(
      `${notNumbers === 1 ? '1 value was' : `${notNumbers} values were`} missing or not a number.${hint}\n`,
    );
  else if (series.length === 0 && partialMessage === undefined)
    io.err('No messages in this range. To search all of the log, use --from earliest.\n');
  if (isHeldBack)
    io.err('An open transaction holds later readings back. To find it, run `polylog transactions list`.\n');
  if (retention !== undefined) {
    const { startMs, suggestedDays, kafkaTopic = 'TOPIC' } = retention;
    io.err(`Retention keeps no readings before ${csvTime(startMs).slice(0, 19)} UTC.\n`);
    if (suggestedDays !== undefined)
      io.err(
        `To keep more, run \`polylog topics alter ${kafkaTopic} --config retention.ms=${suggestedDays}d\`.\n`,
      );
  }
  if (partialMessage !== undefined)
    throw new CommandError(`The result is partial: ${partialMessage}.`, EXIT.failed);
}
