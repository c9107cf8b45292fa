// Event loop delay sampling.
import { expect, it } from 'vitest';
import { EventLoopDelay, SAMPLE_MS, UNSCRAPED_SAMPLE_MS } from '../../../src/metrics/event-loop-delay.ts';
import { Histogram } from '../../../storage/base/histogram.ts';
import { TestClock } from '../../helpers/clocks.ts';

const BOUNDS_SECONDS = [0.001, 0.01, 0.1];

function startSampling(): { readonly clock: TestClock; readonly delay: EventLoopDelay; counts(): number[] } {
  const clock = new TestClock();
  const delay = new EventLoopDelay(clock, new Histogram(BOUNDS_SECONDS));
  return { clock, delay, counts: () => Array.from(delay.seconds.counts) };
}

it('records no delay when idle', () => {
  const { clock, counts } = startSampling();
  for (let sample = 0; sample < 3; sample++) clock.jump(UNSCRAPED_SAMPLE_MS);
  expect(counts()).toEqual([3, 0, 0, 0]);
});

it('records a stall once', () => {
  const { clock, delay, counts } = startSampling();
  clock.jump(UNSCRAPED_SAMPLE_MS + 50);
  clock.jump(UNSCRAPED_SAMPLE_MS);
  expect(counts()).toEqual([1, 0, 1, 0]);
  expect(delay.seconds.sum).toBeCloseTo(0.05);
});

it('accumulates across reads and stops on close', () => {
  const { clock, delay, counts } = startSampling();
  clock.jump(UNSCRAPED_SAMPLE_MS + 500);
  expect(counts()).toEqual([0, 0, 0, 1]);
  clock.jump(UNSCRAPED_SAMPLE_MS);
  expect(counts()).toEqual([1, 0, 0, 1]);
  delay.close();
  clock.jump(UNSCRAPED_SAMPLE_MS);
  expect(counts()).toEqual([1, 0, 0, 1]);
});

it('samples more often after the first scrape', () => {
  const { clock, delay, counts } = startSampling();
  clock.advance(3 * UNSCRAPED_SAMPLE_MS);
  expect(counts()).toEqual([3, 0, 0, 0]);
  delay.onScrape();
  clock.advance(UNSCRAPED_SAMPLE_MS + 5 * SAMPLE_MS);
  expect(counts()).toEqual([9, 0, 0, 0]);
});
