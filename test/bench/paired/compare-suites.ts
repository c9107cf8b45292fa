// `npm run bench -- SUITE --against CHECKOUT`: runs the rows of any suite on two builds in turns.
import { join } from 'node:path';
import { OWN_CHECKOUT, temporaryDirectory } from '../../helpers/hub-process.ts';
import { describeIoThreads } from '../machine.ts';
import type { Scenario } from '../probe.ts';
import { printLine } from '../report.ts';
import { METRICS, type Metric, needsWarmUp, type Result } from '../scenario.ts';
import { formatInterval, formatNumber, median } from '../statistics.ts';
import type { Selection, SuiteName } from '../suites.ts';
import { linkWithOwnTests } from './other-checkout.ts';
import { SuiteProcess } from './suite-process.ts';
import { mayBecomeClear, type Pair, verdictOf } from './verdict.ts';

interface Options {
  /** Minimum number of pairs. */
  readonly rounds: number;
  /** Beyond the minimum, no pair starts after a row has run for this long. */
  readonly seconds: number;
  readonly scale: number;
  readonly gib: number;
}

const PAIRS_MAX = 100;

type ResultPair = [own: Result, other: Result];
type Builds = readonly [own: SuiteProcess, other: SuiteProcess];

export async function compareSuites(selection: Selection, checkout: string, options: Options): Promise<void> {
  const { scale, gib } = options;
  const directory = temporaryDirectory();
  try {
    const linked = join(directory.path, 'checkout');
    linkWithOwnTests(checkout, linked);
    printLine(`this build / ${checkout}; above 1 this build is better (nominal 95% confidence interval)`);
    printLine(`I/O threads of this build: ${describeIoThreads()}; the other build has the same setting`);
    for (const [suite, scenarios] of selection) {
      const start = (): Builds => [
        new SuiteProcess('this build', OWN_CHECKOUT, { suite, scale, gib }),
        new SuiteProcess(checkout, linked, { suite, scale, gib }),
      ];
      await compareSuite(suite, scenarios, start, options);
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
      const results = await measurePairs(scenario, builds, options);
      for (const metric of [scenario.metric, ...(scenario.otherMetrics ?? [])])
        printVerdict(suite, scenario.name, metric, valuesOf(results, metric));
    } catch (error) {
      process.exitCode = 1;
      printLine(`FAILED  ${suite}: ${scenario.name}: ${error instanceof Error ? error.message : error}`);
      // A failed row can leave hubs running. They end with the suite's processes.
      await stop();
    }
  }
  await stop();
}

function valuesOf(pairs: readonly ResultPair[], metric: Metric): Pair[] {
  return pairs.map(([{ [metric]: own }, { [metric]: other }]) => {
    // The IPC channel turns NaN and Infinity into null.
    if (typeof own !== 'number' || typeof other !== 'number')
      throw new Error(`the result has no finite ${metric}`);
    return [own, other];
  });
}

function printVerdict(suite: SuiteName, name: string, metric: Metric, pairs: readonly Pair[]): void {
  const { outcome, ratio } = verdictOf(metric, pairs);
  const interval = ratio && formatInterval(ratio, 2);
  const medians = [0, 1].map((side) => formatNumber(median(pairs.map((pair) => pair[side]!))));
  printLine(
    `${outcome.padEnd(8)}${(interval ?? '').padEnd(20)} ${suite}: ${name}: ${medians.join(' / ')} ${METRICS[metric]}, n = ${pairs.length}`,
  );
}

/** Every value comes from new hubs, because two processes of one build can differ by 15% for as long as they run. */
async function measurePairs(
  scenario: Scenario,
  builds: Builds,
  { rounds, seconds }: Options,
): Promise<ResultPair[]> {
  const { name: row, metric } = scenario;
  const measure = async (build: SuiteProcess): Promise<Result> => {
    await build.request({ type: 'open', row });
    if (needsWarmUp(scenario)) await build.request({ type: 'round' });
    const result = await build.request({ type: 'round' });
    await build.request({ type: 'close' });
    return result;
  };
  // The replies show that both processes have loaded the suite and compiled their generators.
  for (const build of builds) await build.request({ type: 'close' });
  const pairs: ResultPair[] = [];
  const endMs = performance.now() + seconds * 1000;
  do {
    // The builds take turns to run first, so that a drift in the machine's speed favours neither.
    const values: ResultPair = [{}, {}];
    for (const side of pairs.length % 2 === 0 ? [0, 1] : [1, 0]) values[side] = await measure(builds[side]!);
    pairs.push(values);
  } while (
    pairs.length < rounds ||
    (performance.now() < endMs && pairs.length < PAIRS_MAX && mayBecomeClear(metric, valuesOf(pairs, metric)))
  );
  return pairs;
}
