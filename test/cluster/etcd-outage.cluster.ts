// A cluster whose etcd is down.
import { existsSync } from 'node:fs';
import { expect, test } from 'vitest';
import { RawKafka, recordBatch } from '../helpers/raw-kafka.ts';
import { NO_FALSE_EVICTIONS, ProcessCluster } from './harness/process-cluster.ts';
import { settleLeaders } from './harness/settle-leaders.ts';
import { awaitProgress, finishAndVerify } from './rounds/rounds.ts';
import { kafkajsWorkload } from './rounds/sequence-workloads.ts';

const OUTAGE_MS = 60_000;

test('60 s without etcd fails no produce, and a node that starts meanwhile says why it cannot', async (context) => {
  const cluster = await ProcessCluster.start({
    cluster: NO_FALSE_EVICTIONS,
    toml: '[kafka]\ngroup_initial_rebalance_delay = "0s"',
  });
  context.onTestFinished(({ task }) => cluster.stop({ keepFiles: task.result?.state === 'fail' }));
  const workloads = [await (await kafkajsWorkload())(cluster)];
  await cluster.createTopic('unretried', 3);
  await awaitProgress(workloads);
  // An election that only some nodes learn of before the outage would stall its partition.
  await settleLeaders(cluster);

  // A client library would hide errors by retrying, so each partition also gets plain requests on every node.
  const connections = await Promise.all(cluster.hubs.map((hub) => RawKafka.connect(hub.port('kafka'))));
  const batch = recordBatch([{ key: null, value: Buffer.from('value'), headers: [] }]);
  const newcomer = await cluster.createHub('newcomer', { nodeId: 4 });
  await cluster.etcd.stop();
  const commands = Promise.all([newcomer.command('start'), newcomer.command('cluster', 'init')]);
  for (const endMs = performance.now() + OUTAGE_MS; performance.now() < endMs;) {
    for (const partition of [0, 1, 2]) {
      const responses = await Promise.all(
        connections.map((raw) => raw.produce('unretried', partition, batch)),
      );
      expect(responses.map(({ error }) => error).sort()).toEqual([0, 6, 6]);
    }
    await awaitProgress(workloads);
  }
  for (const raw of connections) raw.close();
  for (const hub of cluster.hubs) await hub.request('GET', '/health/ready');
  for (const { code, stdout, stderr } of await commands) {
    expect(code).toBe(1);
    expect(`${stdout}${stderr}`).toMatch(/etcd at 127\.0\.0\.1:\d+: .*Check that etcd is running/);
  }
  expect(existsSync(newcomer.dataDirectory)).toBe(false);

  await cluster.recover();
  await cluster.createTopic('afterwards', 1);
  await finishAndVerify(cluster, workloads);
});
