// The dashboard of a three-node cluster, which runs in the test process.
import { expect, it, vi } from 'vitest';
import { packageVersion } from '../../src/package-files.ts';
import { startCluster, type TestCluster } from '../helpers/cluster.ts';
import { Dashboard } from './dashboard.ts';

let cluster: TestCluster;
const ui = new Dashboard({
  async start() {
    cluster = await startCluster();
    const { topics } = cluster.node(1).broker.hub;
    await topics.create({
      name: 'orders',
      partitions: 1,
      replicationFactor: 3,
      config: {},
      assignments: [[2, 1, 3]],
    });
    await topics.create({
      name: 'scratch',
      partitions: 1,
      replicationFactor: 1,
      config: {},
      assignments: [[3]],
    });
    await cluster.settled();
  },
  close: () => cluster.stop(),
  get hub() {
    return cluster.node(1);
  },
});

it('shows the nodes, leaders and in-sync replicas', async () => {
  await ui.open('cluster');
  await ui.sees('3 of 3', ui.card('Live nodes'));
  await ui.sees('live controller', ui.card('Nodes'));
  await ui.sees(packageVersion(), ui.card('Nodes'));
  await ui.sees('1 topic has one replica (scratch)');
  await ui.seesColumn(3, ['2', '3'], ui.card('Replicas'));
  await ui.seesColumn(4, ['2 1 3', '3'], ui.card('Replicas'));
});

it('names a lost node, and shows its lag and offline partitions', async () => {
  cluster.kill(3);
  await cluster.settled();
  const response = await fetch(`${cluster.node(1).adminUrl}/api/v1/topics/orders/records`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ value: 'a' }),
  });
  expect(response.ok).toBe(true);
  await ui.sees('Node 3 did not respond');
  await ui.sees('3 down', ui.card('Nodes'));
  await ui.seesColumn(3, ['2', 'offline'], ui.card('Replicas'));
  await ui.seesColumn(7, ['1 on node 3', '–'], ui.card('Replicas'));
});

it('clears the notice when the node returns', async () => {
  await cluster.start(3);
  await cluster.settled();
  await ui.click('Unhealthy');
  await ui.sees('Every replica is in sync');
  await ui.page.getByRole('alert').waitFor({ state: 'detached' });
});

it('warns that etcd is out of space', async () => {
  cluster.etcd.isOutOfSpace = true;
  await vi.waitUntil(() => cluster.node(1).broker.hub.cluster.multiNode!.isMetadataFull(), 15_000);
  await ui.sees('etcd is out of space');
});
