// A cluster's restore points around a deletion, a stop and an unavailable partition.
import { expect, it } from 'vitest';
import { ClusterCut } from '../../../src/cluster/backup/cluster-cut.ts';
import { callApi } from '../../cluster/backups/workload.ts';
import { spyOn } from '../backup/points/fixture.ts';
import {
  append,
  enableBackup,
  open,
  polylog,
  restore,
  takePoint,
  targetOf,
  valuesOf,
} from './backup-fixture.ts';

const EVENTS = {
  'another node is asked for one': (cluster) =>
    polylog(cluster, `backups now --admin ${cluster.node(2).adminUrl}`),
  'another node deletes a topic': (cluster) => callApi(cluster.node(2), 'DELETE /topics/orders'),
  'all nodes stop at once': (cluster) => Promise.all(cluster.nodes.map((node) => node.stop())),
};

it.for(Object.keys(EVENTS))('takes a point when %s', async (event) => {
  const cluster = await open([]);
  for (const node of cluster.nodes) await enableBackup(cluster, node);
  for (const value of [0, 1, 2]) await append(cluster.node(1), value, value);
  await EVENTS[event](cluster);
  expect(await valuesOf(await restore(cluster, '', `restore ${targetOf(cluster)} data`))).toEqual([0, 1, 2]);
});

it('writes incomplete points once a partition has had no leader for longer than a failover', async () => {
  const cluster = await open([]);
  await callApi(cluster.node(1), 'POST /topics', { topic: 'sole', partitions: 1, replicationFactor: 1 });
  await cluster.settled();
  const leader = cluster.leaderOf('sole');
  const coordinator = cluster.nodes.find((node) => node !== leader);
  await append(coordinator, 0, 7, 'sole');
  await enableBackup(cluster, coordinator);
  await leader.stop();
  await append(coordinator, 0, 1);
  expect(await takePoint(coordinator)).toMatchObject({ state: 'failing' });
  // Moving the clock for longer would end every lease.
  const { take } = ClusterCut;
  spyOn(ClusterCut, 'take').mockImplementationOnce((parts, kind, signal, tolerates) => {
    const laterMs = parts.context.clock.monotonic() + 30_000;
    const monotonic = spyOn(parts.context.clock, 'monotonic').mockReturnValue(laterMs);
    const isTolerant = tolerates();
    monotonic.mockRestore();
    return take(parts, kind, signal, () => isTolerant);
  });
  expect(await takePoint(coordinator)).toMatchObject({
    state: 'incomplete',
    error: expect.stringContaining('sole-0'),
  });
  const hub = await restore(cluster, '', `restore ${targetOf(cluster)} data`);
  expect([await valuesOf(hub), await valuesOf(hub, 'sole')]).toEqual([[1], [7]]);
  await cluster.start(leader.nodeId);
  await cluster.settled();
  expect(await takePoint(coordinator)).toMatchObject({ state: 'ok' });
});
