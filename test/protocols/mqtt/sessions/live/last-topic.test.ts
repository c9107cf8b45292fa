import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { type LastTopic, rememberTopic } from '../../../../../protocols/mqtt/sessions/live/last-topic.ts';

it('two devices each get their latest topic back', async () => {
  const level = fc.constantFrom('readings', 'unit-1', 'unit-12', 'a', '', '😀', '😁', 'x'.repeat(300));
  const topic = fc.array(level, { minLength: 1, maxLength: 4 }).map((levels) => levels.join('/'));
  const publishes = fc.array(fc.tuple(fc.nat(1), topic, fc.constantFrom(0, 10_000)), { maxLength: 50 });
  await fc.assert(
    fc.property(publishes, (steps) => {
      const kept: LastTopic[] = [];
      const expected: string[] = [];
      for (const [device, name, pauseMs] of steps) {
        kept[device] = rememberTopic(kept[device], name, pauseMs);
        expected[device] = name;
        expect(kept.map(String)).toEqual(expected);
      }
    }),
  );
});

it('a device keeps one object for any number of sensors', () => {
  let kept: LastTopic = 'status/unit-1';
  const values = new Set<LastTopic>();
  for (let sensor = 0; sensor < 3000; sensor++) {
    kept = rememberTopic(kept, `readings/unit-1/sensor${sensor}`, 10_000);
    values.add(kept);
  }
  expect(values.size).toBe(2);
  expect(String(kept)).toBe('readings/unit-1/sensor2999');
});
