import { expect, it } from 'vitest';
import { keptTimeMs } from '../../../../protocols/mqtt/wire/records/arrival-time.ts';

const NOW_MS = Date.UTC(2026, 6, 1);
const HOUR_MS = 3_600_000;

it('keeps the time of a message that is more than ten seconds old', () => {
  const clock = { now: () => NOW_MS };
  expect([10_000, 10_001].map((ageMs) => keptTimeMs(clock, NOW_MS - ageMs))).toEqual([
    undefined,
    NOW_MS - 10_001,
  ]);
});

it('corrects the time of a message from before a step of the clock', () => {
  const clock = { now: () => NOW_MS, guard: { messageTime: (stampMs: number) => stampMs + 14 * HOUR_MS } };
  expect(keptTimeMs(clock, NOW_MS - 15 * HOUR_MS)).toBe(NOW_MS - HOUR_MS);
  expect(keptTimeMs(clock, NOW_MS - 14 * HOUR_MS)).toBeUndefined();
});

it('keeps no time from a clock that has never been set', () => {
  expect(keptTimeMs({ now: () => 7 * HOUR_MS }, HOUR_MS)).toBeUndefined();
});
