// Old points, the number of objects, and generations.
import fs from 'node:fs';
import { describe, expect, it } from 'vitest';
import { pointName } from '../../../../src/backup/points/object-names.ts';
import { expiredPoints } from '../../../../src/backup/points/pruning.ts';
import { polylog } from '../../../helpers/volume-pool.ts';
import {
  BackedUpHub,
  backupToml,
  DAY_MS,
  FEW_DEAD_BYTES,
  HOUR_MS,
  listPoints,
  MemoryTarget,
  MINUTE_MS,
  newDirectory,
  restoredValues,
  restoreHub,
  run,
  succeed,
  URL,
} from './fixture.ts';

const KEEP_A_DAY = backupToml('keep = "1d"');

async function write(node: BackedUpHub, ...values: string[]): Promise<string> {
  await node.append('a', values);
  return node.point();
}

describe('old points', () => {
  it('thins a month of one-minute points to a few hundred, with the documented spacing', () => {
    const keepMs = 30 * DAY_MS;
    const nowMs = 40 * DAY_MS;
    let points = [];
    for (let uptimeMs = 0; uptimeMs <= nowMs; uptimeMs += MINUTE_MS) {
      points.push(pointName({ generation: 'g', sequence: uptimeMs, timeMs: 0, uptimeMs }, 'w'));
      if (uptimeMs % HOUR_MS > 0) continue;
      const expired = new Set(expiredPoints(points, uptimeMs, keepMs));
      points = points.filter((point) => !expired.has(point));
    }
    expect(points.length).toBeLessThan(320);
    expect(nowMs - points[0].uptimeMs).toBeGreaterThanOrEqual(keepMs);
    expect(nowMs - points[1].uptimeMs).toBeLessThanOrEqual(keepMs);
    for (const [index, { uptimeMs }] of points.slice(1).entries()) {
      const ageMs = nowMs - uptimeMs;
      const spacingMs =
        ageMs < 59 * MINUTE_MS
          ? MINUTE_MS
          : ageMs < 5.9 * HOUR_MS
            ? 5 * MINUTE_MS
            : ageMs < 6.9 * DAY_MS
              ? HOUR_MS
              : DAY_MS;
      expect(uptimeMs - points[index].uptimeMs, `at an age of ${ageMs} ms`).toBeLessThanOrEqual(spacingMs);
    }
  });

  it('keeps a deleted topic for `keep`, whatever the wall clock says, and then frees its space', async () => {
    const target = new MemoryTarget(FEW_DEAD_BYTES);
    const node = await new BackedUpHub(KEEP_A_DAY).start();
    const value = `v${Buffer.from(crypto.getRandomValues(new Uint8Array(30_000))).toString('hex')}`;
    const id = await write(node, value);
    // The topic was idle for longer than `keep` before its deletion.
    node.clock.skip(3 * DAY_MS);
    await node.point();
    await node.api('DELETE /topics/a');
    await node.point();
    node.clock.skewMs = 400 * DAY_MS;
    node.clock.skip(23 * HOUR_MS);
    await node.point();
    expect(await restoredValues('a', `--from ${id}`)).toEqual([value]);
    node.clock.skip(2 * HOUR_MS);
    await node.point();
    expect([(await listPoints()).length, target.byteSize < 5000]).toEqual([1, true]);
    await succeed(`backups verify ${URL}`);
  });

  it('bounds the objects that a restore reads and that the target holds', async () => {
    const target = new MemoryTarget({ ...FEW_DEAD_BYTES, packs: 12, chainLength: 6 });
    const node = await new BackedUpHub(KEEP_A_DAY).start();
    const values = Array.from({ length: 100 }, (_, index) => `v${index}`);
    for (const value of values) {
      await write(node, value);
      node.clock.skip(4 * HOUR_MS);
    }
    await node.point();
    expect(target.objects.size).toBeLessThan(45);
    await succeed(`backups verify ${URL}`);
    const gets = target.calls.get;
    expect(await restoredValues('a')).toEqual(values);
    expect(target.calls.get - gets).toBeLessThanOrEqual(1 + 6 + 12 + 3);
  });

  it('restores a segment that grew for a long time as few files', async () => {
    // A group closes after five points.
    new MemoryTarget({ ...FEW_DEAD_BYTES, packs: 30, splitsPerLog: 1 });
    const node = await new BackedUpHub().start();
    await node.api('POST /topics', { topic: 'a', partitions: 10 });
    for (let round = 0; round < 40; round++) {
      await node.append(
        'a',
        Array.from({ length: 10 }, (_, partition) => ({ partition, value: `v${round}` })),
      );
      await node.point();
    }
    await succeed(`backups verify ${URL}`);
    const restored = await restoreHub('--skip-offsets 0');
    expect(restored.log('a', 9).segments.filter(({ byteSize }) => byteSize > 0).length).toBeLessThan(4);
    const ordered = async (hub) =>
      (await hub.records('a')).sort((a, b) => a.partition - b.partition || a.offset - b.offset);
    expect(await ordered(restored)).toEqual(await ordered(node));
  });
});

