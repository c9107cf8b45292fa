// Which node takes a cluster's restore points, what it uploads, and what the others report.
import fs from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { readTopic } from '../../cluster/backups/instant.ts';
import { callApi } from '../../cluster/backups/workload.ts';
import { connect, publish, subscribe } from '../../helpers/mqtt-operations.ts';
import {
  append,
  enableBackup,
  intercept,
  MODES,
  open,
  peersOf,
  polylog,
  restore,
  takePoint,
  targetOf,
  valuesOf,
} from './backup-fixture.ts';

const objectsOf = (cluster) => fs.readdirSync(join(cluster.directory, 'nas'), { recursive: true }).sort();
const restoreNewest = (cluster) => restore(cluster, '', `restore ${targetOf(cluster)} data`);
const problemsOf = async (node, kind: string) =>
  JSON.parse(await callApi(node, 'GET /problems')).items.filter((problem) => problem.kind === kind);
/** Incompressible. */
const noise = () => crypto.getRandomValues(Buffer.alloc(60_000)).toString('base64');

describe.for(MODES)('a %s cluster', ([, settings]) => {
  it('takes points on a node that is not the controller, shows them on any node, and uploads nothing when idle', async () => {
    const cluster = await open(settings);
    const controllerId = cluster.node(1).broker.hub.cluster.controller();
    const [coordinator, standby] = cluster.nodes.filter(({ nodeId }) => nodeId !== controllerId);
    const client = await connect(standby.mqttPort, { clientId: 'pump', clean: false }, 4);
    await subscribe(client, { topic: 'orders/#', qos: 0 });
    await publish(client, 'plant/level', { retain: true });
    for (const value of [0, 1, 2]) await append(standby, value, value);
    for (const node of [coordinator, standby]) await enableBackup(cluster, node);

    const { items } = JSON.parse(await callApi(cluster.node(controllerId), 'GET /backups'));
    expect(Object.fromEntries(items.map((item) => [item.nodeId, item]))).toMatchObject({
      [controllerId]: { state: 'off' },
      [coordinator.nodeId]: { state: 'ok', lastPoint: { logBytes: expect.any(Number) } },
      [standby.nodeId]: { state: 'standby', coordinator: coordinator.nodeId, ageMs: expect.any(Number) },
    });
    // MQTT's checkpoints follow the last write.
    await expect
      .poll(async () => {
        const before = [objectsOf(cluster), cluster.etcd.revision];
        for (const node of [coordinator, standby, coordinator]) await takePoint(node);
        expect([objectsOf(cluster), cluster.etcd.revision]).toEqual(before);
        return true;
      })
      .toBe(true);
    expect(await valuesOf(await restoreNewest(cluster))).toEqual([0, 1, 2]);
  });

  it('continues the generation from other replicas when the coordinator dies, and when it returns', async () => {
    const cluster = await open(settings);
    for (const partition of [0, 1, 2]) await append(cluster.node(1), partition, noise());
    const first = await enableBackup(cluster, cluster.node(3));
    expect(first.uploadedBytes).toBeGreaterThan(180_000);
    await enableBackup(cluster, cluster.node(2));
    const expectIncrement = async (node, value: number) => {
      await cluster.settled();
      for (const partition of [0, 1, 2]) await append(node, partition, value);
      const before = node.broker.continuousBackup.status().uploadedBytes;
      const status = await takePoint(node);
      expect(status).toMatchObject({ state: 'ok', generation: first.generation });
      expect(status.uploadedBytes - before).toBeLessThan(30_000);
    };
    cluster.evict(3);
    await expectIncrement(cluster.node(2), 1);
    // Node 3 has not noticed the term between its two.
    await cluster.node(2).stop();
    await expect.poll(() => cluster.node(3).broker.hub.cluster.nodes()).toHaveLength(2);
    await expectIncrement(cluster.node(3), 2);
    await polylog(cluster, `backups verify ${targetOf(cluster)}`);
    expect(await readTopic(await restoreNewest(cluster), 'orders')).toEqual(
      await readTopic(cluster.node(1), 'orders'),
    );
  });

  it('takes a new instant when a leader stops during the upload', async () => {
    const cluster = await open(settings);
    await enableBackup(cluster, cluster.node(1));
    for (const value of [0, 1, 2]) await append(cluster.node(1), value, value);
    intercept(cluster.node(1), 'slice', 3, async () => {
      await append(cluster.node(1), 0, 3);
      await cluster.node(3).stop();
    });
    expect(await takePoint(cluster.node(1))).toMatchObject({ state: 'ok', failures: 0 });
    expect(await valuesOf(await restoreNewest(cluster))).toEqual([0, 1, 2, 3]);
  });
});

it('hands the role over when a reload removes [backup], and warns of a node with another target', async () => {
  const cluster = await open([]);
  await enableBackup(cluster, cluster.node(1));
  const other = await enableBackup(cluster, cluster.node(2), 'other');
  expect(other).toMatchObject({ state: 'standby', warning: expect.stringMatching(/node 1 .*backup.url/) });
  await cluster.node(1).broker.reconfigure(cluster.configOf(1));
  expect(await takePoint(cluster.node(2))).toMatchObject({ state: 'ok', points: 1 });
});

it('keeps a deposed coordinator from writing a point or starting a generation', async () => {
  const cluster = await open([]);
  const [deposed, successor] = cluster.nodes;
  const { generation } = await enableBackup(cluster, deposed);
  await enableBackup(cluster, successor);
  await append(deposed, 0, 1);
  intercept(deposed, 'release', 3, async () => {
    cluster.evict(1);
    await cluster.settled();
    await append(successor, 0, 2);
    expect(await takePoint(successor)).toMatchObject({ state: 'ok' });
  });
  expect(await takePoint(deposed)).toMatchObject({
    points: 1,
    error: 'another node has taken over the backups',
  });
  expect(await takePoint(deposed)).toMatchObject({ state: 'standby', error: undefined });
  expect(deposed.logged.filter((line) => line.includes('new backup generation'))).toEqual([]);
  expect(await takePoint(successor)).toMatchObject({ state: 'ok', generation });
  expect(await valuesOf(await restoreNewest(cluster))).toEqual([1, 2]);
});

it('reports overdue points on every node with [backup], also after a failover', async () => {
  const cluster = await open([]);
  for (const node of cluster.nodes) await enableBackup(cluster, node);
  fs.renameSync(join(cluster.directory, 'nas'), join(cluster.directory, 'unmounted'));
  await append(cluster.node(1), 0, 1);
  expect(await takePoint(cluster.node(1))).toMatchObject({ state: 'failing', isOverdue: false });
  // Moving the clock would end every lease, so the coordinator's reply is aged instead.
  const status = cluster.node(1).broker.continuousBackup.status();
  peersOf(cluster.node(1)).handle('backup/status', () => ({ ...status, ageMs: 4 * 3_600_000 }));
  for (const nodeId of [2, 3]) await takePoint(cluster.node(nodeId));
  const overdue = { kind: 'backup-overdue', message: expect.stringMatching(/240 minutes: node 1: /) };
  expect(await problemsOf(cluster.node(1), 'backup-overdue')).toMatchObject([overdue, overdue]);

  await cluster.node(1).stop();
  await cluster.settled();
  expect(await takePoint(cluster.node(2))).toMatchObject({ state: 'failing', isOverdue: true });
  fs.renameSync(join(cluster.directory, 'unmounted'), join(cluster.directory, 'nas'));
  for (const nodeId of [2, 3]) await takePoint(cluster.node(nodeId));
  expect(await problemsOf(cluster.node(3), 'backup-overdue')).toEqual([]);
});
