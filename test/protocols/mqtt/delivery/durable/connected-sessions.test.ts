// The periodic writes of connected sessions come in short slices, because messages wait for each.
import { beforeEach, expect, it } from 'vitest';
import {
  ConnectedSessions,
  SLICE_SESSIONS,
  SLICE_VISITS,
} from '../../../../../protocols/mqtt/delivery/durable/connected-sessions.ts';
import { TestClock } from '../../../../helpers/clocks.ts';
import { useWorkClock } from '../../../../helpers/work-turns.ts';

// These tests pass seconds within one turn of the event loop, so its budget must not run out.
beforeEach(() => void useWorkClock(() => 0));

/** The number of calls at each time. */
const slicesOf = (times: number[]) =>
  [...new Set(times)].map((time) => times.filter((other) => other === time).length);

function runFor(clock: TestClock, durationMs: number, stepMs = 1): void {
  for (let at = 0; at < durationMs; at += stepMs) clock.advance(stepMs);
}

it.each([
  [10, 1, 10],
  [100, 7, SLICE_SESSIONS],
  [1000, 8, 125],
])('writes %i changed sessions per second in %i flushes, each within a second', (rate, flushes, sizeMax) => {
  const clock = new TestClock();
  const sessions = new ConnectedSessions(clock);
  const [times, delays] = [[], []];
  for (let count = 0; count < rate; count++) {
    const changedAtMs = clock.monotonic();
    sessions.markDirty({
      flush() {
        times.push(clock.monotonic());
        delays.push(clock.monotonic() - changedAtMs);
      },
    });
    runFor(clock, 1000 / rate);
  }
  runFor(clock, 1000);
  const slices = slicesOf(times);
  expect([times.length, slices.length, Math.max(...slices)]).toEqual([rate, flushes, sizeMax]);
  expect(Math.max(...delays)).toBe(1000);
});

it('writes a busy session once per second, and not after it has left', () => {
  const clock = new TestClock();
  const sessions = new ConnectedSessions(clock);
  let writes = 0;
  const busy = { flush: () => writes++ };
  for (let at = 0; at < 3500; at += 10) {
    sessions.markDirty(busy);
    sessions.markDirty({ flush() {} });
    clock.advance(10);
  }
  sessions.delete(busy);
  runFor(clock, 2000, 10);
  expect(writes).toBe(3);
});

it.each([
  ['current', false, 3 * SLICE_VISITS, SLICE_VISITS],
  ['outdated', true, 200, SLICE_SESSIONS],
])('visits sessions with %s cursors in slices', (_, isOutdated, visits, sizeMax) => {
  const clock = new TestClock();
  const sessions = new ConnectedSessions(clock);
  const times = [];
  for (let count = 0; count < 3 * SLICE_VISITS; count++)
    sessions.add({ refresh: () => times.push(clock.monotonic()) > 0 && isOutdated });
  runFor(clock, 11_000, 10);
  expect([times.length, Math.max(...slicesOf(times))]).toEqual([2 * visits, sizeMax]);
});
