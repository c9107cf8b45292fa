// A probe is one row of a suite.
import type { Generators } from './generators.ts';
import type { Peer } from './peers.ts';
import type { Measurement, Result } from './scenario.ts';

export interface Probe extends Measurement {
  open(bench: Bench): Promise<ProbeRun>;
}

/** Resources available to a probe. */
export interface Bench {
  readonly generators: Generators;
  /** An empty directory private to the probe. */
  readonly directory: string;
  /** Multiplier for counts and durations. */
  readonly scale: number;
  /** Returns those of the named peers that are selected and available. */
  peers(...names: readonly string[]): Promise<readonly Peer[]>;
}

/** Takes one measurement. `round` holds the earlier results of the same round. */
export type Runner = (round: Readonly<Partial<Record<string, Result>>>) => Promise<Result>;

/** The runners of a row, executed in order in every round. `hub` is the subject; the others are baselines. */
export interface ProbeRun {
  readonly runners: Readonly<Record<string, Runner>>;
  close(): Promise<void>;
}
