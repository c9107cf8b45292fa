// Generates the production table of docs/reference/benchmarks.md, and its chart, from `--json` files. If several files contain a
// row, the last one wins. Without `--write`, only prints the section.
// Run: node test/bench/measured.ts FILE … [--write]
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { drawRatios } from './chart.ts';
import type { Measured, Row, Run } from './report.ts';
import { METRICS } from './scenario.ts';
import { formatNumber } from './statistics.ts';

const DOCS = join(import.meta.dirname, '../../docs/reference');
const CHART = '../images/benchmarks.svg';
const SECTION = /(?<=<!-- measured -->\n)[\s\S]*?(?=<!-- \/measured -->)/;

const table = (...lines: string[][]): string[] =>
  lines
    .toSpliced(
      1,
      0,
      lines[0]!.map(() => '---'),
    )
    .map((cells) => `| ${cells.join(' | ')} |`);
const optional = (value: number | undefined): string => (value === undefined ? '' : formatNumber(value));
const peerOf = ({ peers }: Row): Measured | undefined => Object.values(peers)[0];
const ratioOf = (row: Row): number => row.hub.value / (peerOf(row)?.value ?? Number.NaN);

function cellsOf(row: Row): string[] {
  const peer = peerOf(row);
  return [
    row.scenario,
    `${formatNumber(row.hub.value)} ${METRICS[row.metric]}`,
    formatNumber(ratioOf(row)),
    `${optional(peer?.ratioLowest)} to ${optional(peer?.ratioHighest)}`,
    optional(row.hub.metrics.peakResidentMiB),
  ];
}

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { write: { type: 'boolean', default: false } },
});
const runs = positionals.map((file) => JSON.parse(readFileSync(file, 'utf8')) as Run);
if (runs.length === 0) throw new Error('usage: node test/bench/measured.ts FILE … [--write]');

const rows = [
  ...new Map(runs.flatMap((run) => run.rows.map((row) => [`${row.suite}: ${row.scenario}`, row]))).values(),
];
const production = rows.filter((row) => row.suite === 'production' && peerOf(row) !== undefined);
const ioThreads = new Set(runs.map(({ machine }) => machine['ioThreads'] ?? 'not recorded'));
const section = [
  `![Throughput relative to Kafka and Mosquitto](${CHART})`,
  '',
  ...table(
    ['Load', 'Hub', 'Hub / peer', 'Range of the rounds', "Hub's peak memory (MiB)"],
    ...production.map(cellsOf),
  ),
  '',
  `I/O threads, unless the row names them: ${[...ioThreads].join(' or ')}.`,
  '',
].join('\n');

if (values.write) {
  const bars = production.map((row) => ({ name: row.scenario, ratio: ratioOf(row) }));
  writeFileSync(join(DOCS, CHART), drawRatios(bars));
  const page = join(DOCS, 'benchmarks.md');
  writeFileSync(
    page,
    readFileSync(page, 'utf8').replace(SECTION, () => section),
  );
} else {
  process.stdout.write(section);
}
