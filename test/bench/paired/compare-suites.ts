// `npm run bench -- SUITE --against CHECKOUT`: runs the rows of any suite on two builds in turns.
import { join } from 'node:path';
import { temporaryDirectory } from '../../helpers/hub-process.ts';
import type { Scenario } from '../probe.ts';
import { printLine } from '../report.ts';
import { METRICS } from '../scenario.ts';
import { formatNumber, median } from '../statistics.ts';
import { type SuiteName, selectScenarios } from '../suites.ts';
import { linkWithOwnTests, OWN_CHECKOUT } from './other-checkout.ts';
import { SuiteProcess } from './suite-process.ts';
import { type Pair, verdictOf } from './verdict.ts';

interface Options {
  readonly only: string;
  /** Minimum number of pairs before a clear verdict ends a row. */
  readonly rounds: number;
  /** No pair starts after a row has been measured for this long. */
  readonly seconds: number;
  readonly scale: number;
  readonly gib: number;
}

type Builds = readonly [own: SuiteProcess, other: SuiteProcess];

export async function compareSuites(
  suites: readonly SuiteName[],
  checkout: string,
  options: Options,
): Promise<void> {
  const { only, scale, gib } = options;
  const directory = temporaryDirectory();
  try {
    const linked = join(directory.path, 'checkout');
    linkWithOwnTests(checkout, linked);
    printLine(`this build / ${checkout}; above 1 this build is better (95% confidence interval)`);
    for (const suite of suites) {
      const scenarios = selectScenarios(suite, only);
      if (scenarios.length === 0) continue;
      const start = (root: string, name: string): SuiteProcess =>
        new SuiteProcess(root, { suite, directory: join(directory.path, `${suite}-${name}`), scale, gib });
      const builds: Builds = [start(OWN_CHECKOUT, 'a'), start(linked, 'b')];
      try {
        for (const scenario of scenarios) await compareRow(suite, scenario, builds, options);
      } finally {
        await Promise.all(builds.map((build) => build.stop()));
      }
    }
  } finally {
    directory.remove();
  }
}

async function compareRow(
  suite: SuiteName,
  scenario: Scenario,
  builds: Builds,
  options: Options,
): Promise<void> {
  const { name, metric } = scenario;
  try {
    const pairs = await measurePairs(scenario, builds, options);
    const { outcome, ratio } = verdictOf(metric, pairs);
    const interval =
      ratio && `${ratio.estimate.toFixed(2)} (${ratio.low.toFixed(2)} – ${ratio.high.toFixed(2)})`;
    const medians = [0, 1].map((side) => formatNumber(median(pairs.map((pair) => pair[side]!))));
    printLine(
      `${outcome.padEnd(8)}${(interval ?? '').padEnd(20)} ${suite}: ${name}: ${medians.join(' / ')} ${METRICS[metric]}, n = ${pairs.length}`,
    );
  } catch (error) {
    process.exitCode = 1;
    printLine(`FAILED  ${suite}: ${name}: ${error instanceof Error ? error.message : error}`);
  }
}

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
    return result[metric] ?? Number.NaN;
  };
  try {
    if (!isOnce) {
      for (const build of builds) await build.request({ type: 'open', row });
      if (!skipsWarmUp) for (const build of builds) await measure(build);
    }
    const pairs: Pair[] = [];
    const endMs = performance.now() + seconds * 1000;
    do {
      // The builds take turns to run first, so that a drift in the machine's speed favours neither.
      const values: [number, number] = [0, 0];
      for (const side of pairs.length % 2 === 0 ? [0, 1] : [1, 0])
        values[side] = await measure(builds[side]!);
      pairs.push(values);
    } while (
      performance.now() < endMs &&
      (pairs.length < rounds || verdictOf(metric, pairs).outcome === 'unclear')
    );
    return pairs;
  } finally {
    await Promise.all(builds.map((build) => build.request({ type: 'close' })));
  }
}
