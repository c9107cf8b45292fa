import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { RedirectWriter } from '../../../protocols/mapping/redirect-writer.ts';
import { CacheFiles, nodeFileSystem } from '../../../storage/index.ts';
import { temporaryDirectory } from '../../helpers/hub-process.ts';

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

it.each([0, 3, 100])('reports a damaged file of %i bytes once, and no missing file', async (size) => {
  const { path, remove } = temporaryDirectory();
  onTestFinished(remove);
  const warn = vi.fn();
  const recover = () =>
    new RedirectWriter({ log: { warn } }, {}).recover(new CacheFiles(nodeFileSystem, path));
  await recover();
  expect(warn).not.toHaveBeenCalled();
  writeFileSync(join(path, 'redirects.cache'), Buffer.alloc(size));
  expect([await recover(), await recover()]).toEqual([[], []]);
  expect(warn.mock.calls).toEqual([['mapping-redirect-cache-damaged']]);
});
