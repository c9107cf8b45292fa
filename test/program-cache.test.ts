// The cache of the interoperability and cluster suites, which parallel processes fill.
import { readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { temporaryDirectory } from './helpers/hub-process.ts';
import { ensureCached } from './interop/cache.ts';

function emptyCache() {
  const { path, remove } = temporaryDirectory();
  onTestFinished(remove);
  return { root: path, entry: join(path, 'jars') };
}

test('a build that overlaps another leaves one complete entry', async () => {
  const { root, entry } = emptyCache();
  const build = (meanwhile?: () => Promise<string | undefined>) =>
    ensureCached(entry, async (partial) => {
      writeFileSync(join(partial, 'first'), '');
      const problem = await meanwhile?.();
      writeFileSync(join(partial, 'second'), '');
      return problem;
    });
  expect(await build(build)).toBeUndefined();
  expect(readdirSync(root, { recursive: true }).sort()).toEqual(['jars', 'jars/first', 'jars/second']);
});

test('a failed build reports its reason and leaves nothing', async () => {
  const { root, entry } = emptyCache();
  expect(await ensureCached(entry, async () => 'offline')).toBe('offline');
  await expect(ensureCached(entry, () => Promise.reject(new Error('broken')))).rejects.toThrow('broken');
  expect(readdirSync(root)).toEqual([]);
});
