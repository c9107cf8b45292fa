// Measures one row in interleaved rounds after a warm-up round. Brokers keep running between rounds so that their JIT
// stays warm. Every load run uses a new topic.
import { setTimeout as delay } from 'node:timers/promises';
import { takeUnexpectedExits } from '../helpers/hub-process.ts';
import { measureBaseline, measurePacedBaseline } from './baseline.ts';
import type { Generators } from './generators.ts';
import type { Broker } from './peers.ts';
import { type Bench, isProbe, type ProbeRun, type Runner, type Scenario } from './probe.ts';
import { checkTargets, printLine, type Row, summarise } from './report.ts';
import { type Load, type LoadScenario, needsWarmUp, PLAIN_NODE, type Result } from './scenario.ts';

const EXIT_EVENT_DELAY_MS = 200;

export interface RowContext {
  readonly suite: string;
  /** The hub, then its peers. Empty in a suite of probes. */
  readonly brokers: readonly Broker[];
  readonly bench: Bench;
  readonly rounds: number;
  /** Earlier rows of this suite. */
  readonly rows: readonly Row[];
}

/** Throws if the hub fails. A failing peer is reported and skipped. */
export async function measureScenario(scenario: Scenario, context: RowContext): Promise<Row> {
  const probeRun = await openScenario(scenario, context);
  try {
    const rounds = await runRounds(scenario, probeRun, context.rounds);
    return summariseRow(scenario, rounds, context);
  } finally {
    await probeRun.close();
  }
}

/** The reason why the row's load generator is unavailable, if it is. */
export function missingGenerator(scenario: Scenario, generators: Generators): string | undefined {
  return isProbe(scenario) ? undefined : generators.missing(scenario.load.generator);
}

export async function openScenario(scenario: Scenario, context: RowContext): Promise<ProbeRun> {
  return isProbe(scenario) ? scenario.open(context.bench) : openLoad(scenario, context);
}

/** The error of a failed row, followed by the output of hubs that have exited. */
export async function describeFailure(error: unknown): Promise<string> {
  // A client may see its connection close before the hub's exit event arrives.
  await delay(EXIT_EVENT_DELAY_MS);
  return [error instanceof Error ? error.message : `${error}`, ...takeUnexpectedExits()].join('\n');
}

export type Round = Partial<Record<string, Result>>;

async function runRounds(scenario: Scenario, { runners }: ProbeRun, rounds: number): Promise<Round[]> {
  const failed = new Set<string>();
  const all: Round[] = [];
  const lastRound = scenario.isOnce === true ? 1 : rounds;
  for (let round = needsWarmUp(scenario) ? 0 : 1; round <= lastRound; round++) {
    const results: Round = {};
    for (const [name, runner] of Object.entries(runners)) {
      if (failed.has(name)) continue;
      try {
        results[name] = await runner(results);
      } catch (error) {
        if (name === 'hub') throw error;
        failed.add(name);
        printLine(`bench: ${name} was not measured: ${error instanceof Error ? error.message : error}`);
      }
    }
    if (round > 0) all.push(results);
  }
  return all;
}

function summariseRow(scenario: Scenario, rounds: readonly Round[], { suite, rows }: RowContext): Row {
  const { name, metric, targets } = scenario;
  const hub = summarise(metric, resultsOf(rounds, 'hub'));
  const peers = Object.fromEntries(
    [...new Set(rounds.flatMap((round) => Object.keys(round)))]
      .filter((baseline) => baseline !== 'hub')
      .map((baseline) => [
        baseline,
        summarise(metric, resultsOf(rounds, baseline), resultsOf(rounds, 'hub')),
      ]),
  );
  const series = rounds.at(-1)?.['hub']?.series;
  const row = { suite, scenario: name, metric, hub, peers, ...(series === undefined ? {} : { series }) };
  return { ...row, bars: checkTargets(targets, row, rows) };
}

const resultsOf = (rounds: readonly Round[], name: string): Result[] =>
  rounds.flatMap((round) => round[name] ?? []);

/** Orders the runners: variants (a throttled rate depends on them), plain Node, the hub, then its peers. */
function openLoad(scenario: LoadScenario, { suite, brokers, bench, rows }: RowContext): ProbeRun {
  const { variants = {}, baseline, throttle, skipPeers = [] } = scenario;
  const [hub] = brokers;
  if (hub === undefined) throw new Error(`suite ${suite} has no brokers`);
  let runs = 0;
  const topic = (): string => `bench-${suite}-${rows.length}-${runs++}`;
  const records = Math.max(1, Math.round(scenario.records * bench.scale));
  const once = (load: PreparedLoad, broker: Broker): Promise<Result> =>
    measureOnce(load, { broker, topic: topic(), records }, bench.generators);
  const runners: Record<string, Runner> = {};
  for (const [name, variant] of Object.entries(variants)) runners[name] = () => once(variant, hub);
  if (baseline !== undefined) {
    runners[PLAIN_NODE] = async (round) =>
      throttle === undefined
        ? measureBaseline(bench.directory, baseline, records)
        : measurePacedBaseline(bench.directory, baseline, records, throttledRate(throttle, round));
  }
  for (const broker of brokers) {
    if (skipPeers.includes(broker.name)) continue;
    runners[broker.name] = async (round) => {
      const load =
        throttle === undefined ? scenario : { ...scenario, load: throttled(scenario.load, throttle, round) };
      return beyondFlush(await once(load, broker), round[PLAIN_NODE]);
    };
  }
  return { runners, needsBaselines: throttle !== undefined, close: async () => undefined };
}

type PreparedLoad = Pick<LoadScenario, 'load' | 'prepare'>;

async function measureOnce(
  { load, prepare }: PreparedLoad,
  run: { readonly broker: Broker; readonly topic: string; readonly records: number },
  generators: Generators,
): Promise<Result> {
  // The fill is time-limited too, so read only as many records as it wrote.
  const filled = prepare === undefined ? undefined : await generators.run(prepare, run);
  return generators.run(load, { ...run, records: filled?.records ?? run.records });
}

type Throttle = NonNullable<LoadScenario['throttle']>;

const throttled = (load: Load, throttle: Throttle, round: Round): Load => ({
  ...load,
  args: [...load.args, '--rate', `${throttledRate(throttle, round)}`],
});

/** Records per second. */
function throttledRate({ of, share }: Throttle, round: Round): number {
  const reached = round[of]?.recordsPerSecond;
  if (reached === undefined) throw new Error(`the rate depends on "${of}", which was not measured`);
  return Math.max(1, Math.round(reached * share));
}

/** Adds the p99 latency in excess of the plain Node baseline. */
function beyondFlush(result: Result, plain: Result | undefined): Result {
  if (result.p99Ms === undefined || plain?.p99Ms === undefined) return result;
  return { ...result, p99BeyondFlushMs: Math.max(0, result.p99Ms - plain.p99Ms) };
}
