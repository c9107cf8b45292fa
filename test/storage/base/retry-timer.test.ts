import { expect, test } from 'vitest';
import { type BackOff, backOffMs, RetryTimer } from '../../../storage/base/retry-timer.ts';
import { TestClock } from '../../helpers/clocks.ts';

function start(options: Partial<BackOff> = {}) {
  const clock = new TestClock(0);
  const timer = new RetryTimer(clock, { minMs: 100, maxMs: 500, ...options });
  const nextDelay = (): number => {
    const startMs = clock.monotonic();
    const times: number[] = [];
    timer.schedule(() => times.push(clock.monotonic()));
    clock.advance(1000);
    return times[0]! - startMs;
  };
  return { clock, timer, nextDelay };
}

test('doubles the delay up to the maximum, until it is reset', () => {
  const { timer, nextDelay } = start();
  expect(Array.from({ length: 5 }, nextDelay)).toEqual([100, 200, 400, 500, 500]);
  expect(timer.isPending).toBe(false);
  timer.reset();
  expect(nextDelay()).toBe(100);
});

test('jitter shortens a delay by less than half', () => {
  const { nextDelay } = start({ random: { below: (bound) => bound - 1 } });
  expect([nextDelay(), nextDelay()]).toEqual([51, 101]);
});

test('jitter draws from an integer bound, which crypto.randomInt requires', () => {
  expect(backOffMs({ minMs: 25, maxMs: 25, random: { below: (bound) => bound - 1 } }, 0)).toBe(13);
});

test('the maximum holds below the minimum, and after the doubling overflows', () => {
  expect(backOffMs({ minMs: 100, maxMs: 0 }, 0)).toBe(0);
  expect(backOffMs({ minMs: 100, maxMs: 500 }, 5000)).toBe(500);
});

test('keeps at most one retry', () => {
  const { clock, timer } = start();
  timer.schedule(() => {});
  timer.schedule(() => {});
  expect([clock.timerCount, timer.isPending]).toEqual([1, true]);
  timer.cancel();
  expect([clock.timerCount, timer.isPending]).toEqual([0, false]);
});
