// One idle node of a shared-volume cluster loses its mount. A symbolic link stands in for the mount point.
import { mkdirSync, renameSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { nodeFileSystem } from '../../../storage/files/file-system.ts';
import { SHARED_VOLUME_SETTINGS, startCluster } from '../../helpers/cluster.ts';

const WAIT = { timeout: 60_000 };
vi.setConfig({ testTimeout: 120_000 });

async function startSite() {
  const settings = [...SHARED_VOLUME_SETTINGS, 'topics.state_partitions=1'];
  const cluster = await startCluster({ nodes: 1, settings });
  onTestFinished(() => cluster.stop());
  const mountPoint = join(cluster.directory, 'mount');
  const mount = (target: 'volume' | 'empty') => {
    symlinkSync(target, `${mountPoint}.new`);
    renameSync(`${mountPoint}.new`, mountPoint);
  };
  mkdirSync(join(cluster.directory, 'empty'));
  mount('volume');
  const node = await cluster.start(
    2,
    cluster.configOf(2, { settings: [...settings, 'cluster.shared_dir=mount'] }),
  );
  await node.broker.hub.topics.create({ name: 'plant', partitions: 2, assignments: [[2], [2]], config: {} });
  await cluster.settled();
  const get = async (path: string, from = node) => (await fetch(from.adminUrl + path)).text();
  const response = await fetch(`${node.adminUrl}/api/v1/topics/plant/records`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ partition: 0, value: 'kept' }),
  });
  expect(response.ok, await response.text()).toBe(true);
  const leaders = () =>
    [0, 1].map((partition) => cluster.node(1).broker.hub.cluster.leaderOf('plant', partition));
  expect(leaders()).toEqual([2, 2]);
  return {
    mountPoint,
    mount,
    get,
    readiness: () => get('/health/ready'),
    async expectHandover() {
      await expect.poll(leaders, WAIT).toEqual([1, 1]);
      await expect
        .poll(() => get('/api/v1/topics/plant/records/0/0', cluster.node(1)), WAIT)
        .toContain(btoa('kept'));
    },
  };
}

it('hands over its partitions and is not ready while the volume is unmounted', async () => {
  const { mount, readiness, expectHandover } = await startSite();
  mount('empty');
  await expect.poll(readiness, WAIT).toContain('check the mount of cluster.shared_dir');
  await expectHandover();
  mount('volume');
  await expect.poll(readiness, WAIT).toContain('"ready":true');
});

it('reports a hung volume, and serves metrics without blocking a thread for each scrape', async () => {
  const { mountPoint, get, readiness, expectHandover } = await startSite();
  const { freeBytes } = nodeFileSystem;
  const blocked: (() => void)[] = [];
  const spy = vi.spyOn(nodeFileSystem, 'freeBytes').mockImplementation(async (path) => {
    if (path === mountPoint) await new Promise<void>((resolve) => blocked.push(resolve));
    return freeBytes(path);
  });
  const heal = () => {
    spy.mockRestore();
    for (const resume of blocked) resume();
  };
  onTestFinished(heal);
  for (let scrape = 0; scrape < 10; scrape++) expect(await get('/metrics')).toContain('polylog_build_info');
  await expect.poll(readiness, WAIT).toContain('the shared volume does not respond');
  expect(blocked.length).toBeLessThan(10);
  await expectHandover();
  heal();
  await expect.poll(readiness, WAIT).toContain('"ready":true');
});
