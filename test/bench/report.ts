// Summarises rounds, checks the performance targets and prints the results.
import { METRICS, type Metric, type PerformanceTarget, type Result } from './scenario.ts';
import { formatNumber, median, rounded } from './statistics.ts';
import { NO_LATENCY, type Watched } from './stolen-time.ts';

export interface Measured {
  /** Median of the row's primary metric. */
  readonly value: number;
  readonly lowest: number;
  readonly highest: number;
  /** Medians of all reported metrics. */
  readonly metrics: Readonly<Partial<Record<Metric, number>>>;
  /** Range of the per-round hub / baseline ratios. */
  readonly ratioLowest?: number;
  readonly ratioHighest?: number;
  readonly brokerCpuMicrosPerRecord?: number;
  readonly loadCpuMicrosPerRecord?: number;
}

export interface TargetResult {
  readonly bar: PerformanceTarget;
  /** The hub / peer ratio or the hub's absolute value. Undefined if the peer was not measured. */
  readonly reached: number | undefined;
  readonly holds: boolean | undefined;
}

export interface Row {
  readonly suite: string;
  readonly scenario: string;
  readonly metric: Metric;
  readonly hub: Measured;
  /** Baselines: other brokers, and the hub under other loads. */
  readonly peers: Readonly<Record<string, Measured>>;
  readonly bars: readonly TargetResult[];
}

/** The format of `--json` output. */
export interface Run {
  readonly machine: Readonly<Record<string, string | number>>;
  readonly rounds: number;
  readonly scale: number;
  /** Skipped or failed measurements, with reasons. */
  readonly missing: readonly string[];
  readonly rows: readonly Row[];
}

const METRIC_NAMES = Object.keys(METRICS) as Metric[];

export function printLine(text: string): void {
  process.stderr.write(`${text}\n`);
}

/** Adds each round's stolen time. If one is disturbed, none keeps its latencies. */
export function reportableResults(rounds: readonly Watched<Result>[]): Result[] {
  const isDisturbed = rounds.some((round) => round.isDisturbed);
  return rounds.map(({ result, stolenPercent }) => {
    const { p50Ms, p99Ms, ms, ...others } = result;
    return { ...(isDisturbed ? others : result), stolenPercent };
  });
}

/** @param hub the hub's results from the same rounds, if `results` belong to a baseline */
export function summarise(metric: Metric, results: readonly Result[], hub: readonly Result[] = []): Measured {
  const values = results.map((result) => result[metric] ?? 0);
  const perRecord = (name: 'brokerCpuSeconds' | 'loadCpuSeconds'): number | undefined =>
    medianOf(results, (result) => {
      const seconds = result[name];
      return seconds === undefined || !result.records ? undefined : (seconds * 1e6) / result.records;
    });
  const brokerCpuMicrosPerRecord = perRecord('brokerCpuSeconds');
  const loadCpuMicrosPerRecord = perRecord('loadCpuSeconds');
  const metrics = METRIC_NAMES.flatMap((name) => {
    const value = medianOf(results, (result) => result[name]);
    return value === undefined ? [] : [[name, value] as const];
  });
  const ratios =
    hub.length !== values.length ? [] : hub.map((result, at) => (result[metric] ?? 0) / values[at]!);
  return {
    ...{ value: median(values), lowest: Math.min(...values), highest: Math.max(...values) },
    metrics: Object.fromEntries(metrics),
    ...(ratios.length === 0 || !ratios.every(Number.isFinite)
      ? {}
      : { ratioLowest: rounded(Math.min(...ratios)), ratioHighest: rounded(Math.max(...ratios)) }),
    ...(brokerCpuMicrosPerRecord === undefined ? {} : { brokerCpuMicrosPerRecord }),
    ...(loadCpuMicrosPerRecord === undefined ? {} : { loadCpuMicrosPerRecord }),
  };
}

/** Undefined when any result lacks it. */
function medianOf(
  results: readonly Result[],
  select: (result: Result) => number | undefined,
): number | undefined {
  const values = results.map(select);
  return values.every((value) => value !== undefined) ? rounded(median(values)) : undefined;
}

export function checkTargets(
  targets: readonly PerformanceTarget[],
  { hub, peers }: Omit<Row, 'bars'>,
): TargetResult[] {
  return targets.map((bar) => {
    const hubValue = hub.metrics[bar.metric];
    const other = bar.against === undefined ? 1 : peers[bar.against]?.metrics[bar.metric];
    if (hubValue === undefined || other === undefined || other === 0) {
      return { bar, reached: undefined, holds: undefined };
    }
    const reached = rounded(hubValue / other);
    const holds =
      reached >= (bar.atLeast ?? Number.NEGATIVE_INFINITY) &&
      reached <= (bar.atMost ?? Number.POSITIVE_INFINITY);
    return { bar, reached, holds };
  });
}

