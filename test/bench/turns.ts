// Measures one row in interleaved rounds after a warm-up round. Brokers keep running between rounds so that their JIT
// stays warm. Every load run uses a new topic.
import { measureBaseline, measurePacedBaseline } from './baseline.ts';
import type { Generators } from './generators.ts';
import type { Target } from './peers.ts';
import { type Bench, isProbe, type Probing, type Scenario, type Way } from './probe.ts';
import { barResults, type Row, say, summarise } from './report.ts';
import { type Load, type LoadScenario, PLAIN_NODE, type Result } from './scenario.ts';

export interface Surroundings {
  readonly suite: string;
  /** The hub, then its peers. Empty in a suite of probes. */
  readonly targets: readonly Target[];
  readonly bench: Bench;
  readonly rounds: number;
  /** Earlier rows of this suite. */
  readonly rows: readonly Row[];
}

/** Throws if the hub fails. A failing peer is reported and skipped. */
export async function measureScenario(scenario: Scenario, surroundings: Surroundings): Promise<Row> {
  const probing = isProbe(scenario)
    ? await scenario.open(surroundings.bench)
    : openLoad(scenario, surroundings);
  try {
    const rounds = await runRounds(scenario, probing, surroundings.rounds);
    return summariseRow(scenario, rounds, surroundings);
  } finally {
    await probing.close();
  }
}

type Round = Partial<Record<string, Result>>;

async function runRounds(scenario: Scenario, { ways }: Probing, rounds: number): Promise<Round[]> {
  const failed = new Set<string>();
  const all: Round[] = [];
  for (let round = scenario.isOnce === true ? rounds : 0; round <= rounds; round++) {
    const results: Round = {};
    for (const [name, way] of Object.entries(ways)) {
      if (failed.has(name)) continue;
      try {
        results[name] = await way(results);
      } catch (error) {
        if (name === 'hub') throw error;
        failed.add(name);
        say(`bench: ${name} was not measured: ${error instanceof Error ? error.message : error}`);
      }
    }
    if (round > 0) all.push(results);
  }
  return all;
}

function summariseRow(scenario: Scenario, rounds: readonly Round[], { suite, rows }: Surroundings): Row {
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
  return { ...row, bars: barResults(targets, row, rows) };
}

const resultsOf = (rounds: readonly Round[], name: string): Result[] =>
  rounds.flatMap((round) => round[name] ?? []);

/** Orders the runners: variants (a throttled rate depends on them), plain Node, the hub, then its peers. */
function openLoad(scenario: LoadScenario, { suite, targets, bench, rows }: Surroundings): Probing {
  const { variants = {}, baseline, pace, notFor = [] } = scenario;
  const [hub] = targets;
  if (hub === undefined) throw new Error(`suite ${suite} has no brokers`);
  let runs = 0;
  const topic = (): string => `bench-${suite}-${rows.length}-${runs++}`;
  const records = Math.max(1, Math.round(scenario.records * bench.scale));
  const once = (load: PreparedLoad, target: Target): Promise<Result> =>
    measureOnce(load, { target, topic: topic(), records }, bench.generators);
  const ways: Record<string, Way> = {};
  for (const [name, variant] of Object.entries(variants)) ways[name] = () => once(variant, hub);
  if (baseline !== undefined) {
    ways[PLAIN_NODE] = async (round) =>
      pace === undefined
        ? measureBaseline(bench.directory, baseline, records)
        : measurePacedBaseline(bench.directory, baseline, records, throttledRate(pace, round));
  }
  for (const target of targets) {
    if (notFor.includes(target.name)) continue;
    ways[target.name] = async (round) => {
      const load =
        pace === undefined ? scenario : { ...scenario, load: throttled(scenario.load, pace, round) };
      return beyondFlush(await once(load, target), round[PLAIN_NODE]);
    };
  }
  return { ways, close: async () => undefined };
}

type PreparedLoad = Pick<LoadScenario, 'load' | 'prepare'>;

async function measureOnce(
  { load, prepare }: PreparedLoad,
  run: { readonly target: Target; readonly topic: string; readonly records: number },
  generators: Generators,
): Promise<Result> {
  // The fill is time-limited too, so read only as many records as it wrote.
  const filled = prepare === undefined ? undefined : await generators.run(prepare, run);
  return generators.run(load, { ...run, records: filled?.records ?? run.records });
}

type Throttle = NonNullable<LoadScenario['pace']>;

const throttled = (load: Load, pace: Throttle, round: Round): Load => ({
  ...load,
  args: [...load.args, '--rate', `${throttledRate(pace, round)}`],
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
