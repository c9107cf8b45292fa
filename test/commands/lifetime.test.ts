import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { Lifetime } from '../../protocols/mqtt/fleet/commands/lifetime.ts';
import type { Cutoffs } from '../../protocols/port/hub.ts';
import { ArrivalClock } from '../../storage/clock/arrival-clock.ts';
import { GuardedClock } from '../../storage/clock/guarded-clock.ts';
import { TestClock } from '../helpers/clocks.ts';

const MINUTE_MS = 60_000;
const NOW = 200;

/** A stamp is the minute of its arrival. */
function lifetimeOf(current: Cutoffs, commandLifetimeMs: number, keptLifetimeMs: number | undefined) {
  const hub = {
    commandCutoffs: { current },
    clock: { now: () => NOW * MINUTE_MS, monotonic: () => 0 },
    arrivals: { timeOf: (stamp: number) => stamp * MINUTE_MS },
  };
  return new Lifetime(hub as never, { commandLifetimeMs, keptLifetimeMs });
}

it('expires a command from after the upgrade, although an older one was spared', () => {
  const lifetime = lifetimeOf({ upgrade: { stamp: 50, lifetimeMs: 0 } }, 0, undefined);
  const ended = [0, 50, 51, 140, 141, 200].map((stamp) => lifetime.hasEnded(stamp, false));
  expect(ended).toEqual([false, false, true, true, false, false]);
});

it('expires a command, although an older one seems younger because the clock was ahead', () => {
  const startMs = Date.UTC(2026, 0, 1);
  let minute = 0;
  const system = Object.assign(new TestClock(), {
    now: () => startMs + (minute >= 3 && minute < 10 ? minute + 30 : minute) * MINUTE_MS,
    monotonic: () => minute * MINUTE_MS,
  });
  const clock = new GuardedClock(system, { timeMs: startMs, corrections: [] });
  const arrivals = new ArrivalClock(clock);
  const stamps: number[] = [];
  for (; minute < 85; minute++) stamps.push(arrivals.next());
  const hub = { commandCutoffs: { current: {} }, clock, arrivals };
  const lifetime = new Lifetime(hub as never, { commandLifetimeMs: 0, keptLifetimeMs: 60 * MINUTE_MS });
  const ended = [5, 15, 30].map((index) => lifetime.hasEnded(stamps[index]!, false));
  expect(ended).toEqual([false, true, false]);
});

it('gives commands with the same stamp the lifetime of their own kind', () => {
  const lifetime = lifetimeOf({}, 0, 10 * MINUTE_MS);
  const ended = [false, false, true, true, false].map((isQueued) => lifetime.hasEnded(100, isQueued));
  expect(ended).toEqual([true, true, false, false, true]);
});

it('gives each command the same answer, whichever were asked about before', async () => {
  const stamp = fc.integer({ min: 0, max: NOW });
  const cutoff = fc.record({ stamp, lifetimeMs: fc.constant(MINUTE_MS) });
  const cutoffs = fc.record(
    { all: cutoff, kept: cutoff, default: cutoff, upgrade: cutoff },
    { requiredKeys: [] },
  );
  const durationMs = fc.constantFrom(0, 10 * MINUTE_MS, 100 * MINUTE_MS);
  const settings = fc.tuple(cutoffs, durationMs, fc.option(durationMs, { nil: undefined }));
  await fc.assert(
    fc.property(settings, fc.array(fc.tuple(stamp, fc.boolean()), { minLength: 8 }), (given, commands) => {
      const used = lifetimeOf(...given);
      for (const command of commands)
        expect(used.hasEnded(...command)).toBe(lifetimeOf(...given).hasEnded(...command));
    }),
    { seed: 1, numRuns: 500 },
  );
});
