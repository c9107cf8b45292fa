// Acquiring all permits of a semaphore.
import { describe, expect, it } from 'vitest';
import { nextTurn } from '../../../storage/base/event-loop.ts';
import { Semaphore } from '../../../storage/base/semaphore.ts';

describe('Semaphore.acquireAll', () => {
  it('blocks all callers, then resumes them in order within the limit', async () => {
    const semaphore = new Semaphore(2);
    const release = semaphore.acquireAll();
    const started: number[] = [];
    const finish: (() => void)[] = [];
    for (let index = 0; index < 4; index++) {
      void semaphore.run(async () => {
        started.push(index);
        await new Promise<void>((resolve) => finish.push(resolve));
      });
    }
    await nextTurn();
    expect(started).toEqual([]);
    release();
    await nextTurn();
    expect(started).toEqual([0, 1]);
    finish[0]?.();
    await nextTurn();
    expect(started).toEqual([0, 1, 2]);
  });

  it('requires an idle semaphore and a single release', async () => {
    const semaphore = new Semaphore(2);
    const release = semaphore.acquireAll();
    expect(() => semaphore.acquireAll()).toThrow('the semaphore is idle');
    release();
    expect(() => release()).toThrow('released only once');
    await semaphore.acquire();
    expect(() => semaphore.acquireAll()).toThrow('the semaphore is idle');
    semaphore.release();
    semaphore.acquireAll()();
  });
});
