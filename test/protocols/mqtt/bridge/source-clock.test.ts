import { expect, it } from 'vitest';
import { SourceClock } from '../../../../protocols/mqtt/sessions/publish/source-clock.ts';

const MINUTE_MS = 60_000;

/** Each message is its true time of departure, its time in transit, and how far the source's clock is behind. */
function estimates(messages: readonly (readonly [number, number, number])[]): number[] {
  const clock = new SourceClock();
  return messages.map(([atMs, transitMs, errorMs]) =>
    clock.observe(1e12 + atMs - errorMs, 1e12 + atMs + transitMs),
  );
}

it.each([0, 5 * MINUTE_MS, -840 * MINUTE_MS])('finds an error of %i ms behind a growing delay', (errorMs) => {
  const backlog = Array.from({ length: 150 }, (_, index) => [index, 250 * index, errorMs] as const);
  expect(new Set(estimates(backlog))).toEqual(new Set([errorMs]));
});

it('does not take a large message or a stalled link for a step of the clock', () => {
  expect(
    estimates([
      [0, 100, 0],
      [1, 5 * MINUTE_MS, 0],
      [5 * MINUTE_MS, 20_000, 0],
    ]),
  ).toEqual([0, 0, 0]);
});

it('trusts the clock once a message has crossed within ten seconds', () => {
  expect(
    estimates([
      [0, 30_000, 0],
      [30_000, 9000, 0],
      [30_001, 25_000, 0],
    ]),
  ).toEqual([30_000, 0, 0]);
});

it.each([5 * MINUTE_MS, -5 * MINUTE_MS, 30_000])('follows a step by %i ms, and the step back', (errorMs) => {
  for (const pauseMs of [1, 60 * MINUTE_MS])
    expect(
      estimates([
        [0, 0, 0],
        [pauseMs, 0, errorMs],
        [2 * pauseMs, 0, 0],
      ]),
    ).toEqual([0, errorMs, 0]);
});
