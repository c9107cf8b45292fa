// What an idle hub reports when its target goes away.
import { mkdirSync, renameSync } from 'node:fs';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import type { SkippingClock } from '../../../helpers/clocks.ts';
import { startCluster } from '../../../helpers/cluster.ts';
import { StallFreeClock } from '../../../helpers/stall-free-clock.ts';
import { eventually } from '../../../helpers/wait.ts';
import { directoryTarget } from '../../customers/restoring.ts';
import { startMockS3 } from '../targets/s3-servers.ts';
import {
  BackedUpHub,
  backupToml,
  DAY_MS,
  listPoints,
  MemoryTarget,
  MINUTE_MS,
  restoreHub,
  run,
  spyOn,
} from './fixture.ts';
import { startOnS3 } from './s3-cases.ts';

vi.setConfig({ testTimeout: 60_000 });

const metricsOf = async (url: string) => (await fetch(`${url}/metrics`)).text();

/** Lets at most five minutes pass, in steps between which the hub can work. */
async function withinFiveMinutes(clock: SkippingClock, check: () => void): Promise<void> {
  let steps = 0;
  await eventually(() => {
    if (steps++ < 29) clock.skip(10_000);
    check();
  });
}

const TARGETS = {
  async directory() {
    const { path, toml } = directoryTarget();
    const node = await new BackedUpHub(toml).start();
    return {
      node,
      remove: () => renameSync(path, `${path}.away`),
      restore: () => renameSync(`${path}.away`, path),
      empty() {
        renameSync(path, `${path}.away`);
        mkdirSync(path);
      },
    };
  },
  async S3() {
    const server = await startMockS3();
    const { node, link } = await startOnS3(server);
    return {
      node,
      remove: () => Object.assign(link, { refuse: () => [404, 'NoSuchBucket'] }),
      restore: () => Object.assign(link, { refuse: () => false }),
      empty: () => server.objects.clear(),
    };
  },
};

describe.each(['directory', 'S3'] as const)('an idle hub with a %s target', (kind) => {
  it('fails while the target is away', async () => {
    const { node, remove, restore } = await TARGETS[kind]();
    const { generation } = node.status;
    remove();
    await withinFiveMinutes(node.clock, () => expect(node.status.state).toBe('failing'));
    const { ageMs } = node.status;
    node.clock.skip(MINUTE_MS);
    expect((await node.attempt()).ageMs).toBeGreaterThanOrEqual(ageMs + MINUTE_MS);
    expect(await run(`backups status --admin ${node.hub.adminUrl}`)).toMatchObject({ exitCode: 1 });
    expect((await run(`status --admin ${node.hub.adminUrl}`)).out).toMatch(/Backup: +failing.*warning: /s);
    expect(await metricsOf(node.hub.adminUrl)).toContain('\npolylog_backup_failing 1');

    restore();
    await withinFiveMinutes(node.clock, () => expect(node.status).toMatchObject({ state: 'ok', generation }));
    expect(await metricsOf(node.hub.adminUrl)).toContain('\npolylog_backup_failing 0');
  });

  it('fills an emptied target again, and shows that the earlier points are gone', async () => {
    const { node, empty } = await TARGETS[kind]();
    const first = node.status.oldestPointTimeMs;
    await node.append('a', ['x']);
    const { lastPoint, oldestPointTimeMs } = await node.attempt();
    expect([oldestPointTimeMs, first < lastPoint.timeMs]).toEqual([first, true]);
    empty();
    await withinFiveMinutes(node.clock, () =>
      expect(node.status.oldestPointTimeMs).toBeGreaterThan(lastPoint.timeMs),
    );
    expect(node.status).toMatchObject({
      state: 'ok',
      warning: expect.stringContaining('no longer in the target'),
    });
    const time = new Date(node.status.oldestPointTimeMs).toISOString().slice(0, 19);
    for (const command of ['status', 'backups status'])
      expect((await run(`${command} --admin ${node.hub.adminUrl}`)).out).toContain(time);
  });
});

it('counts earlier generations and pruning in the oldest time', async () => {
  const target = new MemoryTarget();
  const toml = backupToml('keep = "1d"');
  const original = await new BackedUpHub(toml).start();
  await original.append('a', ['x']);
  await original.stop();
  const node = await restoreHub('', toml, target.clock);
  const oldestListed = async () =>
    Math.min(...(await listPoints()).map(({ createdAt }) => Date.parse(createdAt)));
  const before = await oldestListed();
  expect(node.status.oldestPointTimeMs).toBe(before);
  node.clock.skip(2 * DAY_MS);
  await node.append('a', ['y']);
  await node.point();
  node.clock.skip(DAY_MS);
  await node.point();
  expect(node.status.oldestPointTimeMs).toBeGreaterThan(before);
  expect(node.status.oldestPointTimeMs).toBe(await oldestListed());
});

it('notices within an hour that the oldest point was deleted from a bucket', async () => {
  const server = await startMockS3();
  const { node, write } = await startOnS3(server);
  const { lastPoint, oldestPointTimeMs } = await write(['x']);
  expect(oldestPointTimeMs).toBeLessThan(lastPoint.timeMs);
  for (const key of server.objects.keys())
    if (/points\/.*\/0000000001-/.test(key)) server.objects.delete(key);
  node.clock.skip(60 * MINUTE_MS);
  expect(await node.attempt()).toMatchObject({ state: 'ok', oldestPointTimeMs: lastPoint.timeMs });
});

it('says that a hub has no backup, which is no problem', async () => {
  const node = await new BackedUpHub('').start();
  expect(await run(`status --admin ${node.hub.adminUrl}`)).toMatchObject({
    exitCode: 0,
    out: expect.stringMatching(/Backup: +none\n/),
  });
  expect(await node.problems()).toEqual([]);
  expect(await metricsOf(node.hub.adminUrl)).toContain('\npolylog_backup_enabled 0');
});

it("reports an idle cluster's lost target through every node", async () => {
  const { path, toml } = directoryTarget();
  // A skip would expire the leases, so the long timers are shortened instead.
  const clock = new StallFreeClock();
  const cluster = await startCluster({ toml, clock });
  onTestFinished(() => cluster.stop());
  const setTimer = clock.setTimer.bind(clock);
  spyOn(clock, 'setTimer').mockImplementation((delayMs, callback) =>
    setTimer(delayMs === 2 * MINUTE_MS || delayMs === 30_000 ? 1000 : delayMs, callback),
  );
  const statusOf = ({ adminUrl }) => run(`backups status --admin ${adminUrl}`);
  await eventually(async () =>
    expect(await run(`backups now --admin ${cluster.nodes[0].adminUrl}`)).toMatchObject({ exitCode: 0 }),
  );
  await eventually(async () => expect((await statusOf(cluster.nodes[1])).out).toMatch(/ ok +20\S+ +20/));
  // A node of the previous release would refuse the oldest point.
  await cluster.lowerFeatureLevel();
  expect((await statusOf(cluster.nodes[1])).out).toMatch(/ ok +- +20/);
  renameSync(path, `${path}.away`);
  for (const node of cluster.nodes) {
    await eventually(async () => expect((await statusOf(node)).exitCode).toBe(1));
    expect((await run(`status --admin ${node.adminUrl}`)).out).toMatch(/Backup: +failing/);
  }
});
