// A probe is a scenario implemented in code, as opposed to a LoadScenario, which runs a load generator.
import type { Generators } from './generators.ts';
import type { Peer } from './peers.ts';
import type { LoadScenario, Measurement, Result } from './scenario.ts';

export interface Probe extends Measurement {
  open(bench: Bench): Promise<ProbeRun>;
}

export type Scenario = LoadScenario | Probe;

export const isProbe = (scenario: Scenario): scenario is Probe => 'open' in scenario;

/** Resources available to a probe. */
export interface Bench {
  readonly generators: Generators;
  /** An empty directory private to the probe. */
  readonly directory: string;
  /** A directory shared by all rows of the suite. */
  readonly suiteDirectory: string;
  /** Multiplier for counts and durations. */
  readonly scale: number;
  /** Size of the large log in GiB. */
  readonly gib: number;
  /** False in a comparison of builds. A row can then skip the set-up of its baselines, unless it sets `needsBaselines`. */
  readonly hasBaselines: boolean;
  /** Returns those of the named peers that are selected and available. */
  peers(...names: readonly string[]): Promise<readonly Peer[]>;
}

/** Takes one measurement. `round` holds the earlier results of the same round. */
export type Runner = (round: Readonly<Partial<Record<string, Result>>>) => Promise<Result>;

/** The runners of a row, executed in order in every round. `hub` is the subject; the others are baselines. */
export interface ProbeRun {
  readonly runners: Readonly<Record<string, Runner>>;
  /** Set if `hub` depends on the runners before it, and so cannot run alone. */
  readonly needsBaselines?: boolean;
  close(): Promise<void>;
}