describe('generations', () => {
  it('continues one after a restart, and starts one after a restore', async () => {
    const target = new MemoryTarget();
    const node = await new BackedUpHub(KEEP_A_DAY, undefined, target.clock).start();
    const first = await write(node, 'first');
    const second = await write(await node.restart(), 'second');
    const { generation } = node.status;
    expect([first, second].map((id) => id.split('/')[0])).toEqual([generation, generation]);
    await node.stopQuietly();

    const restored = await restoreHub(`--from ${first}`, KEEP_A_DAY, target.clock);
    await write(restored, 'other');
    expect(restored.status.generation).not.toBe(generation);
    expect(await restoredValues('a')).toEqual(['first', 'other']);
    expect(await restoredValues('a', `--from ${generation}`)).toEqual(['first', 'second']);

    target.clock.skip(2 * DAY_MS);
    await write(restored, 'later');
    expect(await listPoints(`--from ${generation}`)).toMatchObject([{ id: second }]);
    expect(await restoredValues('a', `--from ${generation}`)).toEqual(['first', 'second']);
    await succeed(`backups delete ${URL} ${generation} --yes`);
    expect(target.keys().filter((key) => key.includes(generation))).toEqual([]);
    await succeed(`backups verify ${URL}`);
  });

  it('makes the user choose if a wrong clock hides the newest generation', async () => {
    const target = new MemoryTarget();
    const ahead = new BackedUpHub();
    ahead.clock.skewMs = 400 * DAY_MS;
    await write(await ahead.start(), 'old');
    await ahead.stop();
    const restored = await restoreHub('', backupToml());
    await polylog(restored.hub, 'clock accept');
    target.clock.skip(2 * HOUR_MS);
    await write(restored, 'new');
    const { exitCode, err } = await run(`restore ${URL} --verify-only`);
    expect([exitCode, err]).toEqual([1, expect.stringContaining('disagree about the newest generation')]);
    expect(err).toContain(restored.status.generation);
  });

  it('keeps two hubs with one URL apart, and makes the user choose', async () => {
    const target = new MemoryTarget();
    const start = () => new BackedUpHub(KEEP_A_DAY, undefined, target.clock).start();
    const [left, right] = [await start(), await start()];
    const id = await write(left, 'left');
    await write(left, 'more');
    await left.stop();
    for (const value of ['right', 'more']) {
      await write(right, value);
      target.clock.skip(2 * DAY_MS);
    }
    await right.point();
    expect((await run(`restore ${URL} --verify-only`)).err).toContain('backups of several hubs');
    expect(await restoredValues('a', `--from ${id}`)).toEqual(['left']);
    expect(await restoredValues('a', `--from ${right.status.generation}`)).toEqual(['right', 'more']);
  });

  it.for(['in turn', 'at once'])('separates two copies of a data directory that write %s', async (order) => {
    const target = new MemoryTarget();
    const original = await new BackedUpHub(KEEP_A_DAY, undefined, target.clock).start();
    await write(original, 'shared');
    await original.stop();
    const copy = new BackedUpHub(KEEP_A_DAY, newDirectory(), target.clock);
    fs.cpSync(original.directory, copy.directory, { recursive: true });
    const hubs = [original, copy];
    if (order === 'at once') {
      // Both write their first manifest only when the other has checked the target too.
      const waiting = [];
      target.around = async (method, key, perform) => {
        if (method === 'put' && key.startsWith('points/') && waiting.length < 2)
          await new Promise((resolve) => waiting.push(resolve) === 2 && waiting.map((go) => go()));
        return perform();
      };
    }
    for (const hub of hubs) await hub.start(order === 'in turn');
    for (let round = 0; round < 3; round++) {
      for (const [index, hub] of hubs.entries()) await write(hub, `hub ${index}`);
      target.clock.skip(0.7 * DAY_MS);
      for (const hub of hubs) await hub.point();
    }
    expect(copy.status.generation).not.toBe(original.status.generation);
    await succeed(`backups verify ${URL}`);
    for (const hub of hubs)
      expect(await restoredValues('a', `--from ${hub.status.generation}`)).toEqual(await hub.values('a'));
  });

  it.for([
    ['packs/', 'runs'],
    ['points/', 'runs'],
    ['packs/', 'is stopped'],
    ['points/', 'is stopped'],
  ])('starts again and warns if the target loses %s while the hub %s', async ([prefix, state]) => {
    const target = new MemoryTarget();
    const node = await new BackedUpHub().start();
    for (const value of ['x', 'y']) await write(node, value);
    const { generation } = node.status;
    if (state === 'is stopped') await node.stop();
    // The first point remains, so the target is still the same one.
    for (const key of target.keys(prefix).filter((key) => !key.includes('/0000000001-')))
      target.objects.delete(key);
    if (state === 'is stopped') await node.start();
    node.clock.skip(HOUR_MS);
    await node.point();
    expect(node.status.generation).not.toBe(generation);
    expect(await node.problems()).toEqual(['backup-at-risk']);
    expect(await restoredValues('a')).toEqual(['x', 'y']);
  });
});
