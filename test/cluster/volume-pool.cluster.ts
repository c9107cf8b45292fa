// The volume pool in both kinds of cluster.
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, expect, it } from 'vitest';
import { SHARED_VOLUME_SETTINGS, startCluster, type TestCluster } from '../helpers/cluster.ts';
import {
  checkVolumes,
  consume,
  polylog,
  produce,
  segmentsUnder,
  unmount,
  WAIT,
} from '../helpers/volume-pool.ts';

const NODE_IDS = [1, 2];
let cluster: TestCluster;
let nextSequence: number;

afterEach(() => cluster.stop());

/** @param pathOf the directory of the volume `cold`, relative to the cluster's */
async function start(pathOf: (nodeId: number) => string, settings: readonly string[] = []) {
  cluster = await startCluster({ nodes: 0, settings });
  nextSequence = 0;
  const at = (nodeId: number): string => join(cluster.directory, pathOf(nodeId));
  const startNode = (nodeId: number) =>
    cluster.start(
      nodeId,
      cluster.configOf(nodeId, { toml: `[[volume]]\nname = "cold"\npath = "${pathOf(nodeId)}"\n` }),
    );
  for (const nodeId of NODE_IDS) mkdirSync(at(nodeId), { recursive: true });
  await Promise.all(NODE_IDS.map(startNode));
  await Promise.all(cluster.nodes.map(checkVolumes));
  await cluster.settled();
  await cluster.electPreferred();
  await polylog(cluster.node(1), 'topics create events --partitions 1 --config polylog.volumes=cold');
  await cluster.settled();
  return { at, startNode };
}

/** Idempotent, because an attempt that meets a move may be stored despite its error. */
async function append(value: string): Promise<void> {
  const sequence = nextSequence++;
  await expect.poll(() => produce(cluster.leaderOf('events'), 'events', 0, value, sequence), WAIT).toBe(0);
}
const expectRecords = (...values: string[]) =>
  expect.poll(() => consume(cluster.leaderOf('events'), 'events', 0), WAIT).toEqual(values);

it('a replica waits for its volume, moves off it, and is deleted from it', async () => {
  const { at, startNode } = await start((nodeId) => `cold-${nodeId}`);
  await append('a');
  for (const nodeId of NODE_IDS) await expect.poll(() => segmentsUnder(at(nodeId)), WAIT).toHaveLength(1);

  const { nodeId: first } = cluster.leaderOf('events');
  const second = 3 - first;
  await cluster.node(first).stop();
  const mount = unmount(at(first));
  const node = await startNode(first);
  expect(node.broker.hub.topics.partition('events', 0)?.openError).toContain('volume "cold" is offline');
  await expect.poll(() => node.broker.hub.cluster.inSyncReplicasOf('events', 0), WAIT).toEqual([second]);
  await append('b');
  mount();
  await checkVolumes(node);
  await cluster.settled();

  await polylog(node, 'volumes move events default');
  await cluster.settled();
  await append('c');
  await expectRecords('a', 'b', 'c');
  for (const nodeId of NODE_IDS) await expect.poll(() => segmentsUnder(at(nodeId)), WAIT).toEqual([]);
  await polylog(node, `volumes move events cold --node ${second}`);
  expect(await polylog(node, 'volumes show events')).toMatch(new RegExp(`0 +${second} +cold`));
  await cluster.settled();
  await polylog(node, `partitions move events:0 --to ${first}`);
  await expect.poll(() => segmentsUnder(at(second)), WAIT).toEqual([]);
  await expectRecords('a', 'b', 'c');
});

it('a partition on a shared pool volume goes offline with it, and moves in both directions', async () => {
  const { at } = await start(() => 'cold', SHARED_VOLUME_SETTINGS);
  const main = join(cluster.directory, 'volume');
  const { topicId } = cluster.node(1).broker.hub.topics.get('events')!;
  await append('a');
  // A listing fails if it meets the removal of an earlier leader's directory.
  await expect
    .poll(() => [at(1), main].map((root) => segmentsUnder(root, topicId).length), WAIT)
    .toEqual([1, 0]);

  for (const [volume, left] of [
    ['default', at(1)],
    ['cold', main],
  ] as const) {
    await polylog(cluster.node(1), `volumes move events ${volume}`);
    await append(volume);
    await expect.poll(() => segmentsUnder(left, topicId), WAIT).toEqual([]);
  }
  await cluster.leaderOf('events').stop();
  await cluster.settled();
  await expectRecords('a', 'default', 'cold');

  const [node] = cluster.nodes;
  const mount = unmount(at(1));
  await checkVolumes(node!);
  await expect.poll(() => node!.broker.hub.topics.partition('events', 0)?.isLeader, WAIT).toBe(false);
  expect(await produce(node!, 'events', 0, 'refused')).not.toBe(0);
  await polylog(node!, 'topics delete events');
  mount();
  await checkVolumes(node!);
  await expect.poll(() => segmentsUnder(at(1)), WAIT).toEqual([]);
});
