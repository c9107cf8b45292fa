import { connectAsync, type MqttClient } from 'mqtt';
import { afterAll, afterEach, beforeAll, describe, expect, it, vi } from 'vitest';
import { createClient } from '../../../src/embedded/client.ts';
import { partitionOfKey } from '../../../storage/base/murmur2.ts';
import { startCluster, type TestCluster } from '../../helpers/cluster.ts';
import { mqttJsOn, Queue } from '../../helpers/mqtt-clients.ts';
import { until } from '../../helpers/wait.ts';

const MQTT_LISTENER = '[[listener]]\nname = "mqtt"\nprotocol = "mqtt"\nbind = "127.0.0.1:0"\n';

let cluster: TestCluster;
const clients: MqttClient[] = [];
beforeAll(async () => {
  cluster = await startCluster({ toml: MQTT_LISTENER });
  // Node 4 has no replica of the retained table, and node 5 has no MQTT listener.
  await Promise.all([cluster.start(4), startWithoutListener()]);
  await cluster.settled();
});
afterEach(async () => {
  vi.restoreAllMocks();
  await Promise.all(clients.splice(0).map((client) => client.endAsync(true)));
});
afterAll(() => cluster.stop());

const startWithoutListener = () => cluster.start(5, cluster.configOf(5, { toml: '' }));
const hubOf = (nodeId: number) => cluster.node(nodeId).broker.hub;

async function createTopic(name: string, replicas: number[]): Promise<void> {
  const request = {
    name,
    partitions: 1,
    replicationFactor: replicas.length,
    assignments: [replicas],
    config: {},
  };
  expect(await hubOf(4).topics.create(request)).not.toHaveProperty('error');
}

async function connect(nodeId: number) {
  const client = await mqttJsOn(cluster.node(nodeId).mqttPort, 5);
  clients.push(client);
  const messages = new Queue<string>();
  client.on('message', (_topic, payload, { retain }) =>
    messages.push(`${retain ? 'retained ' : ''}${payload}`),
  );
  return {
    client,
    next: () => messages.next(),
    publish: (topic: string, payload: string, retain = false) =>
      client.publishAsync(topic, payload, { qos: 1, retain }),
  };
}

async function subscribe(nodeId: number, filter: string) {
  const connection = await connect(nodeId);
  await connection.client.subscribeAsync(filter, { qos: 1 });
  return connection;
}

/** The messages that a new subscription to `<topic>/#` receives before a marker published after it. */
async function initialMessages(nodeId: number, topic: string): Promise<string[]> {
  const { next, publish } = await subscribe(nodeId, `${topic}/#`);
  await publish(`${topic}/a`, 'marker');
  const messages = [];
  for (let message = await next(); message !== 'marker'; message = await next()) messages.push(message);
  return messages;
}

/** Holds a node's next request of a method. Resolves to a function that sends it. */
function holdRequest(
  nodeId: number,
  method: string,
  outcome: Promise<unknown>,
): Promise<() => Promise<unknown>> {
  const peers = hubOf(nodeId).cluster.multiNode!.peers;
  const request = peers.request.bind(peers);
  return new Promise((resolve) => {
    const spy = vi.spyOn(peers, 'request').mockImplementation((...parameters) => {
      if (parameters[1] !== method) return request(...parameters);
      spy.mockRestore();
      resolve(() => request(...parameters));
      return outcome as ReturnType<typeof request>;
    });
  });
}

