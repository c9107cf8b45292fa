import { expect, it, vi } from 'vitest';
import { nextTurn } from '../../../storage/base/event-loop.ts';
import { EARLY_FLUSH_BYTES, EARLY_SHARED_FLUSH_BYTES } from '../../../storage/limits.ts';
import { FlushScheduler } from '../../../storage/write/flush-scheduler.ts';

it('starts bulk writes after their callback, and others at the end of the iteration', async () => {
  const scheduler = new FlushScheduler();
  const append = (bytes) => {
    const start = vi.fn();
    scheduler.schedule({ start });
    scheduler.onAppended(bytes);
    return start;
  };
  const counts = () => logs.map(({ mock }) => mock.calls.length);
  const logs = [append(EARLY_FLUSH_BYTES - 1)];
  await null;
  logs.push(append(EARLY_SHARED_FLUSH_BYTES - EARLY_FLUSH_BYTES));
  await null;
  logs.push(append(1));
  expect(counts()).toEqual([0, 0, 0]);
  await null;
  logs.push(append(1));
  await null;
  expect(counts()).toEqual([1, 1, 1, 0]);
  await nextTurn();
  expect(counts()).toEqual([1, 1, 1, 1]);
  const alone = append(EARLY_FLUSH_BYTES);
  const inSameCallback = append(1);
  await null;
  expect([alone.mock.calls.length, inSameCallback.mock.calls.length]).toEqual([1, 1]);
});
