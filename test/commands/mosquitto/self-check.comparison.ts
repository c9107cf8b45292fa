// Tests the comparison itself, against a hub that keeps no commands.
import { expect, test } from 'vitest';
import { OWN_PROGRAM } from '../../helpers/hub-process.ts';
import { FLEETS, withBrokers } from './brokers.ts';
import { check, describeOutcome, type Outcome, shrinkOutcome } from './check.ts';
import { generateScript } from './generate.ts';
import type { Fault } from './properties.ts';

const SEED_COUNT = 50;

test('finds a lost command, and shrinks the script to the steps that cause it', async () => {
  const isLost = ({ kind }: Fault) => kind === 'lost';
  await withBrokers(OWN_PROGRAM, { ...FLEETS.default, keepCommands: 'false' }, async (brokers) => {
    let failing: Outcome;
    for (let seed = 1; seed <= SEED_COUNT; seed++) {
      failing = await check(brokers, generateScript(seed));
      if (failing.faults.some(isLost)) break;
    }
    const shrunk = await shrinkOutcome(brokers, failing, isLost);
    expect(shrunk.faults.some(isLost)).toBe(true);
    expect(shrunk.script.steps.length).toBeLessThan(failing.script.steps.length);
    const published = shrunk.script.steps.filter(({ action }) => action === 'publish');
    expect(published, describeOutcome(shrunk)).toMatchObject([{ kind: 'plain', count: 1 }]);
  });
});
