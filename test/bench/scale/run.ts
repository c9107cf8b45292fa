// Measures the scale curves: `npm run bench -- scale`. Prints tables to stderr and JSON to stdout or a file. `--write`
// merges the results into measured.json and regenerates docs/benchmarks.md and its plots.
// `npx tsx test/bench/scale/run.ts --render` regenerates them without measuring.
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { temporaryDirectory } from '../../helpers/hub-process.ts';
import { describeMachine } from '../machine.ts';
import { activeKafka, activeMqtt, idleKafka, idleMqtt } from './connections.ts';
import type { Curve } from './curve.ts';
import { filterCount } from './filters.ts';
import { groupCount } from './groups.ts';
import { logSize } from './log-size.ts';
import { type MeasuredCurve, measureCurve } from './measure.ts';
import { partitionCount } from './partitions.ts';
import { recordSize } from './record-size.ts';
import { plotsOf, reasonsOf, tableOf, withScale } from './report.ts';
import { storedSessions } from './sessions.ts';

/** The slowest curves run last. */
export const CURVES: readonly Curve[] = [
  recordSize,
  groupCount,
  activeMqtt,
  activeKafka,
  filterCount,
  idleMqtt,
  idleKafka,
  partitionCount,
  storedSessions,
  logSize,
];

const DOCUMENT = join(import.meta.dirname, '../../../docs/benchmarks.md');
const PLOTS = join(import.meta.dirname, '../../../docs/images');
const MEASURED = join(import.meta.dirname, 'measured.json');

export interface ScaleOptions {
  /** Runs only curves whose name contains this text. */
  readonly only?: string;
  /** Larger points are skipped. */
  readonly pointMax?: number;
  readonly rounds?: number;
  readonly savesResults?: boolean;
}

export interface ScaleResult {
  readonly machine: Readonly<Record<string, string | number>>;
  readonly rounds: number;
  readonly curves: readonly MeasuredCurve[];
}

export async function measureScale(options: ScaleOptions = {}): Promise<ScaleResult> {
  const { only = '', pointMax = Number.POSITIVE_INFINITY, rounds = 5 } = options;
  const machine = describeMachine();
  const measured: MeasuredCurve[] = [];
  for (const curve of CURVES.filter(({ name }) => name.includes(only))) {
    printLine(`${curve.title}`);
    const directory = temporaryDirectory();
    const startMs = performance.now();
    try {
      const result = await measureCurve(curve, { rounds, pointMax, directory: directory.path, printLine });
      measured.push(result);
      printLine(
        `\n${tableOf(curve, result)}\n${reasonsOf(result)}\nin ${((performance.now() - startMs) / 1000).toFixed(0)} s\n`,
      );
    } finally {
      directory.remove();
    }
    // Save after each curve so that an interrupted run keeps its results.
    if (options.savesResults === true) write({ machine, rounds, curves: measured });
  }
  return { machine, rounds, curves: measured };
}

/** Replaces the stored results of the measured curves and keeps the others. */
function write(result: ScaleResult): void {
  const before: ScaleResult | undefined = existsSync(MEASURED)
    ? (JSON.parse(readFileSync(MEASURED, 'utf8')) as ScaleResult)
    : undefined;
  const isNew = new Set(result.curves.map(({ name }) => name));
  const kept = before?.curves.filter(({ name }) => !isNew.has(name)) ?? [];
  const all = { ...result, curves: [...result.curves, ...kept] };
  writeFileSync(MEASURED, `${JSON.stringify(all, null, 2)}\n`);
  render(all);
}

function render({ machine, rounds, curves }: ScaleResult): void {
  mkdirSync(PLOTS, { recursive: true });
  for (const curve of CURVES) {
    const found = curves.find(({ name }) => name === curve.name);
    if (found === undefined) continue;
    for (const { file, svg } of plotsOf(curve, found)) writeFileSync(join(PLOTS, file), svg);
  }
  const { processor, cores, memoryGiB, node, loadBefore } = machine;
  const caption = `Medians of ${rounds} rounds on ${processor}, ${cores} cores, ${memoryGiB} GiB, Node ${node}; load average before the run ${loadBefore}.`;
  writeFileSync(DOCUMENT, withScale(readFileSync(DOCUMENT, 'utf8'), CURVES, curves, caption));
}

function printLine(line: string): void {
  process.stderr.write(`${line}\n`);
}

export interface ScaleCommand extends ScaleOptions {
  /** Output file. Defaults to stdout. */
  readonly json?: string | undefined;
}

export async function runScale({ json, ...options }: ScaleCommand): Promise<void> {
  const result = await measureScale(options);
  const text = `${JSON.stringify(result)}\n`;
  if (json === undefined) process.stdout.write(text);
  else writeFileSync(json, text);
  if (result.curves.length === 0)
    printLine(`no curve matches "${options.only}"; available: ${CURVES.map(({ name }) => name).join(', ')}`);
  if (result.curves.some(({ failed }) => failed.length > 0)) process.exitCode = 1;
}

async function main(): Promise<void> {
  const { values } = parseArgs({
    options: {
      only: { type: 'string', default: '' },
      to: { type: 'string', default: 'Infinity' },
      rounds: { type: 'string', default: '5' },
      json: { type: 'string' },
      write: { type: 'boolean', default: false },
      render: { type: 'boolean', default: false },
    },
  });
  if (values.render) {
    render(JSON.parse(readFileSync(MEASURED, 'utf8')) as ScaleResult);
    return;
  }
  await runScale({
    ...{ only: values.only, pointMax: Number(values.to), rounds: Number(values.rounds) },
    ...{ savesResults: values.write, json: values.json },
  });
}

if (process.argv[1] === import.meta.filename) await main();
