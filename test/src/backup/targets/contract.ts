// The behaviour that every backup target must have.
import { randomBytes, randomUUID } from 'node:crypto';
import { expect, test } from 'vitest';
import type { BackupTarget } from '../../../../src/backup/targets/index.ts';
import { freeBuffer } from '../../../../storage/base/free-buffer.ts';

export async function keysOf(target: BackupTarget, prefix = ''): Promise<string[]> {
  const keys = [];
  for await (const { key } of target.list(prefix)) keys.push(key);
  return keys;
}

/** @param shared returns a target that the tests share; each uses a prefix of its own */
export function targetContract(shared: () => BackupTarget): void {
  test('returns whole objects and ranges', async () => {
    const [target, key, bytes] = [shared(), `${randomUUID()}/a+b=c.pack`, randomBytes(600_000)];
    await target.put(key, bytes);
    expect((await target.get(key)).equals(bytes)).toBe(true);
    for (const [offset, length] of [
      [0, 1],
      [70_000, 100],
      [599_990, 100],
      [600_000, 5],
      [5, 0],
    ])
      expect(await target.get(key, { offset, length })).toEqual(bytes.subarray(offset, offset + length));
  });

  test.for(['first', ''])('never overwrites the object "%s"', async (content) => {
    const [target, key] = [shared(), randomUUID()];
    await target.put(key, Buffer.from(content));
    for (const other of [content, 'second'])
      await expect(target.put(key, Buffer.from(other))).rejects.toMatchObject({ code: 'exists' });
    expect(`${await target.get(key)}`).toBe(content);
  });

  test('stores no empty object in place of a freed buffer', async () => {
    const [target, key, bytes] = [shared(), randomUUID(), Buffer.alloc(10_000)];
    freeBuffer(bytes);
    await expect(target.put(key, bytes)).rejects.toThrow('a freed buffer is not used');
    expect(await keysOf(target, key)).toEqual([]);
  });

  test('lets exactly one of several writers of a key succeed', async () => {
    const [target, key] = [shared(), `${randomUUID()}/race`];
    const outcomes = await Promise.all(
      Array.from({ length: 8 }, (_, index) =>
        target.put(key, Buffer.from(`${index}`)).then(
          () => `${index}`,
          (error) => error.code,
        ),
      ),
    );
    expect(outcomes.filter((outcome) => outcome !== 'exists')).toEqual([`${await target.get(key)}`]);
  });

  test('lists by prefix, in byte order, with sizes and times', async () => {
    const [target, root] = [shared(), randomUUID()];
    const keys = ['A', 'a-b', 'a.b', 'a/b/c', 'a/d', 'a0', 'b'].map((key) => `${root}/${key}`);
    for (const key of keys.toReversed()) await target.put(key, Buffer.from(key));
    expect(await keysOf(target, root)).toEqual(keys);
    expect(await keysOf(target, `${root}/a`)).toEqual(keys.slice(1, -1));
    expect(await keysOf(target, `${root}/a/`)).toEqual(keys.slice(3, 5));
    expect(await keysOf(target, `${root}/none/`)).toEqual([]);
    for await (const { key, size, modifiedMs } of target.list(root)) {
      expect(size).toBe(key.length);
      expect(modifiedMs).toBeGreaterThan(Date.now() - 3_600_000);
    }
  });

  test('deletes idempotently, and reports a missing object', async () => {
    const [target, root] = [shared(), randomUUID()];
    await target.put(`${root}/a/b`, Buffer.from('x'));
    await target.delete(`${root}/a/b`);
    await target.delete(`${root}/a/b`);
    await expect(target.get(`${root}/a/b`)).rejects.toMatchObject({ code: 'missing' });
    expect(await keysOf(target, root)).toEqual([]);
    await target.put(`${root}/a/b`, Buffer.from('y'));
  });

  test('refuses invalid keys', async () => {
    const target = shared();
    for (const key of ['', '/a', '../a', 'a/../b', 'a//b', 'a/', '.a', 'a b', 'a?b', 'a\\b']) {
      for (const call of [
        () => target.put(key, Buffer.alloc(1)),
        () => target.get(key),
        () => target.delete(key),
      ])
        await expect(call()).rejects.toMatchObject({ code: 'invalid' });
    }
    await expect(keysOf(target, '../')).rejects.toMatchObject({ code: 'invalid' });
  });

  test('rejects with the reason of an aborted signal', async () => {
    const [target, key, reason] = [shared(), randomUUID(), new Error('stopping')];
    await expect(target.put(key, Buffer.alloc(1), AbortSignal.abort(reason))).rejects.toBe(reason);
    const controller = new AbortController();
    const reading = target.get(key, undefined, controller.signal);
    controller.abort(reason);
    await expect(reading).rejects.toBe(reason);
    expect(await keysOf(target, key)).toEqual([]);
  });
}