describe('MQTT delivery in a cluster', () => {
  it('delivers a new topic from its first message on every node, in order and with its properties', async () => {
    const subscribers = await Promise.all([1, 2, 3, 4].map((nodeId) => subscribe(nodeId, 'fresh/#')));
    const { client } = await connect(4);
    const properties = { contentType: 'text/plain', userProperties: { unit: 'C' } };
    const packet = new Promise((resolve) =>
      subscribers[0]!.client.once('message', (...event) => resolve(event[2])),
    );
    const values = [...'abcdef'];
    await Promise.all(values.map((value) => client.publishAsync('fresh/a', value, { qos: 1, properties })));
    for (const { next } of subscribers) for (const value of values) expect(await next()).toBe(value);
    expect(await packet).toMatchObject({ topic: 'fresh/a', properties });
  });

  it('starts a subscription after acknowledged messages of a topic that its node has not seen', async () => {
    await subscribe(4, 'unrelated');
    const publisher = await connect(1);
    cluster.node(4).etcd.areWatchesStalled = true;
    await hubOf(1).topics.create({
      name: 'unseen',
      partitions: 1,
      replicationFactor: 1,
      assignments: [[2]],
      config: {},
    });
    await publisher.publish('unseen/a', 'old');
    expect(await initialMessages(4, 'unseen')).toEqual([]);
    cluster.node(4).etcd.heal();
    expect(await (await subscribe(4, '$replay/earliest/unseen/#')).next()).toBe('old');
  });

  it('does not repeat messages to a session that resumes on a node that is behind', async () => {
    await createTopic('behind', [5]);
    const { publish } = await connect(1);
    const messages = new Queue<string>();
    const resume = async (nodeId: number) => {
      const options = { clientId: 'roamer', clean: false, reconnectPeriod: 0 };
      const client = await connectAsync(`mqtt://127.0.0.1:${cluster.node(nodeId).mqttPort}`, options);
      clients.push(client);
      return client.on('message', (_topic, payload) => messages.push(`${payload}`));
    };
    const first = await resume(1);
    await first.subscribeAsync('behind/#', { qos: 1 });
    const { proxy } = hubOf(4).topics.partition('behind', 0) as unknown as { proxy: { applyReport(): void } };
    const stall = vi.spyOn(proxy, 'applyReport').mockReturnValue();
    await publish('behind/a', 'seen');
    expect(await messages.next()).toBe('seen');
    await first.unsubscribeAsync('none');
    await first.endAsync();
    await resume(4);
    stall.mockRestore();
    await publish('behind/a', 'next');
    expect(await messages.next()).toBe('next');
  });

  it('serves embedded clients and the HTTP tail on nodes without a replica', async () => {
    await createTopic('embedded', [5]);
    const embed = (nodeId: number) => createClient(hubOf(nodeId), cluster.node(nodeId).broker.messaging!);
    const tail = await fetch(`${cluster.node(3).adminUrl}/api/v1/topics/embedded/tail`);
    expect(await embed(1).produce('embedded', { value: 'a' })).toMatchObject([{ offset: 0 }]);
    expect(await embed(2).publish('embedded/a', 'b', { retain: true })).toMatchObject({ offset: 1 });
    const values = [];
    for await (const { value } of embed(4).consume('embedded', { follow: false })) values.push(`${value}`);
    expect(values).toEqual(['a', 'b']);
    let events = '';
    for await (const chunk of tail.body!) {
      events += Buffer.from(chunk);
      if (events.includes('"offset":1')) break;
    }
    expect(events).toContain('"offset":0');
  });

  it('holds publishes to an offline partition, and does not deliver its history when it returns', async () => {
    await createTopic('offline', [5]);
    const publisher = await connect(1);
    // Messages of the last seconds could have followed the SUBACK, as far as the subscriber's node can tell.
    // The hub would correct a step of a minute as a wrong clock.
    const earlier = vi.spyOn(cluster.clock, 'now').mockImplementation(() => Date.now() - 30_000);
    await publisher.publish('offline/a', 'old');
    await publisher.publish('offline/a', 'kept', true);
    earlier.mockRestore();
    cluster.kill(5);
    await cluster.node(4).stop();
    await cluster.start(4);
    await cluster.settled();
    const waiting = publisher.publish('offline/a', 'waited');
    const { next } = await subscribe(4, 'offline/#');
    expect(await next()).toBe('retained kept');
    await startWithoutListener();
    await cluster.settled();
    await waiting;
    await publisher.publish('offline/a', 'new');
    expect(await next()).toBe('waited');
    expect(await next()).toBe('new');
  });
});

