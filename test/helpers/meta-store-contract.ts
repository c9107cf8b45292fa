// The behaviour that every MetaStore, and every ClusterStore, must have.
import { randomUUID } from 'node:crypto';
import { afterEach, assert, beforeEach, describe, expect, onTestFinished, test } from 'vitest';
import type { ClusterStore } from '../../src/cluster/etcd/cluster-store.ts';
import { StoredMap } from '../../src/hub/stored-map.ts';
import type { MetaChange, MetaStore } from '../../storage/index.ts';

/** Opens the store of this name, which is empty the first time. */
type Open<Store> = (name: string) => Promise<Store>;

/** Writes a key unconditionally and returns its revision. */
export async function put(store: MetaStore, key: string, value: unknown): Promise<number> {
  const result = await store.transact({ put: [{ key, value }] });
  if (result.outcome === 'unknown') throw result.cause;
  assert(result.outcome === 'applied');
  return result.revision;
}

export const nextChange = (store: ClusterStore): Promise<readonly MetaChange[]> =>
  new Promise((resolve) => store.onChange(resolve));

export const openNumberMap = (metaStore: MetaStore): Promise<StoredMap<number>> =>
  StoredMap.open({ metaStore, prefix: 'map/', entriesMax: 200, parse: Number });

export function describeMetaStore(title: string, open: Open<MetaStore>): void {
  describe(`MetaStore on ${title}`, () => {
    let name: string;
    let store: MetaStore;
    const reopen = async () => {
      await store.close();
      store = await open(name);
    };
    beforeEach(async () => {
      name = randomUUID();
      store = await open(name);
    });
    afterEach(() => store.close());

    test('a put is read back with the revision of its transaction, after a restart too', async () => {
      const base = await store.revision();
      expect(await put(store, 'topic/a', { ü: null })).toBe(base + 1);
      expect(await put(store, 'topic/b', [2])).toBe(base + 2);
      await reopen();
      expect(await store.get('topic/a')).toEqual({ key: 'topic/a', value: { ü: null }, revision: base + 1 });
      expect(await store.revision()).toBe(base + 2);
      expect(await store.get('topic/c')).toBeUndefined();
    });

    test('list returns the entries of a prefix in key order', async () => {
      const keys = ['topic/b', 'topic', 'topic/a~', 'topics/x', 'topic/a'];
      await store.transact({ put: keys.map((key) => ({ key, value: key })) });
      expect((await store.list('topic/')).map(({ key }) => key)).toEqual(['topic/a', 'topic/a~', 'topic/b']);
    });

    test('a transaction whose conditions hold applies as a whole', async () => {
      const revision = await put(store, 'a', 1);
      const result = await store.transact({
        if: [
          { key: 'a', revision },
          { key: 'b', absent: true },
        ],
        put: [{ key: 'b', value: 2 }],
        delete: ['a'],
      });
      expect(result).toEqual({ outcome: 'applied', revision: revision + 1 });
      expect(await store.list('')).toEqual([{ key: 'b', value: 2, revision: revision + 1 }]);
    });

    test('a refused transaction names the failed condition and changes nothing', async () => {
      const revision = await put(store, 'a', 1);
      for (const condition of [
        { key: 'a', revision: revision + 7 },
        { key: 'a', absent: true } as const,
        { key: 'gone', revision },
        { key: 'gone', revision: 0 },
      ]) {
        const result = await store.transact({
          if: [{ key: 'c', absent: true }, condition],
          put: [{ key: 'c', value: 3 }],
          delete: ['a'],
        });
        expect(result).toEqual({ outcome: 'refused', key: condition.key });
      }
      expect(await store.list('')).toEqual([{ key: 'a', value: 1, revision }]);
      expect(await store.revision()).toBe(revision);
    });

    test('exactly one of several transactions conditional on the same revision applies', async () => {
      const revision = await put(store, 'a', -1);
      const attempts = [0, 1, 2, 3].map((value) =>
        store.transact({ if: [{ key: 'a', revision }], put: [{ key: 'a', value }] }),
      );
      const outcomes = (await Promise.all(attempts)).map(({ outcome }) => outcome);
      expect(outcomes.toSorted()).toEqual(['applied', 'refused', 'refused', 'refused']);
      expect((await store.get('a'))?.value).toBe(outcomes.indexOf('applied'));
    });

    test('allocated blocks never overlap, concurrently and across restarts', async () => {
      const first = await Promise.all([
        store.allocate('ids', 1000),
        store.allocate('ids', 10),
        store.allocate('other', 5),
      ]);
      await reopen();
      expect([...first, await store.allocate('ids', 1)]).toEqual([0, 1000, 0, 1010]);
    });

    test('a watch sees the changes after its revision, including deletions, until it is closed', async () => {
      const base = await store.revision();
      await put(store, 'topic/a', 1);
      await put(store, 'other', 1);
      await store.revision();
      const seen: (readonly MetaChange[])[] = [];
      const watch = store.watch('topic/', base, (changes) => seen.push(changes));
      assert(watch !== 'compacted');
      await store.transact({ put: [{ key: 'topic/b', value: 2 }], delete: ['topic/a'] });
      await watch.sync?.();
      watch.close();
      await put(store, 'topic/c', 3);
      await store.revision();
      expect(seen).toEqual([
        [{ key: 'topic/a', value: 1, revision: base + 1 }],
        [
          { key: 'topic/b', value: 2, revision: base + 3 },
          { key: 'topic/a', value: undefined, revision: base + 3 },
        ],
      ]);
    });

    test('a watch from before the retained history returns compacted', async () => {
      const revision = await put(store, 'a', 1);
      await reopen();
      expect(store.watch('', revision - 1, () => {})).toBe('compacted');
      expect(store.watch('', revision, () => {})).not.toBe('compacted');
    });

    test('a StoredMap reflects an update of several transactions when it resolves', async () => {
      const map = await openNumberMap(store);
      const entries = new Map(Array.from({ length: 130 }, (_, index) => [`ü ${index}`, index]));
      expect(await map.update(() => entries)).toBeUndefined();
      expect(map.entries).toEqual(entries);
    });

    test('an invalid key is rejected, and a transaction after close has an unknown outcome', async () => {
      await expect(put(store, 'a b', 1)).rejects.toThrow('invalid meta key');
      await store.close();
      expect(await store.transact({ put: [{ key: 'a', value: 1 }] })).toMatchObject({ outcome: 'unknown' });
      await expect(store.get('a')).rejects.toMatchObject({ code: 'closed' });
    });
  });
}

