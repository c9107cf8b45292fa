// Which node takes a cluster's restore points, what it uploads, and what the others report.
import fs from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, vi } from 'vitest';
import { readTopic } from '../../cluster/backups/instant.ts';
import { callApi } from '../../cluster/backups/workload.ts';
import { connect, publish, subscribe } from '../../helpers/mqtt-operations.ts';
import { writeKey } from '../backup/points/fixture.ts';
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

it('continues a log from a replica with other segment boundaries', async () => {
  const cluster = await open([]);
  const leader = cluster.leaderOf('orders');
  const coordinator = cluster.nodes.find((node) => node !== leader);
  const logOf = (node) => node.broker.hub.topics.partition('orders', 0).log;
  const basesOf = (node) => logOf(node).segments.map(({ baseOffset }) => baseOffset);
  await enableBackup(cluster, coordinator);
  for (let offset = 0; offset < 5; offset++) {
    await append(leader, 0, offset < 3 ? noise() : offset);
    if (offset % 2 === 1) await logOf(leader).sealActiveSegment();
    if (offset === 2) await takePoint(coordinator);
  }
  const { uploadedBytes } = coordinator.broker.continuousBackup.status();
  expect(basesOf(leader)).toEqual([0, 2, 4]);
  await leader.stop();
  await cluster.settled();
  const successor = cluster.leaderOf('orders');
  expect(basesOf(successor)).toEqual([0]);
  await append(successor, 0, 5);
  await successor.broker.hub.topics.partition('orders', 0).deleteRecords(1);
  expect((await takePoint(coordinator)).uploadedBytes - uploadedBytes).toBeLessThan(30_000);
  const hub = await restoreNewest(cluster);
  expect(await readTopic(hub, 'orders')).toEqual(await readTopic(successor, 'orders'));
  await hub.stop();
  await polylog(cluster, 'log verify data');
});

it('reads a log from a replica that has copied it compacted, and has never compacted it itself', async () => {
  const cluster = await open(['storage.check_interval=1s']);
  const config = {
    'cleanup.policy': 'compact',
    'segment.bytes': '16384',
    'min.cleanable.dirty.ratio': '0.01',
    'delete.retention.ms': '0',
  };
  await callApi(cluster.node(1), 'PATCH /topics/orders', { config });
  const { nodeId } = cluster.leaderOf('orders');
  await cluster.node(nodeId).stop();
  await cluster.settled();
  const leader = cluster.leaderOf('orders');
  const logOf = (node) => node.broker.hub.topics.partition('orders', 0).log;
  const write = (key: string, value: string | null) =>
    callApi(leader, 'POST /topics/orders/records', { partition: 0, key, value });
  const PADDED = '1'.padEnd(10_000);
  for (const key of ['gone', 'a', 'b', 'c']) await write(key, PADDED);
  await write('gone', null);
  await expect
    .poll(() => write('filler', PADDED).then(() => logOf(leader).replica.purgedOffset), { interval: 200 })
    .toBeGreaterThan(4);
  await callApi(leader, 'PATCH /topics/orders', { config: { 'cleanup.policy': 'delete' } });
  const copy = await cluster.start(nodeId);
  await cluster.settled();
  await cluster.electPreferred();
  expect([logOf(copy).replica.purgedOffset > 4, logOf(copy).compactionCount]).toEqual([true, 0]);

  expect(await enableBackup(cluster, leader)).toMatchObject({ state: 'ok' });
  const hub = await restoreNewest(cluster);
  expect(await readTopic(hub, 'orders')).toEqual(await readTopic(copy, 'orders'));
  await hub.stop();
  await polylog(cluster, 'log verify data');
});

it('hands the role over when a reload removes [backup], and warns of a node with another target', async () => {
  const cluster = await open([]);
  await enableBackup(cluster, cluster.node(1));
  const other = await enableBackup(cluster, cluster.node(2), 'other');
  expect(other).toMatchObject({ state: 'standby', warning: expect.stringMatching(/node 1 .*backup.url/) });
  await cluster.node(1).broker.reconfigure(cluster.configOf(1));
  expect(await takePoint(cluster.node(2))).toMatchObject({ state: 'ok', points: 1 });
});

it('warns of a node with another key, whose points the first key could not restore', async () => {
  const cluster = await open([]);
  const warnings = [];
  for (const [index, byte] of ['5a', '5a', '6b'].entries())
    warnings.push(
      (await enableBackup(cluster, cluster.nodes[index], 'nas', writeKey(byte.repeat(32)))).warning,
    );
  expect(warnings.slice(1)).toEqual([undefined, expect.stringMatching(/node 1 .*backup.key_file/)]);
});

it('lets a point and two archives from different nodes take turns', async () => {
  const cluster = await open([]);
  await enableBackup(cluster, cluster.node(1));
  await append(cluster.node(1), 0, 1);
  const spies = [2, 3].map((nodeId) => vi.spyOn(peersOf(cluster.node(nodeId)), 'request'));
  const preparesOf = ({ mock }) =>
    mock.calls.flatMap(([, method], index) =>
      method === 'backup/prepare' ? [mock.results[index].value] : [],
    );
  let archives: Promise<unknown> | undefined;
  intercept(cluster.node(1), 'prepare', 3, async () => {
    archives = Promise.all(
      [2, 3].map((id) => polylog(cluster, `backup ${id}.tar --admin ${cluster.node(id).adminUrl}`)),
    );
    await expect.poll(() => spies.every((spy) => preparesOf(spy).length > 0)).toBe(true);
  });
  expect(await takePoint(cluster.node(1))).toMatchObject({ state: 'ok', points: 2 });
  await archives;
  for (const result of await Promise.all(spies.flatMap(preparesOf))) expect(result).toEqual({ reply: {} });
  expect(await valuesOf(await restore(cluster, '', 'restore 3.tar data'))).toEqual([1]);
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
