// `cluster recover` after etcd was lost without a snapshot.
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import type { MemberConfig } from '../../src/cluster/metadata/initialize.ts';
import { type RecoveryOptions, recoverCluster } from '../../src/cluster/offline/recovery.ts';
import { recoverPartition } from '../../src/cluster/offline/survey.ts';
import {
  type ClusterOptions,
  SHARED_VOLUME_SETTINGS,
  startCluster,
  type TestCluster,
} from '../helpers/cluster.ts';
import { INTERRUPTED, offline } from '../src/cluster/operations/fixture.ts';
import { createTopic, publish } from '../src/cluster/records.ts';

const SECURED = 'auth = ["plain"]\n[[user]]\nname = "local"\npassword = "plaintext-secret"\n';
let cluster: TestCluster;

async function begin({ settings = [], ...options }: ClusterOptions): Promise<void> {
  cluster = await startCluster({ ...options, settings: ['topics.state_partitions=1', ...settings] });
  onTestFinished(() => cluster.stop());
}

async function loseEtcd(): Promise<void> {
  await Promise.all(cluster.nodes.map((node) => node.stop()));
  cluster.etcd.erase();
}

const recover = (nodeId: number, options?: RecoveryOptions, interruptAt?: number) =>
  offline(cluster, nodeId, (context) => recoverCluster(context, options), interruptAt);
const recoverWith = (config: MemberConfig) =>
  offline(cluster, config.nodeId, (context) => recoverCluster({ ...context, config }));
const append = (topic: string) => publish(cluster.leaderOf(topic), topic);
const hub = () => cluster.node(1).broker.hub;
const layoutPath = (nodeId: number) => join(cluster.configOf(nodeId).dataDirectory, 'layout.json');
const stored = (key: string) => JSON.parse(cluster.etcd.entries.get(`/polylog/test/${key}`)!.value!);

async function start(...nodeIds: number[]): Promise<void> {
  await Promise.all(nodeIds.map((nodeId) => cluster.start(nodeId)));
  await cluster.settled();
}

it('keeps the records, and reuses no ID or epoch, although the first node has no usable copy', async () => {
  await begin({ nodes: 2 });
  await createTopic(cluster.node(1), 'orders', { assignments: [[1, 2]], replicationFactor: 2 });
  await cluster.settled();
  await append('orders');
  const producerId = await hub().cluster.allocateProducerId();
  const { clusterId } = hub().cluster;
  await cluster.node(2).stop();
  await cluster.settled();
  expect(await append('orders')).toBe(2);
  const { leaderEpoch } = hub().topics.partition('orders', 0)!;
  await loseEtcd();
  const layout = JSON.parse(readFileSync(layoutPath(1), 'utf8'));
  const entries = layout.entries.filter(({ key }: { key: string }) => key.startsWith('node/'));
  writeFileSync(layoutPath(1), JSON.stringify({ generation: 0, revision: 1, entries }));

  await expect(cluster.start(1)).rejects.toThrow('run `polylog cluster recover`');
  expect(await recover(1, { dryRun: true })).toMatchObject({ awaited: [2] });
  expect(cluster.etcd.entries.size).toBe(0);
  await expect(recover(1, {}, 1)).rejects.toBe(INTERRUPTED);
  await expect(cluster.start(1)).rejects.toThrow('being recovered');
  await recover(1);
  // Only node 1 has the second record, and its first survey did not know the topic.
  expect(await recover(2)).toMatchObject({ awaited: [1] });
  expect(await recover(1)).toMatchObject({
    awaited: [],
    losses: expect.arrayContaining([expect.stringContaining('users')]),
  });

  await start(1, 2);
  expect([hub().cluster.clusterId, await append('orders')]).toEqual([clusterId, 3]);
  expect(hub().topics.partition('orders', 0)!.leaderEpoch).toBeGreaterThan(leaderEpoch);
  expect(await hub().cluster.allocateProducerId()).toBeGreaterThan(producerId);
});

