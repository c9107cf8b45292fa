// Generated scripts against Mosquitto and the files of `polylog init --fleet`.
import { aroundAll, describe, test } from 'vitest';
import { OWN_PROGRAM } from '../../helpers/hub-process.ts';
import { releasedProgram } from '../../release/released-program.ts';
import { modelSeeds } from '../model.ts';
import { type Brokers, FLEETS, withBrokers } from './brokers.ts';
import { check, describeOutcome, shrinkOutcome } from './check.ts';
import { generateScript } from './generate.ts';

/** A release's commit, or the path of a build's `main.cjs`. */
const chosen = process.env['POLYLOG_COMPARISON_PROGRAM'] ?? OWN_PROGRAM;
const program = /^[0-9a-f]+$/.test(chosen) ? await releasedProgram(chosen) : chosen;

/** Shrinking plays a script up to 150 times, so a run shrinks each kind of fault once. */
const shrunkKinds = new Set<string>();

describe.each([
  ...Object.entries(FLEETS).map(([name, fleet]) => [name, fleet, program] as const),
  ['clustered', FLEETS.default, undefined] as const,
])('the %s fleet', (name, fleet, script) => {
  let brokers: Brokers;
  aroundAll((runTests) =>
    withBrokers(script, fleet, (started) => {
      brokers = started;
      return runTests();
    }),
  );

  test.each(modelSeeds(200))('is no worse than Mosquitto with seed %i', async (seed) => {
    let outcome = await check(brokers, generateScript(seed));
    if (outcome.faults.length === 0) return;
    const sought = outcome.faults.find(({ kind }) => !shrunkKinds.has(kind))?.kind;
    if (sought !== undefined) {
      shrunkKinds.add(sought);
      outcome = await shrinkOutcome(brokers, outcome, ({ kind }) => kind === sought);
    }
    const command = `POLYLOG_COMMAND_FIRST=${seed} POLYLOG_COMMAND_RUNS=1 npm run test:comparison -- seeds -t ${name}`;
    const heading =
      sought === undefined ? `To shrink its script, run ${command}` : `To repeat it, run ${command}`;
    throw new Error(`Seed ${seed} fails. ${heading}\n${describeOutcome(outcome)}`);
  });
});
