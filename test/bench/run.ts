// Entry point of `npm run bench`; see docs/reference/benchmarks.md. Prints tables to stderr and JSON to stdout or a file.
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { keepDefaultIoThreads } from '../helpers/io-threads.ts';
import { printComparison } from './compare.ts';
import { Generators } from './generators.ts';
import { runGuard } from './guard/guard.ts';
import { measureLimits } from './limits.ts';
import { describeIoThreads, describeMachine } from './machine.ts';
import { compareCheckouts } from './paired/compare-checkouts.ts';
import { compareSuites } from './paired/compare-suites.ts';
import { type Broker, Peers, startHub } from './peers.ts';
import type { Bench, Scenario } from './probe.ts';
import { printLine, printRow, printSummary, type Row, type Run } from './report.ts';
import { describeFailure, measureScenario, missingGenerator } from './rounds.ts';
import { isSuite, type Selection, SUITES, type SuiteName, selectScenarios } from './suites.ts';

const USAGE = `usage: npm run bench [-- ${Object.keys(SUITES).join('|')}|guard|limits …] [options]
  --peers NAME,…   kafka, mosquitto, nats, aedes or none (default: all available)
  --only TEXT      run only rows whose name contains TEXT
  --rounds N       measured rounds (default: 5)
  --scale F        multiply counts and durations by F (0.02 for a quick run)
  --gib N          size of the large log in GiB (default: 1; the targets assume 10)
  --json FILE      write the results to FILE instead of stdout
  --compare FILE   compare with the results of an earlier run

usage: npm run bench -- [SUITE …] --against CHECKOUT [--only TEXT] [--rounds N] [--seconds N] [--scale F] [--gib N]
  Runs each row on this build and on the build in CHECKOUT in turns, and reports whether this build loses more than 5%.
  A row gets --rounds pairs, and more while its verdict is unclear. A ratio needs at least two.
  No extra pair starts after the row has run for --seconds (default: 60).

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
    against: { type: 'string' },
    seconds: { type: 'string', default: '60' },
    scale: { type: 'string', default: '1' },
    gib: { type: 'string', default: '1' },
    json: { type: 'string' },
    compare: { type: 'string' },
    help: { type: 'boolean', default: false },
  },
});
const rounds = Number(options.rounds);
const scale = Number(options.scale);
const gib = Number(options.gib);
const missing: string[] = [];

keepDefaultIoThreads();
await main();

async function main(): Promise<void> {
  if (positionals[0] === 'guard') return guard();
  if (positionals[0] === 'limits') return measureLimits({ only: options.only, json: options.json, scale });
  const [command, checkout] = positionals;
  const pairs = Number(options.pairs);
  if (command === 'compare' && checkout !== undefined && Number.isInteger(pairs) && pairs >= 2)
    return compareCheckouts({ checkout, only: new RegExp(options.only), pairs, settings: options.set });
  const suites = positionals.length > 0 ? positionals : Object.keys(SUITES);
  const seconds = Number(options.seconds);
  if (options.help || !suites.every(isSuite) || !(rounds >= 1 && scale > 0 && gib > 0 && seconds > 0)) {
    printLine(USAGE);
    process.exitCode = options.help ? 0 : 2;
    return;
  }
  const { against, only } = options;
  // A suite that cannot be imported must fail before the long run.
  const selection: Selection = new Map();
  for (const suite of suites) selection.set(suite, await selectScenarios(suite, only));
  if (against !== undefined) {
    if (options.json !== undefined || options.compare !== undefined || options.peers !== '')
      throw new Error('--against cannot be combined with --json, --compare or --peers.');
    if ([...selection.values()].flat().length === 0) throw new Error(`No row's name contains "${only}".`);
    return compareSuites(selection, against, { rounds, seconds, scale, gib });
  }
  const earlier = options.compare === undefined ? undefined : readRun(options.compare);
  const directory = temporaryDirectory();
  try {
    const generators = new Generators(directory.path, scale);
    await generators.build();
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
    for (const [suite, scenarios] of selection)
      rows.push(...(await measureSuite(suite, scenarios, { generators, peers, directory: directory.path })));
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

async function measureSuite(suite: SuiteName, wanted: readonly Scenario[], tools: Tools): Promise<Row[]> {
  if (wanted.length === 0) return [];
  const suiteDirectory = join(tools.directory, suite);
  mkdirSync(suiteDirectory);
  const brokers: Broker[] = [];
  try {
    if (SUITES[suite].hasBrokers) {
      brokers.push(await startHub(join(suiteDirectory, 'hub')));
      for (const peer of await tools.peers.ofSuite(suite)) brokers.push(await peer.start(suiteDirectory));
    }
    const rows: Row[] = [];
    for (const [index, scenario] of wanted.entries()) {
      const bench = benchOf(tools, suiteDirectory, index);
      const row = await measureRow(scenario, { suite, brokers, bench, rounds, rows });
      if (row !== undefined) rows.push(row);
    }
    return rows;
  } finally {
    for (const broker of brokers) await broker.stop();
  }
}

function benchOf({ generators, peers }: Tools, suiteDirectory: string, index: number): Bench {
  const directory = join(suiteDirectory, `row-${index}`);
  mkdirSync(directory);
  const named = (...names: readonly string[]) => peers.named(names);
  return { generators, directory, suiteDirectory, scale, gib, hasBaselines: true, peers: named };
}

/** Reports the reason and returns undefined if the row is skipped or fails. */
async function measureRow(
  scenario: Scenario,
  context: Parameters<typeof measureScenario>[1],
): Promise<Row | undefined> {
  const problem = missingGenerator(scenario, context.bench.generators);
  if (problem !== undefined) {
    reportMissing(`${scenario.name}: not measured: ${problem}\n`);
    return undefined;
  }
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
