import { expect, it } from 'vitest';
import { KeyedMutex } from '../../../storage/base/keyed-mutex.ts';

it('runs a synchronous task at once, unless an earlier task with its key is pending', async () => {
  const mutex = new KeyedMutex();
  expect([mutex.run('a', () => 1), mutex.isLocked('a')]).toEqual([1, false]);
  const failed = mutex.run('a', () => Promise.reject(new Error('failed')));
  const queued = mutex.run('a', () => 2);
  expect(mutex.run('b', () => 3)).toBe(3);
  await expect(failed).rejects.toThrow('failed');
  await expect(queued).resolves.toBe(2);
});

it('lets an enqueued task queue another behind itself, and reports the idle key once', async () => {
  const events = [];
  const mutex = new KeyedMutex((key) => events.push(`idle ${key}`));
  const outer = mutex.enqueue('a', async () => {
    void mutex.run('a', () => events.push('inner'));
    events.push('outer');
  });
  expect(events).toEqual([]);
  await outer;
  await mutex.pending.get('a');
  expect(events).toEqual(['outer', 'inner', 'idle a']);
});
