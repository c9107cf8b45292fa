import { rmSync } from 'node:fs';
import { expect, it, onTestFinished, vi } from 'vitest';
import { type RecoveryOptions, recoverCluster } from '../../../../src/cluster/offline/recovery.ts';
import { recoverPartition } from '../../../../src/cluster/offline/survey.ts';
import { nodeFileSystem } from '../../../../storage/index.ts';
import { MetadataRevisionFile } from '../../../../storage/replica/index.ts';
import { SHARED_VOLUME_SETTINGS, startCluster, type TestCluster } from '../../../helpers/cluster.ts';
import { createTopic, publish } from '../records.ts';
import { INTERRUPTED, offline } from './fixture.ts';

let cluster: TestCluster;

/** Returns a function that stops the nodes and restores the keys, but leaves etcd's revision as high as it is. */
async function startAndBackUp(nodes: number, settings: string[] = []): Promise<() => Promise<void>> {
  cluster = await startCluster({ nodes, settings: ['topics.state_partitions=1', ...settings] });
  onTestFinished(() => cluster.stop());
  for (const name of ['old', 'deleted']) await createTopic(cluster.node(1), name);
  await cluster.settled();
  const { entries } = cluster.etcd;
  const backup = [...entries].filter(([, { leaseId }]) => leaseId === undefined);
  return async () => {
    for (const node of cluster.nodes) await node.stop();
    entries.clear();
    for (const [key, entry] of backup) entries.set(key, entry);
  };
}

const recover = (nodeId: number, options?: RecoveryOptions, interruptAt?: number) =>
  offline(cluster, nodeId, (context) => recoverCluster(context, options), interruptAt);
const append = (topic: string) => publish(cluster.leaderOf(topic), topic);

async function start(...nodeIds: number[]): Promise<void> {
  await Promise.all(nodeIds.map((nodeId) => cluster.start(nodeId)));
  await cluster.settled();
}

it('keeps the records, topics and nodes that are newer than the backup, despite interruptions', async () => {
  const restore = await startAndBackUp(2);
  await start(3);
  await cluster.node(1).stop();
  expect(await recover(1)).toBeUndefined();
  const { hub } = cluster.node(2).broker;
  await hub.topics.delete('deleted');
  await createTopic(cluster.node(2), 'new', { config: { 'retention.ms': '-1' } });
  await cluster.settled();
  expect([await append('old'), await append('new')]).toEqual([1, 1]);
  const producerId = await cluster.node(3).broker.hub.cluster.allocateProducerId();
  await restore();

  for (const nodeId of [1, 2, 3])
    await expect(cluster.start(nodeId)).rejects.toThrow('restored from a backup');
  const { revision } = cluster.etcd;
  await recover(1, { dryRun: true });
  expect(cluster.etcd.revision).toBe(revision);
  expect(await recover(1)).toMatchObject({ awaited: [2, 3] });
  await expect(cluster.start(1)).rejects.toThrow('being recovered');
  await recover(2);
  for (const point of [1, 3, 5, 7, 3, 5, 7]) await expect(recover(3, {}, point)).rejects.toBe(INTERRUPTED);
  expect(await recover(3)).toEqual({ awaited: [], unknownTopics: [] });

  await start(1, 2, 3);
  expect([await append('old'), await append('new')]).toEqual([2, 2]);
  const recovered = cluster.node(1).broker.hub;
  expect(recovered.topics.get('deleted')).toBeUndefined();
  expect(recovered.topics.get('new')).toMatchObject({ record: { config: { 'retention.ms': '-1' } } });
  expect(await recovered.cluster.allocateProducerId()).toBeGreaterThan(producerId);
});

it.each([
  ['local disks', [], 1_000_000_002],
  ['a shared volume', SHARED_VOLUME_SETTINGS, 2],
])('recovers on %s without a lost node only with loseData', async (_, settings, endOffset) => {
  const restore = await startAndBackUp(2, settings);
  await append('old');
  await restore();
  rmSync(cluster.configOf(2).dataDirectory, { recursive: true });
  await expect(recover(1, { without: [2] })).rejects.toThrow('--lose-data');
  expect(await recover(1, { without: [2], loseData: true })).toMatchObject({ awaited: [] });
  await start(1, 2);
  expect(await append('old')).toBe(endOffset);
});

it('ages all records from their arrival once etcd has lost the retention cutoff', async () => {
  await startAndBackUp(1);
  await cluster.node(1).stop();
  cluster.etcd.entries.clear();
  await recover(1);
  await start(1);
  expect(cluster.node(1).broker.hub.retentionCutoff.stamp).toBe(0);
});

it('detects a restore after another node has written to the restored etcd', async () => {
  const restore = await startAndBackUp(1);
  const { revision } = cluster.etcd;
  await createTopic(cluster.node(1), 'new');
  const file = new MetadataRevisionFile(nodeFileSystem, cluster.configOf(1).dataDirectory);
  await vi.waitUntil(async () => (await file.read()).markedRevision > revision, 10_000);
  await restore();
  cluster.etcd.transact({
    compare: [],
    put: [{ key: '/polylog/test/catalog', value: '{}' }],
    delete: [],
    leaseId: undefined,
  });
  await expect(cluster.start(1)).rejects.toThrow('restored from a backup');
});

it("prefers an in-sync replica to a deposed leader's tail with a higher epoch", () => {
  const record = {
    leader: 1,
    leaderEpoch: 3,
    leaderBrokerEpoch: 9,
    replicas: [1, 2, 3],
    isr: [1, 3],
    elr: [],
    minIsr: 2,
    adding: [],
    removing: [],
  };
  const inSync = { key: '', nodeId: 1, leaderEpoch: 3, lastEpoch: 1, logEndOffset: 5 };
  const deposed = { key: '', nodeId: 2, leaderEpoch: 2, lastEpoch: 2, logEndOffset: 1 };
  expect(recoverPartition(record, [deposed, inSync])).toMatchObject({
    record: { isr: [1] },
    mayLoseData: false,
  });
  expect(recoverPartition(record, [deposed])).toMatchObject({ record: { isr: [2] }, mayLoseData: true });
});

it.each([
  [2, [3], false],
  [2, [3, 4], false],
  [2, [2, 3], true],
  [1, [3], true],
])('with a minimum ISR of %i and without nodes %j, gives up a tail: %s', (minIsr, leftOut, isLost) => {
  const replicas = [1, 2, 3];
  const leader = { leader: 1, leaderEpoch: 1, leaderBrokerEpoch: 9 };
  const record = { ...leader, replicas, isr: replicas, elr: [], minIsr, adding: [], removing: [] };
  const log = { key: '', nodeId: 1, leaderEpoch: 1, lastEpoch: 1, logEndOffset: 5 };
  expect(recoverPartition(record, [log], leftOut).record.lostTail !== undefined).toBe(isLost);
});