it('keeps security on, with its rules and settings, and stores no credentials', async () => {
  await begin({ nodes: 1, toml: SECURED, settings: SHARED_VOLUME_SETTINGS });
  const put = (key: string, value: unknown) => ({
    key: `/polylog/test/${key}`,
    value: JSON.stringify(value),
  });
  const [rule, user] = [put('security/rule/a', { effect: 'deny' }), put('security/user/a', { hash: 'HASH' })];
  cluster.etcd.transact({
    compare: [],
    put: [rule, user, put('security/generation/b', 7)],
    delete: [],
    leaseId: undefined,
  });
  await hub().cluster.sync();
  const keys = ['settings', 'volume', 'security/rule/a', 'security/generation/b'];
  const before = keys.map(stored);
  await loseEtcd();
  expect(readFileSync(layoutPath(1), 'utf8')).not.toMatch(/HASH|plaintext-secret/);

  const config = cluster.configOf(1);
  await expect(recoverWith(cluster.configOf(1, { toml: '' }))).rejects.toThrow('had security on');
  await expect(recoverWith({ ...config, cluster: { ...config.cluster, name: 'typo' } })).rejects.toThrow(
    'belongs to cluster "test"',
  );
  await expect(recoverWith(cluster.configOf(1, { settings: [] }))).rejects.toThrow('has the mode');
  expect(cluster.etcd.entries.size).toBe(0);
  await recoverWith({ ...config, topics: { ...config.topics, statePartitions: 9 } });
  expect(keys.map(stored)).toEqual(before);
  await expect(cluster.start(1, cluster.configOf(1, { toml: '' }))).rejects.toThrow('has security on');
});

it("rebuilds twice in a row, first from a copy of 0.2.0, and skips the nodes' former broker epochs", async () => {
  await begin({ nodes: 1 });
  await loseEtcd();
  const { supplement: _, ...layout } = JSON.parse(readFileSync(layoutPath(1), 'utf8'));
  rmSync(layoutPath(1));
  await expect(recover(1)).rejects.toThrow('begin on another node');
  const partitions = layout.entries.filter(({ key }: { key: string }) => key.startsWith('partition/'));
  partitions[0].value.leaderBrokerEpoch = 1000;
  writeFileSync(layoutPath(1), JSON.stringify(layout));
  expect((await recover(1))?.losses).toContainEqual(expect.stringContaining('deny rules'));

  const client = cluster.etcd.connect();
  client.faultOf = ({ put }) => {
    if (put[0]?.key.endsWith('/live/1')) cluster.etcd.revision = Math.max(cluster.etcd.revision, 999);
    return undefined;
  };
  vi.spyOn(cluster.etcd, 'connect').mockReturnValueOnce(client);
  await start(1);
  expect(hub().cluster.multiNode!.dataPlane.brokerEpoch).toBeGreaterThan(1000);

  // The copy as a crash would leave it, before its periodic update.
  const firstCopy = readFileSync(layoutPath(1));
  const producerId = await hub().cluster.allocateProducerId();
  await loseEtcd();
  writeFileSync(layoutPath(1), firstCopy);
  await recover(1);
  await start(1);
  expect(await hub().cluster.allocateProducerId()).toBeGreaterThan(producerId + 1e6);
});

it('never elects an in-sync log below the high watermark of another replica without consent', () => {
  const record = {
    leader: 1,
    leaderEpoch: 3,
    leaderBrokerEpoch: 9,
    replicas: [1, 2],
    isr: [1],
    elr: [],
    minIsr: 1,
    adding: [],
    removing: [],
  };
  const staleDisk = {
    key: '',
    nodeId: 1,
    leaderEpoch: 1,
    lastEpoch: 1,
    logEndOffset: 100,
    highWatermark: 100,
  };
  const longer = { ...staleDisk, nodeId: 2, logEndOffset: 900, highWatermark: 900 };
  expect(recoverPartition(record, [staleDisk, longer])).toMatchObject({
    record: { isr: [2] },
    mayLoseData: true,
  });
  const damaged = { ...longer, logEndOffset: 0, isDamaged: true as const };
  expect(recoverPartition(record, [staleDisk, damaged])).toMatchObject({
    record: { isr: [1] },
    mayLoseData: true,
  });
});
