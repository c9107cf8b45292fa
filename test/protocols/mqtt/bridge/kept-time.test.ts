import { expect, it } from 'vitest';
import { keptTime } from '../../../../protocols/mqtt/wire/records/arrival-time.ts';
import { GuardedClock } from '../../../../storage/clock/guarded-clock.ts';
import { TestClock } from '../../../helpers/clocks.ts';

const NOW_MS = Date.UTC(2026, 6, 1);
const HOUR_MS = 3_600_000;

/** A gateway that has just taken a reading. */
function gateway(skewMs: number) {
  const system = new TestClock(NOW_MS);
  system.skewMs = skewMs;
  system.bootedAtMs = NOW_MS - HOUR_MS;
  const clock = new GuardedClock(system, { timeMs: system.now(), corrections: [] });
  return { system, clock, stampMs: clock.now() };
}

it('keeps the time of a message that has waited for more than ten seconds', () => {
  const clock = { now: () => NOW_MS };
  expect([10_000, 10_001].map((ageMs) => keptTime(clock, NOW_MS - ageMs))).toEqual([
    undefined,
    { timeMs: NOW_MS - 10_001, waitedMs: 10_001 },
  ]);
});

it.each([14 * HOUR_MS, -14 * HOUR_MS])('does not count a step of the clock by %i ms as a wait', (stepMs) => {
  const { system, clock, stampMs } = gateway(-stepMs);
  system.skewMs = 0;
  expect(keptTime(clock, stampMs)).toBeUndefined();
  system.advance(15_000);
  expect(keptTime(clock, stampMs)?.waitedMs).toBe(15_000);
});

it('corrects the time of a message from before the first step after the boot', () => {
  const { system, clock, stampMs } = gateway(-14 * HOUR_MS);
  system.bootedAtMs = NOW_MS;
  system.advance(15_000);
  system.skewMs = 0;
  expect(keptTime(clock, stampMs)).toEqual({ timeMs: NOW_MS, waitedMs: 15_000 });
});

it("counts the machine's sleep as a wait", () => {
  const { system, clock, stampMs } = gateway(0);
  system.skewMs += 6 * HOUR_MS;
  system.bootedAtMs -= 6 * HOUR_MS;
  expect(keptTime(clock, stampMs)).toEqual({ timeMs: NOW_MS, waitedMs: 6 * HOUR_MS });
});

it('counts the downtime of the process as a wait', () => {
  const { system, clock, stampMs } = gateway(-14 * HOUR_MS);
  const { record } = clock;
  system.advance(2 * HOUR_MS);
  expect(keptTime(new GuardedClock(system, record), stampMs)?.waitedMs).toBe(2 * HOUR_MS);
});

it.each([
  ['its saved time', -6 * HOUR_MS + 30_000],
  ['1970', -NOW_MS],
  ['the right time', 0],
])('keeps only the time of a message from before a reboot with %s', (_title, skewMs) => {
  const { system, clock, stampMs } = gateway(0);
  system.advance(1);
  const { record } = clock;
  system.advance(6 * HOUR_MS);
  system.bootedAtMs = system.monotonic();
  system.skewMs = skewMs;
  const rebooted = new GuardedClock(system, record);
  system.advance(15_000);
  expect(keptTime(rebooted, stampMs)).toEqual({ timeMs: NOW_MS });
});

it('keeps only the wait on a clock that has never been set', () => {
  const { system, clock, stampMs } = gateway(HOUR_MS - NOW_MS);
  system.advance(15_000);
  expect(keptTime(clock, stampMs)).toEqual({ waitedMs: 15_000 });
});
