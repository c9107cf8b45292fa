// Generates the Results section of docs/benchmarks.md, and its chart, from `--json` files. If several files contain a
// row, the last one wins. Without `--write`, only prints the section.
// Run: npx tsx test/bench/measured.ts FILE … [--write]
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { drawRatios } from './chart.ts';
import { FLOOR } from './peers.ts';
import { hasMetric, type Measured, type Row, type Run, type TargetResult } from './report.ts';
import { METRICS } from './scenario.ts';
import { formatNumber } from './statistics.ts';

const DOCS = join(import.meta.dirname, '../../docs');
const CHART = 'images/benchmarks.svg';
const SECTION = /(?<=\n## Results\n\n)[\s\S]*?(?=\n## |$)/;

const table = (...lines: string[][]): string[] =>
  lines
    .toSpliced(
      1,
      0,
      lines[0]!.map(() => '---'),
    )
    .map((cells) => `| ${cells.join(' | ')} |`);
const optional = (value: number | undefined): string => (value === undefined ? '' : formatNumber(value));
const peerOf = ({ peers }: Row): Measured | undefined =>
  Object.entries(peers).find(([name]) => name !== FLOOR)?.[1];
const ratioOf = (row: Row): number => row.hub.value / (peerOf(row)?.value ?? Number.NaN);
const targetOf = ({ bars, metric }: Row): TargetResult | undefined =>
  bars.find(({ bar }) => bar.metric === metric);

function productionCells(row: Row): string[] {
  const { hub, metric, scenario } = row;
  const peer = peerOf(row);
  const floor = row.peers[FLOOR];
  const target = targetOf(row);
  const limit = optional(target?.bar.atLeast);
  return [
    scenario,
    `${formatNumber(hub.value)} ${METRICS[metric]}`,
    `${formatNumber(ratioOf(row))} (${optional(peer?.ratioLowest)} – ${optional(peer?.ratioHighest)})`,
    target?.holds === false ? `${limit}, **missed**` : limit,
    optional(floor && peer && floor.value / peer.value),
    [
      hub.metrics.mainThreadMicrosecondsPerRecord,
      hub.brokerCpuMicrosPerRecord,
      peer?.brokerCpuMicrosPerRecord,
    ]
      .map(optional)
      .join(' / '),
    optional(hub.metrics.peakResidentMiB),
  ];
}

function otherCells({ hub, metric, suite, scenario, peers, bars }: Row): string[] {
  const ratios = Object.entries(peers)
    .filter(([, peer]) => hasMetric(peer, metric))
    .map(([name, peer]) => `${formatNumber(hub.value / peer.value)} × ${name}`);
  const targets = bars.map(({ bar, reached, holds }) => {
    const limit = bar.atLeast === undefined ? `≤ ${optional(bar.atMost)}` : `≥ ${optional(bar.atLeast)}`;
    const isRatio = (bar.against ?? bar.againstRow ?? bar.againstSlowest) !== undefined;
    const unit = [isRatio ? '×' : '', bar.metric === metric ? '' : METRICS[bar.metric]].join(' ').trim();
    const result = bar.metric === metric && bar.againstRow === undefined ? '' : `: ${optional(reached)}`;
    return `${`${limit} ${unit}`.trim()}${result}${holds === false ? ', **missed**' : ''}`;
  });
  return [
    `${suite}: ${scenario}`,
    [`${formatNumber(hub.value)} ${METRICS[metric]}`, ...ratios].join(', '),
    targets.join('; '),
  ];
}

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { write: { type: 'boolean', default: false } },
});
const runs = positionals.map((file) => JSON.parse(readFileSync(file, 'utf8')) as Run);
if (runs.length === 0) throw new Error('usage: npx tsx test/bench/measured.ts FILE … [--write]');

const rows = [
  ...new Map(runs.flatMap((run) => run.rows.map((row) => [`${row.suite}: ${row.scenario}`, row]))).values(),
];
const production = rows.filter((row) => row.suite === 'production' && peerOf(row) !== undefined);
const { processor, cores, memoryGiB, node, system } = runs[0]!.machine;
const rounds = Math.min(...runs.map((run) => run.rounds));
const section = [
  `${processor}, ${cores} cores, ${memoryGiB} GiB, Node ${String(node).replace('v', '')}, ${system}; medians of at least ${rounds} rounds.`,
  '',
  `![Throughput relative to Kafka and Mosquitto, with the targets](${CHART})`,
  '',
  ...table(
    [
      'Load',
      'Hub',
      'Hub / peer (range)',
      'Target',
      'Floor / peer',
      'CPU µs per record: main thread / hub / peer',
      'Peak MiB',
    ],
    ...production.map(productionCells),
  ),
  '',
  ...table(['Row', 'Hub', 'Targets'], ...rows.filter((row) => !production.includes(row)).map(otherCells)),
  '',
].join('\n');

if (values.write) {
  const bars = production.map((row) => ({
    name: row.scenario,
    ratio: ratioOf(row),
    target: targetOf(row)?.bar.atLeast,
  }));
  writeFileSync(join(DOCS, CHART), drawRatios(bars));
  const page = join(DOCS, 'benchmarks.md');
  writeFileSync(
    page,
    readFileSync(page, 'utf8').replace(SECTION, () => section),
  );
} else {
  process.stdout.write(section);
}
