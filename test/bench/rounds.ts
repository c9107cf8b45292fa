// Measures one row in interleaved rounds after a warm-up round. Brokers keep running between rounds so that their JIT
// stays warm.
import { setTimeout as delay } from 'node:timers/promises';
import { takeUnexpectedExits } from '../helpers/hub-process.ts';
import type { Bench, Probe, ProbeRun } from './probe.ts';
import { checkTargets, printLine, type Row, reportableResults, summarise } from './report.ts';
import { needsWarmUp, type Result } from './scenario.ts';
import { ATTEMPTS_MAX, repeatIfStolen, type Watched } from './stolen-time.ts';

const EXIT_EVENT_DELAY_MS = 200;

export interface RowContext {
  readonly suite: string;
  readonly bench: Bench;
  readonly rounds: number;
}

/** Throws if the hub fails. A failing peer is reported and skipped. */
export async function measureScenario(scenario: Probe, context: RowContext): Promise<Row> {
  const probeRun = await scenario.open(context.bench);
  try {
    const rounds = await runRounds(scenario, probeRun, context.rounds);
    return summariseRow(scenario, rounds, context);
  } finally {
    await probeRun.close();
  }
}

/** The error of a failed row, followed by the output of hubs that have exited. */
export async function describeFailure(error: unknown): Promise<string> {
  // A client may see its connection close before the hub's exit event arrives.
  await delay(EXIT_EVENT_DELAY_MS);
  return [error instanceof Error ? error.message : `${error}`, ...takeUnexpectedExits()].join('\n');
}

export type Round = Partial<Record<string, Result>>;

/** The measured rounds of each runner. */
type Rounds = Record<string, Watched<Result>[]>;

async function runRounds(scenario: Probe, { runners }: ProbeRun, rounds: number): Promise<Rounds> {
  const failed = new Set<string>();
  const all: Rounds = {};
  const lastRound = scenario.isOnce === true ? 1 : rounds;
  for (let round = needsWarmUp(scenario) ? 0 : 1; round <= lastRound; round++) {
    const results: Round = {};
    // A second attempt would not find a fresh broker.
    const attempts = round === 0 || scenario.isOnce === true ? 1 : ATTEMPTS_MAX;
    for (const [name, runner] of Object.entries(runners)) {
      if (failed.has(name)) continue;
      try {
        const watched = await repeatIfStolen(() => runner(results), attempts);
        results[name] = watched.result;
        if (round > 0) all[name] = [...(all[name] ?? []), watched];
      } catch (error) {
        if (name === 'hub') throw error;
        failed.add(name);
        printLine(`bench: ${name} was not measured: ${error instanceof Error ? error.message : error}`);
      }
    }
  }
  return all;
}

function summariseRow(scenario: Probe, rounds: Rounds, { suite }: RowContext): Row {
  const { name, metric, targets } = scenario;
  const hub = summarise(metric, resultsOf(rounds, 'hub'));
  const peers = Object.fromEntries(
    Object.keys(rounds)
      .filter((baseline) => baseline !== 'hub')
      .map((baseline) => [
        baseline,
        summarise(metric, resultsOf(rounds, baseline), resultsOf(rounds, 'hub')),
      ]),
  );
  const row = { suite, scenario: name, metric, hub, peers };
  return { ...row, bars: checkTargets(targets, row) };
}

const resultsOf = (rounds: Rounds, name: string): Result[] => reportableResults(rounds[name] ?? []);
