// Changes users, passwords, rules and devices through every interface, restores earlier points, and compares every protocol with a model.
import { onTestFailed, test } from 'vitest';
import { SeededRandom } from '../../../simulation/random.ts';
import { AREAS, Model, NAMES } from './model.ts';
import { expectLogins, expectReads, expectSubscriptions } from './probes.ts';
import { Site } from './site.ts';
import { publish, takePoint, takeStep } from './steps.ts';

const FIRST = Number(process.env.POLYLOG_ACCESS_FIRST ?? 1);
const RUNS = Number(process.env.POLYLOG_ACCESS_RUNS ?? 1);
const STEPS = 50;

test.each(Array.from({ length: RUNS }, (_, index) => FIRST + index))(
  'every protocol agrees on logins and reads after each change of seed %i',
  async (seed) => {
    const model = new Model();
    const site = await Site.open(model);
    const world = { site, model, random: new SeededRandom(seed), points: [] };
    const steps: string[] = [];
    onTestFailed(() => console.error(steps.join('\n')));
    for (const area of AREAS) await publish(world, area, true);
    await takePoint(world);
    while (steps.length < STEPS) {
      steps.push(await takeStep(world));
      await Promise.all(NAMES.map((name) => expectLogins(site, model, name)));
      const readers = NAMES.filter((name) => model.users.get(name)?.passwords.PLAIN !== undefined);
      await Promise.all(readers.map((name) => expectReads(site, model, name)));
      await expectSubscriptions(site, model, readers, `step ${steps.length}`);
    }
  },
  180_000,
);
