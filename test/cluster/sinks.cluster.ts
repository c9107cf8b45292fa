// An HTTP sink through kill -9 of a single node, and through changes of its owner in a cluster.
import { afterEach, beforeEach, expect, it, onTestFinished } from 'vitest';
import { startCluster, type TestCluster, type TestNode } from '../helpers/cluster.ts';
import { startHubProcess, temporaryDirectory } from '../helpers/hub-process.ts';
import { SinkEndpoint } from '../helpers/sink-endpoint.ts';
import { eventually } from '../helpers/wait.ts';
import { publish, reloadSinks, sinkToml, viewOf } from '../src/features/sinks/sink-hub.ts';

const PARTITIONS = [0, 1, 2];
const TOPIC = `[[topic]]\nname = "plant"\npartitions = ${PARTITIONS.length}\n`;
let endpoint: SinkEndpoint;
let sink: string;

beforeEach(async () => {
  endpoint = await SinkEndpoint.start();
  sink = sinkToml('hook', endpoint.url, '["plant"]', 'batch_records = 7');
});
afterEach(() => endpoint.close());

const numbers = (from: number, to: number): string[] =>
  Array.from({ length: to - from }, (_, index) => String(from + index));

async function api(adminUrl: string, path: string, body?: object) {
  const options = body && {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(body),
  };
  const response = await fetch(`${adminUrl}/api/v1/${path}`, options);
  const text = await response.text();
  expect(response.ok, text).toBe(true);
  return JSON.parse(text);
}

/** Records may be repeated, but their first deliveries are complete and in order. */
function untilDelivered(count: number): Promise<void> {
  return eventually(() => {
    for (const partition of PARTITIONS) {
      const values = endpoint.records.flatMap((record) =>
        record.partition === partition ? [record.value] : [],
      );
      expect([...new Set(values)]).toEqual(numbers(0, count));
    }
  });
}

async function openCluster(toml: string): Promise<TestCluster> {
  const cluster = await startCluster({ toml });
  onTestFinished(() => cluster.stop());
  // The controller creates declared topics in the background.
  await eventually(() => {
    for (const { broker } of cluster.nodes) expect(broker.hub.topics.get('plant')).toBeDefined();
  });
  if (toml.includes(sink)) await soleOwner(cluster);
  await cluster.settled();
  await cluster.electPreferred();
  return cluster;
}

const produce = ({ broker }: TestNode, from: number, to: number) =>
  Promise.all(PARTITIONS.map((partition) => publish(broker.hub, 'plant', numbers(from, to), partition)));

const soleOwner = (cluster: TestCluster): Promise<TestNode> =>
  eventually(() => {
    const running = cluster.nodes.filter(({ broker }) => broker.sinks!.positions('hook') !== undefined);
    // A node that has not opened the cursor table yet names itself, and reports the sink as down.
    for (const { broker } of cluster.nodes)
      expect(running.map(({ nodeId }) => nodeId)).toEqual([broker.sinks!.ownerOf('hook')]);
    return running[0]!;
  });

it('resumes after kill -9 during a write, and repeats nothing after a clean stop', async () => {
  const directory = temporaryDirectory();
  const start = () => startHubProcess(directory.path, TOPIC + sink, ['http']);
  let hub = await start();
  onTestFinished(() => hub.kill().then(directory.remove));
  const append = async (from: number, to: number) => {
    const records = PARTITIONS.flatMap((partition) =>
      numbers(from, to).map((value) => ({ partition, value })),
    );
    const response = await fetch(`${hub.adminUrl}/api/v1/topics/plant/records`, {
      method: 'POST',
      headers: { 'content-type': 'application/x-ndjson' },
      body: records.map((record) => JSON.stringify(record)).join('\n'),
    });
    expect(response.ok, await response.text()).toBe(true);
  };
  endpoint.answer = () => (endpoint.accepted.length < 10 ? 200 : 'hang');
  await append(0, 100);
  await eventually(() => expect(endpoint.requests.length).toBeGreaterThan(10));
  await hub.kill();
  endpoint.answer = () => 200;
  hub = await start();
  await untilDelivered(100);
  await eventually(async () =>
    expect(await api(hub.adminUrl, 'sinks')).toMatchObject({ items: [{ lag: 0 }] }),
  );
  await hub.stop();
  const delivered = endpoint.records.length;
  hub = await start();
  await append(100, 101);
  await untilDelivered(101);
  expect(endpoint.records).toHaveLength(delivered + PARTITIONS.length);
});

it('runs on one node, answers through the others, and survives the crash of its owner', async () => {
  const cluster = await openCluster(TOPIC + sink);
  const owner = await soleOwner(cluster);
  const other = cluster.nodes.find((node) => node !== owner)!;
  await produce(other, 0, 50);
  await untilDelivered(50);
  await eventually(async () =>
    expect(await api(other.adminUrl, 'sinks')).toMatchObject({
      items: [{ nodeId: owner.nodeId, state: 'running', lag: 0 }],
    }),
  );
  expect(JSON.stringify(await api(other.adminUrl, 'problems'))).not.toContain('sink-down');

  endpoint.answer = () => 503;
  await produce(other, 50, 100);
  await eventually(() => expect(viewOf(owner.broker, 'hook')).toMatchObject({ state: 'retrying', lag: 150 }));
  // The reset commits the cursors, so the next owner must start exactly there.
  for (const partition of PARTITIONS)
    await api(other.adminUrl, 'sinks/hook:reset', { to: 'offset:40', partition });
  cluster.kill(owner.nodeId);
  cluster.evict(owner.nodeId);
  await owner.broker.stop();
  await cluster.settled();
  await soleOwner(cluster);
  const delivered = endpoint.records.length;
  endpoint.answer = () => 200;
  await produce(other, 100, 110);
  await untilDelivered(110);
  expect(endpoint.records).toHaveLength(delivered + 70 * PARTITIONS.length);
});

it('releases held records through another node', async () => {
  const cluster = await openCluster(TOPIC + sink);
  const owner = await soleOwner(cluster);
  const other = cluster.nodes.find((node) => node !== owner)!;
  const untilListed = (view: object) =>
    eventually(async () => expect(await api(other.adminUrl, 'sinks')).toMatchObject({ items: [view] }));
  endpoint.answer = () => 422;
  await produce(other, 0, 2);
  await untilListed({ held: 6, skipped: 0 });
  await api(other.adminUrl, 'sinks/hook:release', {});
  await untilListed({ state: 'running', held: 0, skipped: 6, lag: 0 });
});

it('stops on a node that hands it over, and reports an owner without the declaration', async () => {
  const cluster = await openCluster(TOPIC + sink);
  const first = await soleOwner(cluster);
  await produce(first, 0, 20);
  await first.stop();
  await cluster.settled();
  const second = await soleOwner(cluster);
  await produce(second, 20, 40);
  await cluster.start(first.nodeId);
  await cluster.settled();
  await cluster.electPreferred();
  const third = await soleOwner(cluster);
  expect(third.nodeId).toBe(first.nodeId);
  await produce(third, 40, 60);
  await untilDelivered(60);

  await reloadSinks(third.broker, '');
  await eventually(async () =>
    expect(JSON.stringify(await api(second.adminUrl, 'problems'))).toContain(
      'Declare the sink on every node',
    ),
  );
});
