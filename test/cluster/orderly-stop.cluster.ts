// A whole cluster with continuous backup stops, although its last restore points may fail.
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { connect, publish } from '../helpers/mqtt-operations.ts';
import { until } from '../helpers/wait.ts';
import { coordinatorOf } from './backups/coordinator.ts';
import { LONG_LEASES, ProcessCluster } from './harness/process-cluster.ts';
import { settleLeaders } from './harness/settle-leaders.ts';

test.each([
  ['in turn', false, false],
  ['at once', true, false],
  ['in turn, each before the etcd member of its machine', false, true],
])('no node logs a stack trace when all stop %s', async (_, isAtOnce, stopsEtcd) => {
  const directory = temporaryDirectory();
  onTestFinished(directory.remove);
  const target = join(directory.path, 'nas');
  mkdirSync(target);
  const cluster = await ProcessCluster.start({
    etcdMembers: stopsEtcd ? 3 : 1,
    cluster: LONG_LEASES,
    listeners: { mqtt: {} },
    toml: `[topics]\nstate_partitions = 3\n[backup]\nurl = "file://${target}"\ninterval = "1s"\n`,
  });
  onTestFinished(({ task }) => cluster.stop({ keepFiles: task.result?.state === 'fail' }));
  await settleLeaders(cluster);
  await publish(await connect(cluster.hubs[0]!.port('mqtt'), { clientId: 'pump' }, 4), 'plant/level');
  await coordinatorOf(cluster);

  const lengths = cluster.hubs.map((hub) => hub.process.log.length);
  if (isAtOnce) await Promise.all(cluster.hubs.map((hub) => hub.stop('SIGTERM')));
  for (const [index, hub] of cluster.hubs.entries()) {
    if (stopsEtcd && index === 2)
      await until('a point fails', () => expect(hub.process.log).toContain('backup-point-failed'));
    await hub.stop('SIGTERM');
    if (stopsEtcd) await cluster.etcd.members[index]!.process.stop('SIGTERM');
  }
  const logs = cluster.hubs.map((hub, index) => hub.process.log.slice(lengths[index]));
  for (const log of logs) expect(log).toContain('exited with 0');
  expect(logs.flatMap((log) => log.split('\n')).filter((line) => line.includes('"stack"'))).toEqual([]);
});
