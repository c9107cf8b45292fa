import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test, vi } from 'vitest';
import * as z from 'zod';
import { StoredMap } from '../../../src/hub/stored-map.ts';
import { openMetaStore } from '../../../storage/index.ts';

const directory = mkdtempSync(join(tmpdir(), 'polylog-stored-map-'));
const metaStore = await openMetaStore(directory);
const open = (prefix: string) =>
  StoredMap.open({ metaStore, prefix, entriesMax: 200, parse: z.number().parse });

afterAll(async () => {
  await metaStore.close();
  rmSync(directory, { recursive: true });
});

test('one of two concurrent writers wins, and both see its value', async () => {
  const maps = [await open('a/'), await open('a/')];
  for (const base of [10, 20]) {
    const results = await Promise.all(
      maps.map((map, index) => map.update(() => new Map([['ü /%', base + index]]))),
    );
    expect(results.map((result) => result?.error)).toEqual([undefined, 'conflict']);
    expect(maps.map((map) => map.entries.get('ü /%'))).toEqual([base, base]);
  }
});

test('splits a large update into transactions of under 128 operations, up to the entry limit', async () => {
  const map = await open('b/');
  const transact = vi.spyOn(metaStore, 'transact');
  await map.update(() => new Map(Array.from({ length: 200 }, (_, index) => [`${index}`, index])));
  expect(transact.mock.calls.map(([transaction]) => Object.values(transaction).flat().length)).toEqual([
    120, 120, 120, 40,
  ]);
  expect(await map.update(() => new Map([['more', 1]]))).toMatchObject({ error: 'limit' });
  expect((await open('b/')).entries.size).toBe(200);
});

test('refuses to open over a malformed entry', async () => {
  await metaStore.transact({ put: [{ key: 'd/key', value: 'text' }] });
  await expect(open('d/')).rejects.toThrow('d/key is malformed');
});
