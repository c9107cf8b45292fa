// Runs the cluster section of docs/operations/backup.md, with a failover and an idle period.
import { mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { startHub } from '../helpers/hub.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { until } from '../helpers/wait.ts';
import { captureCommand } from '../src/cli/run-command.ts';
import { coordinatorOf } from './backups/coordinator.ts';
import { readTopic } from './backups/instant.ts';
import { NO_FALSE_EVICTIONS, ProcessCluster } from './harness/process-cluster.ts';

test("the manual's commands back up a cluster through a failover, and restore it into one node", async () => {
  const { path: directory, remove } = temporaryDirectory();
  onTestFinished(remove);
  mkdirSync(join(directory, 'nas'));
  const section = readFileSync(join(import.meta.dirname, '../../docs/operations/backup.md'), 'utf8')
    .split('\n## Cluster\n')[1]!
    .replaceAll('/mnt/nas/hub', join(directory, 'nas'))
    .replaceAll('/var/lib/polylog/restored', join(directory, 'data'));
  const block = (language: string) => section.split(`\`\`\`${language}\n`)[1]!.split('```')[0]!;
  const cluster = await ProcessCluster.start({
    etcdMembers: 1,
    cluster: { ...NO_FALSE_EVICTIONS, lease_ttl: '3s' },
    toml: `${block('toml')}interval = "200ms"\n`,
  });
  onTestFinished(({ task }) => cluster.stop({ keepFiles: task.result?.state === 'fail' }));
  const first = await coordinatorOf(cluster);
  const other = cluster.hubs.find((hub) => hub !== first)!;
  const append = (value: string, partition: number) =>
    until('the record is stored', () =>
      other.request('POST', '/api/v1/topics/orders/records', { value, partition }),
    );
  const covering = (sinceMs = Date.now()) =>
    until('the backup covers the present', async () => {
      const askedAtMs = Date.now();
      const status = (await other.request('GET', '/api/v1/backups')).items.find(({ lastPoint }) => lastPoint);
      expect(askedAtMs - status.ageMs).toBeGreaterThan(sinceMs);
      return status;
    });
  await cluster.createTopic('orders', 3);
  for (const partition of [0, 1, 2]) await append(`${partition}`, partition);
  const { generation } = await covering();
  await first.stop();
  await cluster.recover();
  await append('3', 0);
  const resumed = await covering();
  expect(resumed.generation).toBe(generation);
  // The election of the preferred leaders can still add a point.
  await until('an idle interval uploads nothing', async () =>
    expect((await covering()).uploadedBytes).toBe((await covering(Date.now() + 400)).uploadedBytes),
  );

  const environment = { POLYLOG_ADMIN: `http://${other.address('http')}` };
  for (const line of block('sh').trim().split('\n')) {
    const command = line.replace(/^polylog | *#.*/g, '');
    const { exitCode, err } = await captureCommand(command, '', { workingDirectory: directory, environment });
    expect(exitCode, `${line}: ${err}`).toBe(0);
  }
  const hub = await startHub(directory);
  onTestFinished(() => hub.stop());
  expect(await readTopic(hub, 'orders')).toEqual(
    await readTopic({ adminPort: other.port('http') }, 'orders'),
  );
});
