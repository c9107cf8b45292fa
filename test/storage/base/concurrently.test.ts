// Bounded concurrency.
import { expect, test } from 'vitest';
import { mapConcurrently } from '../../../storage/base/concurrently.ts';
import { nextTurn } from '../../../storage/base/event-loop.ts';

test('preserves item order and respects the concurrency limit', async () => {
  let running = 0;
  let runningMax = 0;
  const doubled = await mapConcurrently([5, 1, 3, 0, 2], 2, async (turns) => {
    runningMax = Math.max(runningMax, ++running);
    for (let done = 0; done < turns; done++) await nextTurn();
    running--;
    return turns * 2;
  });
  expect(doubled).toEqual([10, 2, 6, 0, 4]);
  expect(runningMax).toBe(2);
});

test('starts no further calls after a failure', async () => {
  const started: number[] = [];
  const work = mapConcurrently([1, 2, 3, 4], 2, async (item) => {
    started.push(item);
    await nextTurn();
    if (item === 1) throw new Error('the first');
  });
  await expect(work).rejects.toThrow('the first');
  await nextTurn();
  expect(started).toEqual([1, 2]);
});
