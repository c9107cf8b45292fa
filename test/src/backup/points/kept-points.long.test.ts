// The points before a stop, a deletion and a partition's failure, and those that a user asks for.
import { once } from 'node:events';
import fs from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { polylog } from '../../../helpers/volume-pool.ts';
import {
  BackedUpHub,
  backupToml,
  DAY_MS,
  listPoints,
  MemoryTarget,
  noise,
  restoredValues,
  restoreHub,
  run,
  succeed,
  URL,
} from './fixture.ts';

it('takes a point before a stop, before a deletion and on request, and keeps them for all of `keep`', async () => {
  new MemoryTarget();
  const node = await new BackedUpHub(backupToml('keep = "3d"')).start();
  const listIds = async () => (await listPoints()).map(({ id }) => id);
  const values = noise(100, 10);
  await node.append('a', values);
  await node.stop();
  const stopped = (await listIds()).at(-1);
  await node.start();
  await node.append('a', ['newest']);
  await node.api('DELETE /topics/a');
  const deleted = node.status.lastPoint!.id;
  await node.append('b', ['x']);
  const requested = JSON.parse(await polylog(node.hub, 'backups now --output json')).id;
  const ordinary = [];
  for (let count = 0; count < 63; count++)
    ordinary.push(await node.append('b', ['y']).then(() => node.point()));
  await node.restart();
  node.clock.skip(2.9 * DAY_MS);
  await node.point();
  expect((await listIds()).slice(0, 3)).toEqual([stopped, deleted, requested]);
  expect(await listIds()).not.toContain(ordinary[0]);
  expect(await restoredValues('a', `--from ${stopped}`)).toEqual(values);
  expect(await restoredValues('a', `--from ${deleted}`)).toEqual([...values, 'newest']);
  node.clock.skip(0.2 * DAY_MS);
  await node.point();
  expect(await listIds()).not.toContain(requested);
});

it('deletes a topic at the deadline if the target hangs, and says so', async () => {
  const target = new MemoryTarget();
  const node = await new BackedUpHub().start();
  await node.append('a', ['x']);
  target.around = async (_method, _key, _perform, signal) => {
    node.clock.skip(3000);
    await once(signal!, 'abort');
    throw signal!.reason;
  };
  await node.api('DELETE /topics/a');
  expect(node.status.warning).toContain('no restore point was taken before topic "a" was deleted');
  await node.stopQuietly();
});

it('writes incomplete points while a partition has failed, and complete ones after its repair', async () => {
  new MemoryTarget();
  const node = await new BackedUpHub().start();
  for (const topic of ['a', 'b']) await node.append(topic, ['before']);
  const manifest = join(node.log('a').directory, 'manifest.json');
  await node.stop();
  const intact = fs.readFileSync(manifest);
  fs.writeFileSync(manifest, '{"formatVersion":99}');
  await node.start();
  await node.append('b', ['during']);
  const note = 'incomplete: a-0 was unavailable, so its records from offset 1 are missing';
  await expect(polylog(node.hub, 'backups now')).rejects.toThrow('incomplete');
  await expect(polylog(node.hub, 'backups status')).rejects.toThrow(note);
  expect(await node.problems()).toEqual(['backup-incomplete']);
  expect(await succeed(`backups list ${URL}`)).toContain(note);
  expect((await run(`restore ${URL} --verify-only`)).err).toContain(note);
  expect(await succeed(`backups verify ${URL}`)).toContain(note);
  const restored = await restoreHub('--skip-offsets 0');
  expect(await restored.append('a', ['new'])).toEqual([1_000_000_001]);
  expect([await restored.values('a'), await restored.values('b')]).toEqual([
    ['before', 'new'],
    ['before', 'during'],
  ]);

  await node.stop();
  fs.writeFileSync(manifest, intact);
  await node.start();
  expect([node.status.state, await node.problems()]).toEqual(['ok', []]);
  expect(await (await restoreHub('--skip-offsets 0')).append('a', ['new'])).toEqual([1]);
});

it('keeps the last complete point beyond `keep`, also in an earlier generation', async () => {
  const target = new MemoryTarget();
  const node = await new BackedUpHub(backupToml(), undefined, target.clock).start();
  await node.append('a', ['before']);
  const manifest = join(node.log('a').directory, 'manifest.json');
  await node.stop();
  const { id } = (await listPoints()).at(-1);
  fs.writeFileSync(manifest, '{"formatVersion":99}');
  for (const start of [
    () => node.start(),
    () => node.start(),
    () => restoreHub('', backupToml(), target.clock),
  ]) {
    const hub = await start();
    for (const value of ['x', 'y']) {
      target.clock.skip(8 * DAY_MS);
      await hub.append('b', [value]).then(() => hub.attempt());
    }
    await hub.stop();
  }
  expect(await listPoints(`--from ${id.split('/')[0]}`)).toMatchObject([{ id }, {}]);
  expect(await restoredValues('a', `--from ${id}`)).toEqual(['before']);
});

it('keeps the newest point while the target holds only a part of the next manifest', async () => {
  const target = new MemoryTarget();
  const node = await new BackedUpHub().start();
  const id = await node.append('a', ['x']).then(() => node.point());
  target.around = (method, key, perform) => {
    if (method !== 'put' || !key.startsWith('points/')) return perform();
    target.objects.set(key, { bytes: Buffer.from('PLB'), modifiedMs: target.clock.now() });
    throw new Error('the disk is full');
  };
  await node.append('a', ['y']).then(() => node.attempt());
  node.clock.skip(8 * DAY_MS);
  await node.attempt();
  expect(await restoredValues('a', `--from ${id}`)).toEqual(['x']);
});
