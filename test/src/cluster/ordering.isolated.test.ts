// Live order across leaders. Each topic has one replica, so that only the ordering protocol connects the nodes.
import { afterAll, afterEach, beforeAll, expect, it, onTestFinished, vi } from 'vitest';
import { ORDER_METHOD } from '../../../src/cluster/forwarding/ordering/messages.ts';
import { bridgeTo, currentLink, LISTENER } from '../../end-to-end/bridge-fixture.ts';
import { startCluster, type TestCluster } from '../../helpers/cluster.ts';
import { kafkajsOn } from '../../helpers/kafka-clients.ts';
import { startMockBroker } from '../../helpers/mock-broker.ts';
import { mqttJsOn, Queue } from '../../helpers/mqtt-clients.ts';
import { StallFreeClock } from '../../helpers/stall-free-clock.ts';

const NODES = [1, 2, 3];
let cluster: TestCluster;
let remote: Awaited<ReturnType<typeof startMockBroker>>;
const hubOf = (nodeId: number) => cluster.node(nodeId).broker.hub;
const peersOf = (nodeId: number) => hubOf(nodeId).cluster.multiNode!.peers;
const partitionOn = (nodeId: number) => hubOf(nodeId).topics.get(`t${nodeId}`)!.partitions[0]!;
const numbers = (count: number) => Array.from({ length: count }, (_, index) => index);
const isWaitingForDisk = () => process.getActiveResourcesInfo().some((name) => name.startsWith('FSReq'));

beforeAll(async () => {
  remote = await startMockBroker({});
  // The nodes give up the order after a stall of one second, so the time that the disk takes must not count.
  const clock = new StallFreeClock(isWaitingForDisk);
  cluster = await startCluster({ clock, toml: LISTENER + bridgeTo(remote.port, 'in = ["+/x"]') });
  for (const id of NODES)
    await hubOf(1).topics.create({
      name: `t${id}`,
      partitions: 1,
      replicationFactor: 1,
      assignments: [[id]],
      config: {},
    });
  await cluster.settled();
});
afterEach(() => void vi.restoreAllMocks());
afterAll(() => cluster.stop().finally(remote.close));

async function connect(nodeId: number) {
  const client = await mqttJsOn(cluster.node(nodeId).mqttPort, 5);
  onTestFinished(() => client.endAsync(true));
  return client;
}

/** Returns a function that publishes to the topic that a node leads. */
async function publisher(nodeId: number) {
  const client = await connect(nodeId);
  return (leader: number, payload: string) => client.publishAsync(`t${leader}/x`, payload, { qos: 1 });
}

/** Returns a function that takes the next messages. */
async function subscriber(nodeId: number) {
  const client = await connect(nodeId);
  const messages = new Queue<string>();
  client.on('message', (_topic, payload) => messages.push(String(payload).trim()));
  await client.subscribeAsync('#', { qos: 1 });
  return async (count: number) => {
    const taken: string[] = [];
    while (taken.length < count) taken.push(await messages.next());
    return taken;
  };
}

/** Replaces the results of a node's requests for which `replace` returns a promise. */
function intercept(
  nodeId: number,
  replace: (to: number, method: string, send: () => Promise<unknown>) => unknown,
) {
  const request = peersOf(nodeId).request.bind(peersOf(nodeId));
  vi.spyOn(peersOf(nodeId), 'request').mockImplementation(
    (...call) => replace(call[0], call[1], () => request(...call)) || request(...call),
  );
}

it('keeps the order of connections that send bursts through all nodes at once', async () => {
  const subscribers = await Promise.all(NODES.map(subscriber));
  const publishers = await Promise.all(NODES.map(publisher));
  // The padding fills several batches per partition.
  await Promise.all(
    publishers.flatMap((publish, id) =>
      numbers(200).map((index) => publish(1 + ((id + index) % 3), `${id}:${index}`.padEnd(8000))),
    ),
  );
  for (const take of subscribers) {
    const messages = await take(600);
    for (const id of numbers(3))
      expect(messages.filter((text) => text.startsWith(`${id}:`))).toEqual(
        numbers(200).map((index) => `${id}:${index}`),
      );
  }
});

it('orders a lone publish with one request to each other node', async () => {
  const [take, publish] = await Promise.all([subscriber(3), publisher(3)]);
  const requests = vi.spyOn(peersOf(3), 'request');
  await publish(2, 'alone');
  await take(1);
  const asked = requests.mock.calls.filter(([, method]) => method.startsWith('order.'));
  expect(asked.map(([nodeId]) => nodeId).sort()).toEqual([1, 2]);
});

it('keeps the order of a burst that arrives over a bridge', async () => {
  const [take, link] = await Promise.all([subscriber(3), currentLink(cluster.nodes, remote.connections)]);
  for (const index of numbers(30))
    link.send({
      cmd: 'publish',
      topic: `t${1 + (index % 3)}/x`,
      payload: `${index}`,
      qos: 1,
      messageId: index + 1,
      dup: false,
      retain: false,
    });
  expect(await take(30)).toEqual(numbers(30).map(String));
});

