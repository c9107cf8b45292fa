// `npm run bench -- SUITE --against CHECKOUT`: runs the rows of any suite on two builds in turns.
import { join } from 'node:path';
import { OWN_CHECKOUT, temporaryDirectory } from '../../helpers/hub-process.ts';
import type { Scenario } from '../probe.ts';
import { printLine } from '../report.ts';
import { METRICS } from '../scenario.ts';
import { formatInterval, formatNumber, median } from '../statistics.ts';
import { type SuiteName, selectScenarios } from '../suites.ts';
import { linkWithOwnTests } from './other-checkout.ts';
import { SuiteProcess } from './suite-process.ts';
import { mayBecomeClear, type Pair, verdictOf } from './verdict.ts';

interface Options {
  readonly only: string;
  /** Minimum number of pairs before a clear verdict ends a row. */
  readonly rounds: number;
  /** No pair starts after a row has run for this long. */
  readonly seconds: number;
  readonly scale: number;
  readonly gib: number;
}

const PAIRS_MAX = 100;
/** Two processes of the same build can differ by 15% for as long as they run, so a row restarts its hubs. */
const PAIRS_PER_START = 3;

type Builds = readonly [own: SuiteProcess, other: SuiteProcess];

export async function compareSuites(
  suites: readonly SuiteName[],
  checkout: string,
  options: Options,
): Promise<void> {
  const { only, scale, gib } = options;
  const selected = await Promise.all(suites.map((suite) => selectScenarios(suite, only)));
  if (selected.flat().length === 0) throw new Error(`No row's name contains "${only}".`);
  const directory = temporaryDirectory();
  try {
    const linked = join(directory.path, 'checkout');
    linkWithOwnTests(checkout, linked);
    printLine(`this build / ${checkout}; above 1 this build is better (nominal 95% confidence interval)`);
    for (const [index, suite] of suites.entries()) {
      const start = (): Builds => [
        new SuiteProcess('this build', OWN_CHECKOUT, { suite, scale, gib }),
        new SuiteProcess(checkout, linked, { suite, scale, gib }),
      ];
      await compareSuite(suite, selected[index]!, start, options);
    }
  } finally {
    directory.remove();
  }
}

async function compareSuite(
  suite: SuiteName,
  scenarios: readonly Scenario[],
  start: () => Builds,
  options: Options,
): Promise<void> {
  let builds: Builds | undefined;
  const stop = async (): Promise<void> => {
    await Promise.all(builds?.map((build) => build.stop()) ?? []);
    builds = undefined;
  };
  for (const scenario of scenarios) {
    try {
      builds ??= start();
      printVerdict(suite, scenario, await measurePairs(scenario, builds, options));
    } catch (error) {
      process.exitCode = 1;
      printLine(`FAILED  ${suite}: ${scenario.name}: ${error instanceof Error ? error.message : error}`);
      // A failed row can leave hubs running. They end with the suite's processes.
      await stop();
    }
  }
  await stop();
}

function printVerdict(suite: SuiteName, { name, metric }: Scenario, pairs: readonly Pair[]): void {
  const { outcome, ratio } = verdictOf(metric, pairs);
  const interval = ratio && formatInterval(ratio, 2);
  const medians = [0, 1].map((side) => formatNumber(median(pairs.map((pair) => pair[side]!))));
  printLine(
    `${outcome.padEnd(8)}${(interval ?? '').padEnd(20)} ${suite}: ${name}: ${medians.join(' / ')} ${METRICS[metric]}, n = ${pairs.length}`,
  );
}

/** The builds take turns to run first, so that a drift in the machine's speed favours neither. */
const order = (pair: number): number[] => (pair % 2 === 0 ? [0, 1] : [1, 0]);

async function measurePairs(
  scenario: Scenario,
  builds: Builds,
  { rounds, seconds }: Options,
): Promise<Pair[]> {
  const { name: row, metric, isOnce, skipsWarmUp } = scenario;
  const measure = async (build: SuiteProcess): Promise<number> => {
    if (isOnce) await build.request({ type: 'open', row });
    const result = await build.request({ type: 'round' });
    if (isOnce) await build.request({ type: 'close' });
    const value = result[metric];
    // The IPC channel turns NaN and Infinity into null.
    if (typeof value !== 'number') throw new Error(`the result has no finite ${metric}`);
    return value;
  };
  // The replies also show that both processes have loaded the suite and compiled their generators.
  for (const build of builds) await build.request({ type: 'close' });
  const pairs: Pair[] = [];
  const endMs = performance.now() + seconds * 1000;
  do {
    if (!isOnce && pairs.length % PAIRS_PER_START === 0) {
      for (const build of builds) await build.request({ type: 'close' });
      for (const side of order(pairs.length)) await builds[side]!.request({ type: 'open', row });
      if (!skipsWarmUp) for (const side of order(pairs.length)) await measure(builds[side]!);
    }
    const values: [number, number] = [0, 0];
    for (const side of order(pairs.length)) values[side] = await measure(builds[side]!);
    pairs.push(values);
  } while (
    performance.now() < endMs &&
    pairs.length < PAIRS_MAX &&
    (pairs.length < rounds || mayBecomeClear(metric, pairs))
  );
  for (const build of builds) await build.request({ type: 'close' });
  return pairs;
}