export function describeClusterStore(title: string, open: Open<ClusterStore>): void {
  describeMetaStore(title, open);
  describe(`ClusterStore on ${title}`, () => {
    let name: string;
    let first: ClusterStore;
    let second: ClusterStore;
    const join = async (storeName = name) => {
      const store = await open(storeName);
      onTestFinished(() => store.close());
      return store;
    };
    const numbered = (from: number, length: number) =>
      Array.from({ length }, (_, index) => ({ key: `n/${from + index}`, value: index }));
    beforeEach(async () => {
      name = randomUUID();
      [first, second] = await Promise.all([join(), join()]);
    });

    test("sync includes other nodes' writes and excludes other clusters' writes", async () => {
      const revision = await put(first, 'a', 1);
      const latest = await put(await join(`${name}-2`), 'b', 2);
      expect(await second.sync()).toBe(true);
      expect(second.cachedList('')).toEqual([{ key: 'a', value: 1, revision }]);
      expect(second.cachedRevision).toBe(latest);
    });

    test('a list of several pages is complete', async () => {
      for (let from = 0; from < 1024; from += 128) await first.settle({ put: numbered(from, 128) });
      expect(first.cachedList('n/')).toHaveLength(1024);
      expect((await join()).cachedList('')).toEqual(first.cachedList(''));
    });

    test('settle rejects a transaction that can never apply', async () => {
      await expect(first.settle({ put: numbered(0, 129) })).rejects.toThrow('too many operations');
    });

    test('nodes allocate disjoint blocks', async () => {
      const starts = await Promise.all(
        [first, second, first, second].map((store) => store.allocate('ids', 2)),
      );
      expect(starts.toSorted()).toEqual([0, 2, 4, 6]);
    });

    test('revoking a lease deletes its keys and refuses later writes under it', async () => {
      const lease = await first.grantLease(30_000, () => expect.unreachable());
      const register = () => first.settle({ lease, put: [{ key: 'live/1', value: 1 }] });
      expect(await register()).toMatchObject({ outcome: 'applied' });
      await lease.revoke();
      expect(await register()).toEqual({ outcome: 'refused', key: 'lease' });
      expect(first.cached('live/1')).toBeUndefined();
    });

    test('only the lease that is no longer renewed expires', async () => {
      for (const [store, key, ttlMs] of [
        [first, 'renewed', 3000],
        [second, 'abandoned', 4000],
      ] as const)
        await store.settle({ lease: await store.grantLease(ttlMs, () => {}), put: [{ key, value: 1 }] });
      await first.sync();
      await second.close();
      expect(await nextChange(first)).toMatchObject([{ key: 'abandoned', value: undefined }]);
      // Otherwise its expiry would raise the revision during a later test.
      await first.settle({ delete: ['renewed'] });
    });
  });
}
