// Tests the comparison itself: its generated scripts must find the known faults of release 0.9.0.
import { expect, test } from 'vitest';
import { releasedProgram } from '../../release/released-program.ts';
import { FLEETS, withBrokers } from './brokers.ts';
import { check, describeOutcome, type Outcome, shrinkOutcome } from './check.ts';
import { generateScript } from './generate.ts';
import type { Fault } from './properties.ts';
import { messagesOf, wakeUpsOf, withoutUnwanted } from './script.ts';

const FAULTY_RELEASE = '02658e27';
const SEED_COUNT = 50;

const startsClean = ({ wakeUp }: Fault, { script }: Outcome) => wakeUpsOf(script)[wakeUp].start === 'clean';

/** Each recognises a fault among the results. None influences a script. */
const KNOWN_FAULTS: Record<string, (fault: Fault, outcome: Outcome) => boolean> = {
  'a waiting command prevails over a later one at QoS 0': ({ kind, message }) =>
    kind === 'stale' && message.qos === 0 && message.kind === 'plain',
  'a retained command arrives twice': ({ kind, message }) =>
    kind === 'repeated' && message.kind === 'retained',
  'a replaced or cleared retained command arrives': ({ kind, message }) =>
    kind === 'withdrawn' && message.kind === 'retained',
  'unwanted broadcasts block other commands': ({ kind }, { script }) => {
    const broadcastCount = ({ steps }) =>
      messagesOf(steps).filter(({ topic }) => topic.startsWith('all')).length;
    return kind === 'disturbed' && broadcastCount(script) - broadcastCount(withoutUnwanted(script)) > 256;
  },
};

test.each(Object.keys(FLEETS))('finds the faults of release 0.9.0 in the %s fleet', async (name) => {
  await withBrokers(await releasedProgram(FAULTY_RELEASE), FLEETS[name], async (brokers) => {
    const unfound = new Map(Object.entries(KNOWN_FAULTS));
    for (let seed = 1; seed <= SEED_COUNT && unfound.size > 0; seed++) {
      const outcome = await check(brokers, generateScript(seed));
      for (const [title, isKnown] of unfound) {
        if (!outcome.faults.some((fault) => startsClean(fault, outcome) && isKnown(fault, outcome))) continue;
        console.log(`Seed ${seed} shows that ${title}.`);
        unfound.delete(title);
      }
    }
    expect([...unfound.keys()]).toEqual([]);
  });
});

test('shrinks a failing script to the steps that cause its fault', async () => {
  const isSought = (fault: Fault, outcome: Outcome) =>
    fault.kind === 'repeated' && startsClean(fault, outcome);
  await withBrokers(await releasedProgram(FAULTY_RELEASE), FLEETS.default, async (brokers) => {
    let failing: Outcome;
    for (let seed = 1; seed <= SEED_COUNT; seed++) {
      failing = await check(brokers, generateScript(seed));
      if (failing.faults.some((fault) => isSought(fault, failing))) break;
    }
    const shrunk = await shrinkOutcome(brokers, failing, isSought);
    expect(failing.script.steps.length).toBeGreaterThan(4);
    expect(shrunk.script.steps, describeOutcome(shrunk)).toMatchObject([
      { action: 'publish', kind: 'retained', count: 1 },
      { action: 'wake' },
      { action: 'subscribe' },
      { action: 'sleep' },
    ]);
  });
});