it('waits for an earlier publish that its leader refused at first', async () => {
  const [take, publish] = await Promise.all([subscriber(3), publisher(1)]);
  const busy = { refused: 'not-leader', message: 'not yet' } as const;
  vi.spyOn(partitionOn(2), 'appendAt').mockReturnValueOnce(busy).mockReturnValueOnce(busy);
  await Promise.all([publish(2, 'open'), publish(3, 'close')]);
  expect(await take(2)).toEqual(['open', 'close']);
});

it("orders a connection's publishes although one leader's stamps are an hour ahead", async () => {
  const [take, publish] = await Promise.all([subscriber(3), publisher(1)]);
  hubOf(2).arrivals.observe(hubOf(2).arrivals.latest + 3_600_000 * 2048);
  await Promise.all([publish(2, 'a'), publish(3, 'b'), publish(2, 'c'), publish(1, 'd')]);
  expect(await take(4)).toEqual([...'abcd']);
});

it('holds other writers only until the lease of an abandoned reservation ends', async () => {
  const [take, publish] = await Promise.all([subscriber(3), publisher(3)]);
  const producer = kafkajsOn(cluster.node(2).kafkaPort).producer();
  await producer.connect();
  onTestFinished(() => producer.disconnect());
  const partition = partitionOn(2);
  const { leaderEpoch, logEndOffset } = partition;
  const partitions = [{ key: partition.proxy.route.key, leaderEpoch }];
  const firstStamp = hubOf(2).arrivals.next() + 1000 * 2048;
  const request = { lockId: -1, partitions, firstStamp, endStamp: firstStamp + 256 };
  expect(await peersOf(1).request(2, ORDER_METHOD.RESERVE, request, 5000)).toMatchObject({
    reply: { isGranted: true },
  });
  hubOf(2).arrivals.observe(firstStamp);
  let isReleased = false;
  void partition.reservation!.then(() => {
    isReleased = true;
  });
  const writes = [publish(2, 'mqtt'), producer.send({ topic: 't2', messages: [{ value: 'kafka' }] })];
  await Promise.race(writes);
  expect(isReleased).toBe(true);
  await Promise.all(writes);
  expect(partition.logEndOffset).toBe(logEndOffset + 2);
  expect((await take(2)).sort()).toEqual(['kafka', 'mqtt']);
});

it('delivers the other partitions in order while a leader is silent, and waits for it only once', async () => {
  const [take, publish] = await Promise.all([subscriber(1), publisher(1)]);
  const held: { method: string; resume(): void }[] = [];
  intercept(
    1,
    (to, method, send) =>
      to === 3 &&
      /^order\.|append/.test(method) &&
      new Promise((resolve) => held.push({ method, resume: () => resolve(send()) })),
  );
  const writes = [];
  for (const _ of numbers(3)) {
    writes.push(publish(2, 'a'), publish(3, 'late'), publish(1, 'b'), publish(2, 'c'));
    expect(await take(3)).toEqual([...'abc']);
  }
  expect(
    held
      .map(({ method }) => method)
      .filter((method) => method.startsWith('order.'))
      .sort(),
  ).toEqual([ORDER_METHOD.LOCK, ORDER_METHOD.REPORT]);
  vi.restoreAllMocks();
  for (const { resume } of held) resume();
  await Promise.all(writes);
  expect(await take(3)).toEqual(['late', 'late', 'late']);
  await Promise.all([publish(3, 'a'), publish(1, 'b'), publish(3, 'c'), publish(2, 'd')]);
  expect(await take(4)).toEqual([...'abcd']);
});

it('orders the first publishes after a silent link has failed and returned', async () => {
  const [take, publish] = await Promise.all([subscriber(2), publisher(1)]);
  const failures: ((result: object) => void)[] = [];
  intercept(
    1,
    (to, method) =>
      to === 3 &&
      (method === ORDER_METHOD.RESERVE || method === ORDER_METHOD.LOCK) &&
      new Promise((resolve) => {
        failures.push(resolve);
      }),
  );
  // The round gets no reservation, so each publish waits for the one before it.
  await Promise.all(numbers(12).map((index) => publish(2 + (index % 2), `${index}`)));
  expect(await take(12)).toEqual(numbers(12).map(String));
  vi.restoreAllMocks();
  for (const fail of failures) fail({ failed: 'timeout', message: '' });
  await publish(3, 'returned');
  await take(1);
  await Promise.all([publish(1, 'a'), publish(3, 'b'), publish(2, 'c'), publish(3, 'd'), publish(1, 'e')]);
  expect(await take(5)).toEqual([...'abcde']);
});