describe('retained messages in a cluster', () => {
  it('gives every node the last acknowledged value', async () => {
    await createTopic('state', [5]);
    const { publish } = await connect(2);
    for (const nodeId of [1, 2, 3, 4]) {
      await publish('state/a', `${nodeId}`, true);
      expect(await initialMessages(nodeId, 'state')).toEqual([`retained ${nodeId}`]);
    }
    await publish('state/a', '', true);
    expect(await initialMessages(4, 'state')).toEqual([]);
  });

  it('continues without a gap or a repeat from the retained value of a busy topic', async () => {
    await createTopic('busy', [1, 2, 3]);
    const { publish } = await connect(2);
    await publish('busy/a', '0', true);
    let isPublishing = true;
    const publishing = (async () => {
      for (let value = 1; isPublishing; value++) await publish('busy/a', `${value}`, true);
    })();
    for (const nodeId of [1, 2, 3, 4]) {
      const { next } = await subscribe(nodeId, 'busy/a');
      const first = Number(/^retained (\d+)$/.exec(await next())![1]);
      expect(await next()).toBe(`${first + 1}`);
    }
    isPublishing = false;
    await publishing;
  });

  it.each([
    ['another node', 'gauge'],
    ["the table's leader", 'meter'],
  ])(
    'sends no older value to a repeated subscription on a node that is behind the index, if %s leads the topic',
    async (_, name) => {
      const topic = `${name}/a`;
      const { partitions } = hubOf(4).topics.get('__mqtt_retained')!;
      const partition = partitionOfKey(Buffer.from(topic), partitions.length);
      const leadsTable = (nodeId: number) =>
        hubOf(nodeId).topics.partition('__mqtt_retained', partition)!.isLeader;
      const leader = name === 'gauge' ? 5 : [1, 2, 3].find(leadsTable)!;
      await createTopic(name, [leader]);
      const { publish } = await connect(2);
      const { client, next } = await subscribe(4, topic);
      let reply!: (result: unknown) => void;
      const outcome = new Promise((resolve) => {
        reply = resolve;
      });
      const held = holdRequest(leader, 'mqtt.retained.write', outcome);
      const publishes = [publish(topic, '1', true)];
      const sendWrite = await held;
      publishes.push(publish(topic, '2', true));
      expect([await next(), await next()]).toEqual(['1', '2']);
      const refresh = vi.spyOn(hubOf(4).cluster.multiNode!.dataPlane, 'refreshScope');
      const subscribed = client.subscribeAsync(topic, { qos: 1 });
      await until('the offsets are refreshed', () => refresh.mock.settledResults[0]?.type === 'fulfilled');
      const { proxy } = hubOf(4).topics.partition(name, 0) as unknown as { proxy: { applyReport(): void } };
      const stall = vi.spyOn(proxy, 'applyReport').mockReturnValue();
      publishes.push(publish(topic, '3', true));
      await until('3 is committed', () => hubOf(leader).topics.partition(name, 0)!.highWatermark === 3);
      reply(sendWrite());
      await Promise.all([subscribed, ...publishes]);
      expect(await next()).toBe('retained 2');
      stall.mockRestore();
      await publish(topic, '4', true);
      expect([await next(), await next()]).toEqual(['3', '4']);
    },
  );

  it('refuses a change that arrives after its retry', async () => {
    await createTopic('delayed', [5]);
    const { publish } = await connect(2);
    const held = holdRequest(
      5,
      'mqtt.retained.write',
      Promise.resolve({ failed: 'unreachable', message: '' }),
    );
    await publish('delayed/a', 'old', true);
    await publish('delayed/a', 'new', true);
    await (await held)();
    expect(await initialMessages(4, 'delayed')).toEqual(['retained new']);
  });

  it("completes a deposed leader's change, refuses its late write, and keeps a deletion", async () => {
    await createTopic('failover', [5, 2, 3]);
    const { publish } = await connect(4);
    await publish('failover/deleted', 'deleted', true);
    expect(await cluster.node(4).broker.messaging!.retained.clear('failover/deleted')).toBe(1);
    const held = holdRequest(5, 'mqtt.retained.write', new Promise(() => {}));
    const interrupted = publish('failover/a', 'old', true);
    const sendLate = await held;
    cluster.evict(5);
    await interrupted;
    expect(await initialMessages(1, 'failover')).toEqual(['retained old']);
    await publish('failover/a', 'new', true);
    await cluster.settled();
    await sendLate();
    expect(await initialMessages(4, 'failover')).toEqual(['retained new']);
  });

  it('does not report a filter as cleared if its index may lack messages', async () => {
    const { cluster: view, topics } = hubOf(4);
    vi.spyOn(view.multiNode!.dataPlane, 'refreshOffsets').mockResolvedValue(
      topics.get('__mqtt_retained')!.partitions,
    );
    const { retained } = cluster.node(4).broker.messaging!;
    expect(await retained.clear('unseen/#')).toMatchObject({ refused: 'not-leader' });
  });

  it('sends the other partitions of a scanned table while one is unavailable', async () => {
    // Larger than the cache, so that a wildcard filter scans the table.
    const names = Array.from({ length: 20 }, (_, index) => `large/${index}`);
    const { publish } = await connect(1);
    for (const name of names) await publish(name, name.padEnd(500_000), true);
    const { cluster: view, topics } = hubOf(4);
    const { partitions } = topics.get('__mqtt_retained')!;
    const available = names.filter((name) => partitionOfKey(Buffer.from(name), partitions.length) !== 0);
    expect(await initialMessages(4, 'large')).toHaveLength(names.length);
    vi.spyOn(view.multiNode!.dataPlane, 'refreshOffsets').mockResolvedValue([partitions[0]!]);
    vi.spyOn(partitions[0]!, 'read').mockResolvedValue({ refused: 'not-leader', message: 'offline' });
    const received = (await initialMessages(4, 'large')).map((message) => message.trimEnd());
    expect(received.sort()).toEqual(available.map((name) => `retained ${name}`).sort());
    vi.restoreAllMocks();
    expect(await cluster.node(1).broker.messaging!.retained.clear('large/#')).toBe(names.length);
  });

  it('keeps its values when a leader of the table dies', async () => {
    await createTopic('table', [5]);
    const { publish } = await connect(4);
    const names = [...'abcdef'];
    await Promise.all(names.map((name) => publish(`table/${name}`, 'old', true)));
    const updates = Promise.all(names.map((name) => publish(`table/${name}`, 'new', true)));
    cluster.kill(cluster.leaderOf('__mqtt_retained').nodeId);
    await updates;
    await cluster.settled();
    expect(await initialMessages(4, 'table')).toEqual(names.map(() => 'retained new'));
  });
});
