// Generates the Results section of docs/benchmarks.md, and its plots, from `--json` files. If several files contain a
// row, the last one wins. Without `--write`, only prints the section.
// Run: npx tsx test/bench/measured.ts FILE … [--write]
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { plotSeries } from './plot.ts';
import { hasMetric, limitText, type Row, type Run } from './report.ts';
import { METRICS } from './scenario.ts';
import { formatNumber } from './statistics.ts';

const DOCUMENT = join(import.meta.dirname, '../../docs/benchmarks.md');
const PLOTS = join(import.meta.dirname, '../../docs/images');
const HEADING = '## Results\n';

/** Renders the section without its heading. */
export function measuredText(runs: readonly Run[]): string {
  const [first] = runs;
  if (first === undefined) return '';
  const { processor, cores, memoryGiB, node, system } = first.machine;
  const rows = latestRows(runs);
  const table = [
    ['Scenario', 'Hub', 'Hub / baseline', 'Target', 'Result'],
    ['---', '---', '---', '---', '---'],
    ...rows.flatMap(linesOf),
  ];
  return [
    `${processor}, ${cores} cores, ${memoryGiB} GiB, Node ${String(node).replace('v', '')}, ${system}; medians of ${roundsOf(runs)}`,
    'interleaved rounds, with the range in parentheses.',
    '',
    ...table.map((cells) => `| ${cells.join(' | ')} |`),
    '',
    ...rows.filter(hasSeries).flatMap((row) => [`![${row.scenario}](images/${plotName(row)})`, '']),
  ].join('\n');
}

function latestRows(runs: readonly Run[]): Row[] {
  const rows = new Map<string, Row>();
  for (const run of runs) for (const row of run.rows) rows.set(`${row.suite}: ${row.scenario}`, row);
  return [...rows.values()];
}

const hasSeries = ({ series }: Row): boolean => series !== undefined;

const plotName = ({ scenario }: Row): string => `${scenario.toLowerCase().replace(/[^a-z0-9]+/g, '-')}.svg`;

/** Plots memory over time. Returns undefined if the row has no series. */
export function memoryPlot({ scenario, series }: Row): string | undefined {
  if (series === undefined) return undefined;
  return plotSeries({
    title: `${scenario}: resident memory`,
    x: { label: 'minutes' },
    y: { label: 'MiB' },
    series: [
      {
        name: 'hub',
        points: series.map(({ atSeconds, residentMiB }) => ({ x: atSeconds / 60, y: residentMiB })),
      },
    ],
  });
}

const roundsOf = (runs: readonly Run[]): string =>
  [...new Set(runs.map(({ rounds }) => rounds))].sort((left, right) => left - right).join(' or ');

/** Returns one table row per target. Only the first includes the measurement. */
function linesOf(row: Row): string[][] {
  const { hub, metric, suite, scenario } = row;
  const spread =
    hub.lowest === hub.highest ? '' : ` (${formatNumber(hub.lowest)} – ${formatNumber(hub.highest)})`;
  const others = Object.entries(row.peers)
    .filter(([, peer]) => hasMetric(peer, metric))
    .map(([name, peer]) => `${formatNumber(hub.value / peer.value)} ${name}`);
  const start = [
    `${suite}: ${scenario}`,
    `${formatNumber(hub.value)} ${METRICS[metric]}${spread}`,
    others.join(', '),
  ];
  if (row.bars.length === 0) return [[...start, '', '']];
  return row.bars.map(({ bar, reached, holds }, index) => [
    ...(index === 0 ? start : ['', '', '']),
    limitText(bar),
    reached === undefined
      ? 'not measured'
      : `${formatNumber(reached)}${holds === false ? ', **missed**' : ''}`,
  ]);
}

/** Replaces the section under HEADING. */
export function withSection(document: string, text: string): string {
  const start = document.indexOf(HEADING);
  if (start < 0) throw new Error(`heading "${HEADING.trim()}" not found`);
  const next = document.indexOf('\n## ', start + HEADING.length);
  const end = next < 0 ? document.length : next;
  return `${document.slice(0, start)}${HEADING}\n${text}${document.slice(end)}`;
}

if (process.argv[1] === import.meta.filename) {
  const { values, positionals } = parseArgs({
    allowPositionals: true,
    options: { write: { type: 'boolean', default: false } },
  });
  const runs = positionals.map((file) => JSON.parse(readFileSync(file, 'utf8')) as Run);
  if (runs.length === 0) {
    process.stderr.write('usage: npx tsx test/bench/measured.ts FILE … [--write]\n');
    process.exitCode = 2;
  } else if (values.write) {
    for (const row of latestRows(runs)) {
      const plot = memoryPlot(row);
      if (plot === undefined) continue;
      mkdirSync(PLOTS, { recursive: true });
      writeFileSync(join(PLOTS, plotName(row)), plot);
    }
    writeFileSync(DOCUMENT, withSection(readFileSync(DOCUMENT, 'utf8'), measuredText(runs)));
  } else {
    process.stdout.write(`${HEADING}\n${measuredText(runs)}`);
  }
}
