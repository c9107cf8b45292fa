// Entry point of `npm run bench`; see docs/reference/benchmarks.md. Prints tables to stderr and JSON to stdout or a file.
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { keepDefaultIoThreads } from '../helpers/io-threads.ts';
import { printComparison } from './compare.ts';
import { Generators } from './generators.ts';
import { runGuard } from './guard/guard.ts';
import { describeIoThreads, describeMachine } from './machine.ts';
import { compareCheckouts } from './paired/compare-checkouts.ts';
import { Peers } from './peers.ts';
import type { Bench, Probe } from './probe.ts';
import { printLine, printRow, printSummary, type Row, type Run } from './report.ts';
import { describeFailure, measureScenario } from './rounds.ts';
import { SUITES } from './suites.ts';

const USAGE = `usage: npm run bench [-- ${Object.keys(SUITES).join('|')}|guard …] [options]
  --peers NAME,…   kafka, mosquitto or none (default: all available)
  --only TEXT      run only rows whose name contains TEXT
  --rounds N       measured rounds (default: 5)
  --scale F        multiply counts and durations by F (0.02 for a quick run)
  --json FILE      write the results to FILE instead of stdout
  --compare FILE   compare with the results of an earlier run

usage: npm run bench -- compare CHECKOUT [--only REGEX] [--pairs N] [--set KEY=VALUE]
  Compares this build with the build in CHECKOUT. Each row starts N pairs of hubs (default: 12), warms them up and
  loads both at once on one shared core. It prints this / other for throughput and for the hub's CPU time
  per operation, with 95% confidence intervals over the pairs. TMPDIR=/dev/shm excludes the disk and its noise.
  --set changes a setting of this build only, so "compare . --set …" measures the cost of the setting.`;

const { values: options, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    rounds: { type: 'string', default: '5' },
    pairs: { type: 'string', default: '12' },
    set: { type: 'string', multiple: true, default: [] },
    only: { type: 'string', default: '' },
    peers: { type: 'string', default: '' },
    scale: { type: 'string', default: '1' },
    json: { type: 'string' },
    compare: { type: 'string' },
    help: { type: 'boolean', default: false },
  },
});
const rounds = Number(options.rounds);
const scale = Number(options.scale);
const missing: string[] = [];

keepDefaultIoThreads();
await main();

async function main(): Promise<void> {
  if (positionals[0] === 'guard') return guard();
  const [command, checkout] = positionals;
  const pairs = Number(options.pairs);
  if (command === 'compare' && checkout !== undefined && Number.isInteger(pairs) && pairs >= 2)
    return compareCheckouts({ checkout, only: new RegExp(options.only), pairs, settings: options.set });
  const suites = positionals.length > 0 ? positionals : Object.keys(SUITES);
  if (options.help || !suites.every((suite) => Object.hasOwn(SUITES, suite)) || !(rounds >= 1 && scale > 0)) {
    printLine(USAGE);
    process.exitCode = options.help ? 0 : 2;
    return;
  }
  const earlier = options.compare === undefined ? undefined : readRun(options.compare);
  const directory = temporaryDirectory();
  try {
    const generators = await Generators.build(directory.path, scale);
    const machine = describeMachine();
    printLine(
      Object.entries(machine)
        .map(([name, value]) => `${name} ${value}`)
        .join(', '),
    );
    printLine(`medians of ${rounds} interleaved rounds (min – max); µs = broker CPU time per record\n`);
    const peers = new Peers(
      options.peers.split(',').filter((name) => name !== ''),
      reportMissing,
    );
    const rows: Row[] = [];
    for (const suite of suites)
      rows.push(
        ...(await measureSuite(
          suite,
          SUITES[suite]!.filter(({ name }) => name.includes(options.only)),
          {
            generators,
            peers,
            directory: directory.path,
          },
        )),
      );
    printSummary(rows);
    const run: Run = { machine, rounds, scale, missing, rows };
    if (earlier !== undefined) printComparison(run, earlier);
    const json = `${JSON.stringify(run)}\n`;
    if (options.json === undefined) process.stdout.write(json);
    else writeFileSync(options.json, json);
  } finally {
    directory.remove();
  }
}

async function guard(): Promise<void> {
  const ioThreads = describeIoThreads();
  printLine(`I/O threads: ${ioThreads}`);
  const results = (await runGuard(options.only)).map((result) => ({ ...result, ioThreads }));
  if (options.json !== undefined) writeFileSync(options.json, `${JSON.stringify(results)}\n`);
  if (results.some(({ holds }) => !holds)) process.exitCode = 1;
}

function readRun(file: string): Run {
  return JSON.parse(readFileSync(file, 'utf8')) as Run;
}

function reportMissing(text: string): void {
  missing.push(text.trim());
  printLine(`bench: ${text}`);
}

interface Tools {
  readonly generators: Generators;
  readonly peers: Peers;
  readonly directory: string;
}

async function measureSuite(suite: string, wanted: readonly Probe[], tools: Tools): Promise<Row[]> {
  if (wanted.length === 0) return [];
  const suiteDirectory = join(tools.directory, suite);
  mkdirSync(suiteDirectory);
  const rows: Row[] = [];
  for (const [index, scenario] of wanted.entries()) {
    const row = await measureRow(scenario, {
      suite,
      bench: benchOf(tools, suiteDirectory, index),
      rounds,
    });
    if (row !== undefined) rows.push(row);
  }
  return rows;
}

function benchOf({ generators, peers }: Tools, suiteDirectory: string, index: number): Bench {
  const directory = join(suiteDirectory, `row-${index}`);
  mkdirSync(directory);
  const named = (...names: readonly string[]) => peers.named(names);
  return { generators, directory, scale, peers: named };
}

/** Reports the reason and returns undefined if the row fails. */
async function measureRow(
  scenario: Probe,
  context: Parameters<typeof measureScenario>[1],
): Promise<Row | undefined> {
  try {
    const row = await measureScenario(scenario, context);
    printRow(row, scenario.otherMetrics);
    return row;
  } catch (error) {
    // Fail the run, but continue with the remaining rows.
    process.exitCode = 1;
    reportMissing(`${scenario.name}: FAILED: ${await describeFailure(error)}\n`);
    return undefined;
  }
}
