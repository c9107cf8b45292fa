import { expect, test } from 'vitest';
import { nextAdvance } from '../../../protocols/records/advances.ts';
import { TestClock } from '../../helpers/clocks.ts';

test.each(['condition', 'timeout', 'signal'])(
  'a wait outlasts other advances, and leaves nothing behind once its %s ends it',
  async (cause) => {
    const clock = new TestClock();
    const listeners = new Set();
    const partition = {
      onAdvance(listener) {
        listeners.add(listener);
        return () => listeners.delete(listener);
      },
    };
    const controller = new AbortController();
    let highWatermark = 0;
    const advance = () => {
      highWatermark++;
      for (const listener of listeners) listener();
    };
    const wait = nextAdvance(clock, partition, 100, {
      until: () => highWatermark === 2,
      signal: controller.signal,
    });
    advance();
    expect([listeners.size, clock.timerCount]).toEqual([1, 1]);
    ({ condition: advance, timeout: () => clock.advance(100), signal: () => controller.abort() })[cause]();
    await wait;
    expect([listeners.size, clock.timerCount]).toEqual([0, 0]);
  },
);