export function printRow(row: Row, otherMetrics: readonly Metric[] = []): void {
  printLine(row.scenario);
  const stolen = `${formatNumber(row.hub.metrics.stolenPercent ?? 0)}${METRICS.stolenPercent}`;
  const hubLine = hasMetric(row.hub, row.metric) ? line('hub', row.hub, row.metric) : `  hub: ${NO_LATENCY}`;
  printLine(`${hubLine}  ${stolen}`);
  for (const [name, measured] of Object.entries(row.peers)) printLine(peerLine(row, name, measured));
  for (const metric of otherMetrics) {
    const values = Object.entries({ hub: row.hub, ...row.peers })
      .filter(([, measured]) => hasMetric(measured, metric))
      .map(([name, { metrics }]) => `${name} ${formatNumber(metrics[metric]!)}`);
    printLine(`    ${METRICS[metric]}: ${values.join(', ')}`);
  }
  for (const result of row.bars) printLine(`    ${formatTargetResult(result)}`);
  printLine('');
}

function peerLine({ hub, metric }: Row, name: string, measured: Measured): string {
  // A baseline may lack the primary metric. Show another of its metrics instead.
  if (!hasMetric(measured, metric)) return line(name, ...substitute(measured));
  if (!hasMetric(hub, metric)) return line(name, measured, metric);
  const { ratioLowest, ratioHighest } = measured;
  const ratio = formatNumber(hub.value / measured.value);
  const spread =
    ratioLowest === undefined || ratioHighest === undefined
      ? ''
      : ` (${formatNumber(ratioLowest)} – ${formatNumber(ratioHighest)})`;
  return `${line(name, measured, metric)}  hub / ${name} = ${ratio}${spread}`;
}

export const hasMetric = ({ metrics }: Measured, metric: Metric): boolean => metrics[metric] !== undefined;

function substitute(measured: Measured): [Measured, Metric] {
  const other = METRIC_NAMES.find((name) => hasMetric(measured, name)) ?? 'ms';
  const value = measured.metrics[other] ?? 0;
  return [{ ...measured, value, lowest: value, highest: value }, other];
}

function line(name: string, { value, lowest, highest, ...details }: Measured, metric: Metric): string {
  const { p50Ms, p99Ms, brokerResidentMiB } = details.metrics;
  return [
    `  ${name.padEnd(16)} ${formatNumber(value).padStart(11)} ${METRICS[metric]} (${formatNumber(lowest)} – ${formatNumber(highest)})`,
    ...(details.brokerCpuMicrosPerRecord === undefined
      ? []
      : [`${formatNumber(details.brokerCpuMicrosPerRecord)} µs`]),
    ...(details.loadCpuMicrosPerRecord === undefined
      ? []
      : [`load ${formatNumber(details.loadCpuMicrosPerRecord)} µs`]),
    ...(brokerResidentMiB === undefined ? [] : [`${formatNumber(brokerResidentMiB)} MiB`]),
    ...(p50Ms === undefined || p99Ms === undefined
      ? []
      : [`p50 ${formatNumber(p50Ms)} ms, p99 ${formatNumber(p99Ms)} ms`]),
  ].join('  ');
}

/** Formats a target's threshold. */
export function limitText(bar: PerformanceTarget): string {
  const limit =
    bar.atLeast === undefined ? `≤ ${formatNumber(bar.atMost ?? 0)}` : `≥ ${formatNumber(bar.atLeast)}`;
  const other = bar.against;
  return other === undefined
    ? `${limit} ${METRICS[bar.metric]}`
    : `${limit} × ${other} (${METRICS[bar.metric]})`;
}

function formatTargetResult({ bar, reached, holds }: TargetResult): string {
  if (reached === undefined) return `target ${limitText(bar)}: not measured`;
  return `target ${limitText(bar)}: ${formatNumber(reached)}, ${holds === true ? 'met' : 'MISSED'}`;
}

/** Prints every target with its result. */
export function printSummary(rows: readonly Row[]): void {
  const targets = rows.flatMap((row) => row.bars.map((result) => ({ row, result })));
  if (targets.length === 0) return;
  const table = targets.map(({ row, result: { bar, reached, holds } }) => [
    holds === undefined ? '  -  ' : holds ? ' ok  ' : 'MISS ',
    `${row.suite}: ${row.scenario}`,
    limitText(bar),
    reached === undefined ? 'not measured' : formatNumber(reached),
  ]);
  const widths = [0, 1, 2].map((column) => Math.max(...table.map((line) => line[column]!.length)));
  for (const line of table)
    printLine(line.map((cell, column) => cell.padEnd(widths[column] ?? 0)).join('  '));
  const missed = targets.filter(({ result }) => result.holds === false).length;
  const unmeasured = targets.filter(({ result }) => result.holds === undefined).length;
  printLine(
    `${targets.length - missed - unmeasured} of ${targets.length} targets met, ${missed} missed, ${unmeasured} not measured`,
  );
}

/** Prints one line of JSON, with at most two decimals in each number. */
export function printJson(fields: object): void {
  const round = (_: string, value: unknown) => (typeof value === 'number' ? Number(value.toFixed(2)) : value);
  process.stdout.write(`${JSON.stringify(fields, round)}\n`);
}
