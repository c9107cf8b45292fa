import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, it, vi } from 'vitest';
import { TargetWatch } from '../../../src/backup/target-watch.ts';
import { TestClock } from '../../helpers/clocks.ts';

const never = () => new Promise(() => {});

function start(read: () => Promise<unknown>) {
  const [clock, onError] = [new TestClock(), vi.fn()];
  const watch = new TargetWatch(clock, onError);
  watch.watch(read);
  async function pass(seconds: number): Promise<void> {
    for (let passed = 0; passed < seconds; passed += 10) {
      clock.advance(10_000);
      await nextTurn();
    }
  }
  return { watch, onError, pass };
}

it('reports a target that hangs within four minutes', async () => {
  const { watch, onError, pass } = start(never);
  await pass(240);
  expect([watch.error, onError.mock.calls.length]).toEqual(['the target does not answer', 1]);
});

it('tolerates a lost response, even if every second one is lost', async () => {
  let count = 0;
  const { onError, pass } = start(() => (count++ % 2 === 0 ? never() : Promise.resolve()));
  await pass(1800);
  expect([count, onError.mock.calls]).toEqual([20, []]);
});

it('ignores a read that fails after the target has taken a newer point', async () => {
  const { watch, onError, pass } = start(never);
  await pass(190);
  watch.watch(async () => {});
  await pass(600);
  expect([watch.error, onError.mock.calls]).toEqual([undefined, []]);
});
