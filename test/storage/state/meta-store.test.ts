// The MetaStore on LevelDB.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { openMetaDatabase } from '../../../storage/state/meta-database.ts';
import { createMetaStore, type MetaStore, openMetaStore } from '../../../storage/state/meta-store.ts';
import { describeMetaStore } from '../../helpers/meta-store-contract.ts';

let directory: string;
let store: MetaStore;

beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), 'polylog-meta-'));
  store = await openMetaStore(directory);
});

afterEach(async () => {
  await store.close();
  rmSync(directory, { recursive: true, force: true });
});

describeMetaStore('LevelDB', (name) => openMetaStore(`${directory}/${name}`));

test('a second open of the directory fails with locked', async () => {
  await expect(openMetaStore(directory)).rejects.toMatchObject({ code: 'locked' });
});

test('a failed write has an unknown outcome and advances no counter or revision', async () => {
  await store.close();
  const database = await openMetaDatabase(directory);
  vi.spyOn(database, 'write').mockRejectedValueOnce(new Error('no')).mockRejectedValueOnce(new Error('no'));
  store = await createMetaStore(database);
  const result = await store.transact({ put: [{ key: 'a', value: 1 }] });
  expect(result).toMatchObject({ outcome: 'unknown', cause: { code: 'io' } });
  await expect(store.allocate('ids', 10)).rejects.toMatchObject({ code: 'io' });
  expect(await store.allocate('ids', 10)).toBe(0);
  expect(await store.revision()).toBe(1);
});

test('revisions start at 1, and the first of several conflicting transactions applies', async () => {
  expect(await store.transact({ put: [{ key: 'a', value: 0 }] })).toEqual({
    outcome: 'applied',
    revision: 1,
  });
  const attempts = [1, 2, 3, 4].map((value) =>
    store.transact({ if: [{ key: 'a', revision: 1 }], put: [{ key: 'a', value }] }),
  );
  const outcomes = (await Promise.all(attempts)).map((result) => result.outcome);
  expect(outcomes).toEqual(['applied', 'refused', 'refused', 'refused']);
  expect((await store.get('a'))?.value).toBe(1);
});

test('the history for watches keeps only the latest of several large transactions', async () => {
  const put = Array.from({ length: 1000 }, (_, index) => ({ key: `user/${index}`, value: index }));
  await store.transact({ put });
  await store.transact({ put });
  expect(store.watch('', 0, () => {})).toBe('compacted');
  const seen = [];
  store.watch('', 1, (changes) => seen.push(changes.length));
  expect(seen).toEqual([1000]);
});
