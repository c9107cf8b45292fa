// Operators remove and replace the files of a running cluster member.
import { mkdirSync, readdirSync, renameSync, rmSync } from 'node:fs';
import { afterEach, expect, it } from 'vitest';
import { SHARED_VOLUME_SETTINGS, startCluster, type TestCluster } from '../../helpers/cluster.ts';
import { readAll } from '../../helpers/store-fixture.ts';
import { WAIT } from '../../helpers/volume-pool.ts';
import { createTopic, publish } from '../../src/cluster/records.ts';
import { trackPathCalls } from './path-calls.ts';

let cluster: TestCluster;
afterEach(() => cluster.stop());

const logOf = (nodeId: number) => cluster.node(nodeId).broker.hub.topics.partition('orders', 0)!.log!;

/** Returns the leader's ID. */
async function startWithRecord(settings: string[] = []): Promise<number> {
  cluster = await startCluster({ settings });
  await createTopic(cluster.node(1), 'orders');
  await cluster.settled();
  expect(await publish(cluster.leaderOf('orders'), 'orders')).toBe(1);
  return cluster.leaderOf('orders').nodeId;
}

it('copies the removed active segments of a leader and a follower from the third replica', async () => {
  const leader = await startWithRecord();
  const victims = [leader, (leader % 3) + 1];
  await expect.poll(() => [1, 2, 3].map((id) => logOf(id).flushedOffset), WAIT).toEqual([1, 1, 1]);
  const removed = victims.map((id) => logOf(id).segments[0]!);
  for (const { path } of removed) rmSync(path);
  await expect.poll(() => removed.map(({ isRemoved }) => isRemoved), WAIT).toEqual([true, true]);
  expect(await publish(cluster.node(leader), 'orders')).toBe(2);
  for (const id of victims) await expect.poll(() => readAll(logOf(id)), WAIT).toHaveLength(2);
});

it.for([
  ['replicas', []],
  ['a shared volume', SHARED_VOLUME_SETTINGS],
] as const)(
  "elects another leader when a disk is mounted over the leader's directory, with %s",
  async ([, settings]) => {
    const betweenCalls = trackPathCalls();
    const leader = await startWithRecord([...settings]);
    const { dataDirectory } = cluster.configOf(leader);
    await betweenCalls(() => {
      renameSync(dataDirectory, `${dataDirectory}-covered`);
      mkdirSync(dataDirectory);
    });
    await expect.poll(() => cluster.leaderOf('orders').nodeId, WAIT).not.toBe(leader);
    await expect.poll(() => publish(cluster.leaderOf('orders'), 'orders'), WAIT).toBe(2);
    await cluster.node(leader).stop();
    expect(readdirSync(dataDirectory)).toEqual([]);
  },
);
