import { afterAll, beforeAll, expect, it, onTestFinished, vi } from 'vitest';
import { TestClock } from '../../helpers/clocks.ts';
import { startCluster, type TestCluster } from '../../helpers/cluster.ts';
import { StallFreeClock } from '../../helpers/stall-free-clock.ts';
import { eventually } from '../../helpers/wait.ts';
import { createTopic } from '../cluster/records.ts';
import { candidates, fleet, indexMetric, matches, recordsOf, write } from './index-fixture.ts';

const [LEADER, FOLLOWER, OTHER] = [1, 2, 3];
const FILTERS = ['+/d7/cmd'];
const MESSAGES = fleet(3000, 500).map(({ topic }) => ({ topic }));
const EXPECTED = matches(MESSAGES, FILTERS);

let cluster: TestCluster;
const hubOf = (nodeId: number) => cluster.node(nodeId).broker.hub;
const partitionOf = (nodeId: number) => hubOf(nodeId).topics.partition('site', 0)!;
const find = (nodeId: number) =>
  candidates(hubOf(nodeId), partitionOf(nodeId), FILTERS, { to: MESSAGES.length });
const readBytes = (nodeId: number) => indexMetric(hubOf(nodeId), 'read_bytes_total');

beforeAll(async () => {
  // With real deadlines, a stop on a slow disk would discard the open spans.
  const clock = Object.assign(new StallFreeClock(), { realTime: new TestClock() });
  cluster = await startCluster({ clock });
  await createTopic(cluster.node(LEADER), 'site', {
    replicationFactor: 2,
    assignments: [[LEADER, FOLLOWER]],
  });
  await cluster.settled();
  for (const nodeId of [FOLLOWER, OTHER]) hubOf(nodeId).topicIndex.keepCurrent();
  await write(partitionOf(LEADER), MESSAGES, {}, 500);
});
afterAll(() => cluster.stop());

it('indexes on a follower, which keeps its index through a restart', async () => {
  await eventually(() => expect(readBytes(FOLLOWER)).toBe(partitionOf(LEADER).byteSize));
  expect(await find(FOLLOWER)).toEqual(EXPECTED);
  await cluster.node(FOLLOWER).broker.stop();
  await cluster.start(FOLLOWER);
  await eventually(() => expect(partitionOf(FOLLOWER).proxy.isInSync).toBe(true));
  expect(await find(FOLLOWER)).toEqual(EXPECTED);
  expect([readBytes(FOLLOWER), readBytes(LEADER)]).toEqual([0, 0]);
});

it('asks the leader on a node without a replica', async () => {
  expect(await find(OTHER)).toEqual(EXPECTED);
  expect(readBytes(OTHER)).toBe(0);
  await find(OTHER);
  expect(hubOf(OTHER).topicIndex.firstLevelOf(partitionOf(OTHER), 0, MESSAGES.length)).toBe('site');
  const excerptOn = async (nodeId: number) =>
    recordsOf(hubOf(nodeId), await hubOf(nodeId).topicIndex.readExcerpt(partitionOf(nodeId), 1040));
  expect(await excerptOn(OTHER)).toEqual(await excerptOn(FOLLOWER));
});

it('scans while the leader has other mapping settings', async () => {
  const { mappings } = hubOf(OTHER).mapping;
  const { settings } = mappings;
  onTestFinished(() => mappings.configure(settings));
  mappings.configure({ topicLevelsMax: 2 });
  expect((await find(OTHER)).offsets).toHaveLength(MESSAGES.length);
});

it('scans if the leader has closed its index, and does not keep asking', async () => {
  await hubOf(LEADER).topicIndex.close();
  const request = vi.spyOn(hubOf(OTHER).cluster.multiNode!.peers, 'request');
  for (let round = 0; round < 3; round++) expect((await find(OTHER)).offsets).toHaveLength(MESSAGES.length);
  expect(request.mock.calls.filter(([, method]) => method === 'topic-index.find')).toHaveLength(1);
});
