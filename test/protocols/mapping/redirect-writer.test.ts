import { expect, it, vi } from 'vitest';
import { RedirectWriter } from '../../../protocols/mapping/redirect-writer.ts';

it('reports a slow store only if a producer waits for it', async () => {
  const warn = vi.fn();
  // Every deadline passes at once, and the store never answers.
  const setTimer = (_delayMs, callback) => {
    queueMicrotask(callback);
    return { cancel() {} };
  };
  const writer = new RedirectWriter(
    { clock: { setTimer }, log: { warn } },
    { transact: () => new Promise(() => {}) },
  );
  writer.putInBackground('mark', 'all');
  await writer.put('entry', 'orders');
  expect(warn.mock.calls).toEqual([['mapping-redirect-not-stored', { topic: 'orders' }]]);
});
