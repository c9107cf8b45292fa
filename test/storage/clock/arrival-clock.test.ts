import { expect, it } from 'vitest';
import { STAMPS_PER_MS } from '../../../storage/base/wall-time.ts';
import { ArrivalClock } from '../../../storage/clock/arrival-clock.ts';
import { parseClockRecord } from '../../../storage/clock/clock-file.ts';
import { GuardedClock } from '../../../storage/clock/guarded-clock.ts';
import { TestClock } from '../../helpers/clocks.ts';

const DAY_MS = 86_400_000;

it('follows the time, and shares a stamp until it is advanced', () => {
  const clock = new TestClock();
  const arrivals = new ArrivalClock(clock);
  const first = arrivals.shared();
  expect(first).toBe(clock.now() * STAMPS_PER_MS);
  expect(arrivals.shared()).toBe(first);
  arrivals.advance();
  expect([arrivals.shared(), arrivals.next(10), arrivals.shared()]).toEqual([
    first + 1,
    first + 2,
    first + 12,
  ]);
});

it('keeps pace with a peer whose clock is ahead, and returns to the time afterwards', () => {
  const clock = new TestClock();
  const arrivals = new ArrivalClock(clock);
  const peerStamp = (clock.now() + 30_000) * STAMPS_PER_MS;
  arrivals.observe(peerStamp);
  clock.advance(250);
  const stamp = arrivals.next();
  expect((stamp - peerStamp) / STAMPS_PER_MS).toBeCloseTo(247.5);
  expect(arrivals.timeOf(stamp)).toBe(clock.now());
  clock.advance(3_600_000);
  expect(arrivals.next()).toBe(clock.now() * STAMPS_PER_MS);
});

it('does not age earlier records when a peer was a month ahead, and recovers in two months', () => {
  const clock = new TestClock();
  const arrivals = new ArrivalClock(clock);
  const stamp = arrivals.next();
  arrivals.observe(stamp + 30 * DAY_MS * STAMPS_PER_MS);
  expect(arrivals.timeOf(stamp)).toBe(clock.now());
  for (let day = 0; day < 61; day++) {
    clock.advance(DAY_MS);
    arrivals.next();
  }
  expect(arrivals.latest).toBe(clock.now() * STAMPS_PER_MS);
});

it.each([
  ['set back', -DAY_MS, false],
  ['set to a wrong year', 3650 * DAY_MS, true],
  ['set beyond the safe integers', 100_000 * DAY_MS, false],
])('counts on when the clock is %s', (_name, jumpMs, isGuarded) => {
  let nowMs = Date.UTC(2026, 0, 1);
  const system = Object.assign(new TestClock(), { now: () => nowMs });
  const clock = isGuarded ? new GuardedClock(system, { timeMs: system.now(), corrections: [] }) : system;
  const arrivals = new ArrivalClock(clock);
  const before = arrivals.next();
  nowMs += jumpMs;
  expect(arrivals.next()).toBe(before + 1);
});

it.each(['accepted', 'undone'])('does not age the stamps of a long jump that is then %s', (outcome) => {
  const startMs = Date.UTC(2026, 0, 1);
  let nowMs = startMs;
  const system = Object.assign(new TestClock(), { now: () => nowMs });
  const clock = new GuardedClock(system, { timeMs: nowMs, corrections: [] });
  const arrivals = new ArrivalClock(clock);
  const before = arrivals.next();
  nowMs += 400 * DAY_MS;
  const during = arrivals.next();
  expect([arrivals.timeOf(before), arrivals.timeOf(during)]).toEqual([startMs, nowMs]);
  if (outcome === 'accepted') clock.accept();
  else nowMs = startMs;
  const restarted = new ArrivalClock(clock);
  restarted.lagging = parseClockRecord({ ...clock.record, laggingStamps: arrivals.lagging })!.laggingStamps;
  expect(restarted.timeOf(during)).toBe(nowMs);
  nowMs += 2 * DAY_MS;
  system.advance(2 * DAY_MS);
  expect(restarted.timeOf(during)).toBeLessThan(nowMs - DAY_MS);
});

/** Issues a stamp after each step, and returns the stamps with their true times. */
function issue(clock: TestClock, arrivals: ArrivalClock, count: number, stepMs: number, before = () => {}) {
  return Array.from({ length: count }, () => {
    clock.advance(stepMs);
    before();
    return { stamp: arrivals.next(), timeMs: clock.now() };
  });
}

function expectTimes(arrivals: ArrivalClock, issued: ReturnType<typeof issue>): void {
  const errors = issued.map(({ stamp, timeMs }) => arrivals.timeOf(stamp) - timeMs);
  expect(Math.min(...errors)).toBeGreaterThanOrEqual(-1);
  expect(Math.max(...errors)).toBeLessThanOrEqual(500);
}

it.each([0, 30_000, 7_200_000])(
  'knows the time of each stamp while a peer is %i ms ahead, and afterwards',
  (leadMs) => {
    const clock = new TestClock();
    const arrivals = new ArrivalClock(clock);
    const issued = [
      ...issue(clock, arrivals, 10, 1000),
      ...issue(clock, arrivals, 1000, 250, () => arrivals.observe((clock.now() + leadMs) * STAMPS_PER_MS)),
      ...issue(clock, arrivals, 3000, 10_000),
    ];
    expectTimes(arrivals, issued);
    expect(arrivals.leads.points?.length ?? 0).toBeLessThanOrEqual(leadMs === 0 ? 0 : 10);
  },
);

it('knows the time of the stamps that were issued since it saved their lead', () => {
  const clock = new TestClock();
  const arrivals = new ArrivalClock(clock);
  arrivals.observe((clock.now() + 7_200_000) * STAMPS_PER_MS);
  const saved = JSON.stringify({ timeMs: 0, corrections: [], stampLeads: arrivals.leads.points });
  const issued = issue(clock, arrivals, 100, 5000);
  const restarted = new ArrivalClock(clock);
  restarted.resumeLeads(parseClockRecord(JSON.parse(saved))!.stampLeads);
  restarted.observe(arrivals.latest);
  expectTimes(restarted, [...issued, ...issue(clock, restarted, 10, 1000)]);
});

it("does not age its peers' stamps when its own clock was behind", () => {
  const time = new TestClock();
  let errorMs = -7_200_000;
  const arrivals = new ArrivalClock(
    Object.assign(new TestClock(), { now: () => time.now() + errorMs, monotonic: () => time.monotonic() }),
  );
  const issued = issue(time, arrivals, 10, 250, () => arrivals.observe(time.now() * STAMPS_PER_MS));
  errorMs = 0;
  expectTimes(arrivals, [...issued, ...issue(time, arrivals, 10, 250)]);
});

it.each([undefined, null, '9', Number.NaN, 2 ** 60])('ignores %s from a peer', (value) => {
  const arrivals = new ArrivalClock(new TestClock());
  arrivals.observe(value);
  expect(arrivals.latest).toBe(0);
});
