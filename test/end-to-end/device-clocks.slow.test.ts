// Senders with wrong clocks. In the cluster, the clients use a node without a replica.
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { UNSET_FUTURE_LIMIT } from '../../src/config/definitions/topic-configs.ts';
import { PartitionLog } from '../../storage/partition/partition-log.ts';
import { startCluster, type TestCluster } from '../helpers/cluster.ts';
import { startHub, type TestHub } from '../helpers/hub.ts';
import { kafkajsOn } from '../helpers/kafka-clients.ts';
import { startMockBroker } from '../helpers/mock-broker.ts';
import { mqttJsOn, Queue } from '../helpers/mqtt-clients.ts';
import { StallFreeClock } from '../helpers/stall-free-clock.ts';
import { bridgeTo, currentLink, itemsOf, LISTENER, readingsOf } from './bridge-fixture.ts';

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;
const POLL = { timeout: 20_000, interval: 20 };

/** Its steps expire no lease, and are too small to count as jumps. */
class SteppingClock extends StallFreeClock {
  #steppedMs = 0;

  override now(): number {
    return super.now() + this.#steppedMs;
  }

  step(): void {
    this.#steppedMs += 30_000;
  }
}

const at = (time: number) => ({ properties: { userProperties: { 'polylog.timestamp': String(time) } } });

describe.each(['one node', 'a cluster'])('on %s', (mode) => {
  let clock: SteppingClock;
  let remote: Awaited<ReturnType<typeof startMockBroker>>;
  let cluster: TestCluster | undefined;
  let node: TestHub;
  let directory: string;

  beforeAll(async () => {
    clock = new SteppingClock();
    directory = await mkdtemp(join(tmpdir(), 'polylog-clocks-'));
    remote = await startMockBroker({});
    const toml = bridgeTo(remote.port, 'in = ["paths/#"]');
    const settings = ['storage.check_interval=100ms', 'mqtt.delayed_publish=true'];
    if (mode === 'a cluster') cluster = await startCluster({ toml: LISTENER + toml, settings, clock });
    node = cluster?.node(3) ?? (await startHub(directory, toml, { clock }, settings));
  }, 120_000);
  afterAll(async () => {
    await (cluster ?? node).stop();
    await remote.close();
    clock.stop();
    await rm(directory, { recursive: true });
  });

  const get = async (path: string) => (await fetch(node.adminUrl + path)).json();

  async function post(path: string, body: object): Promise<void> {
    const headers = { 'content-type': 'application/json' };
    const response = await fetch(`${node.adminUrl}/api/v1/${path}`, {
      method: 'POST',
      headers,
      body: JSON.stringify(body),
    });
    expect(response.ok, await response.text()).toBe(true);
  }

  async function create(name: string, config = {}, partitions = 1): Promise<void> {
    const placement = cluster && { replicationFactor: 2, assignments: Array(partitions).fill([1, 2]) };
    await node.broker.hub.topics.create({ name, partitions, replicationFactor: 1, config, ...placement });
    await cluster?.settled();
  }

  /** The nodes exchange their times at once. Otherwise, outdated reports would outvote a clock after two quick steps. */
  function stepClocks(): void {
    clock.step();
    const guards = cluster ? [1, 2, 3].map((nodeId) => cluster.node(nodeId).broker.hub.clock.guard) : [];
    for (const [index, sender] of guards.entries())
      for (const guard of guards) if (guard !== sender) guard.onPeerReport(index + 1, sender.report(), 3);
  }

  async function connect(options = {}) {
    const client = await mqttJsOn(node.mqttPort, 5, options);
    onTestFinished(() => client.endAsync(true));
    const messages = new Queue<object>();
    client.on('message', (_topic, payload, packet) => messages.push({ ...packet, payload: String(payload) }));
    const publish = (topic: string, payload: string, timeMs?: number, qos = 1) =>
      client.publishAsync(topic, payload, { qos, ...(timeMs !== undefined && at(timeMs)) });
    return { client, messages, publish };
  }

  it('stores a future time as the arrival, and keeps the property, on every path', async () => {
    await create('paths', {}, 3);
    const startMs = clock.now();
    const timeMs = startMs + 2 * HOUR;
    const { client, messages, publish } = await connect();
    await client.subscribeAsync('paths/#', { qos: 1 });
    for (const qos of [0, 1, 2]) await publish(`paths/${qos}`, 'x', timeMs, qos);
    await publish('$delayed/1/paths/delayed', 'x', timeMs);
    const userProperties = [{ name: 'polylog.timestamp', value: String(timeMs) }];
    await post('mqtt/publish', { topic: 'paths/http', payload: 'x', qos: 1, userProperties });
    const message = { payload: 'x', qos: 1, ...at(timeMs) };
    (await currentLink(cluster?.nodes ?? [node], remote.connections)).send({
      cmd: 'publish',
      topic: 'paths/bridge',
      messageId: 1,
      ...message,
    });
    (await connect({ will: { topic: 'paths/will', ...message } })).client.stream.destroy();
    for (let count = 0; count < 7; count++) expect(await messages.next()).toMatchObject(at(timeMs));
    await publish('paths/microseconds', 'x', startMs * 1000);
    const readings = await readingsOf(node, 'paths');
    expect(
      readings.filter(({ timestampMs }) => timestampMs >= startMs && timestampMs <= clock.now()),
    ).toHaveLength(8);
  });

  it("keeps Kafka's rule where message.timestamp.after.max.ms is set, even to its default", async () => {
    await create('strict', { 'message.timestamp.after.max.ms': String(HOUR) });
    const { publish } = await connect();
    const timestampMs = clock.now() + 50 * MINUTE;
    await publish('strict/a', 'x', timestampMs);
    await expect(publish('strict/a', 'y', timestampMs + HOUR)).rejects.toMatchObject({ code: 0x99 });
    expect(await readingsOf(node, 'strict')).toEqual([{ value: 'x', timestampMs }]);
  });

  it("corrects a device's future time, but not a producer's, in a topic from Kafka before 4.0", async () => {
    await create('imported', { 'message.timestamp.after.max.ms': UNSET_FUTURE_LIMIT });
    const timestampMs = clock.now() + 2 * HOUR;
    await (await connect()).publish('imported/a', 'x', timestampMs);
    await post('topics/imported/records', { value: 'y', timestampMs });
    const [device, producer] = await readingsOf(node, 'imported');
    expect(device.timestampMs).toBeLessThanOrEqual(clock.now());
    expect(producer.timestampMs).toBe(timestampMs);
  });

  it('gives Prometheus the current value of a fast device', async () => {
    await create('boiler', {}, 3);
    const { publish } = await connect();
    await publish('boiler/a', '20', clock.now() - 1000);
    await publish('boiler/a', '95', clock.now() + 10 * MINUTE);
    const { data } = await get('/prometheus/api/v1/query?query=mqtt_value{topic="boiler/a"}');
    expect(data.result).toMatchObject([{ value: [expect.any(Number), '95'] }]);
  });

  it.each(['mqtt', 'kafka', 'http'])('replays no old command after a future time from %s', async (topic) => {
    await create(topic);
    const { client, messages, publish } = await connect();
    const kafka = kafkajsOn(node.kafkaPort);
    const [producer, admin] = [kafka.producer(), kafka.admin()];
    await Promise.all([producer.connect(), admin.connect()]);
    onTestFinished(() => producer.disconnect().then(() => admin.disconnect()));
    const timestampMs = clock.now() + 50 * MINUTE;
    if (topic === 'mqtt') await publish('mqtt/meter', 'x', timestampMs);
    else if (topic === 'http') await post('topics/http/records', { value: 'x', timestampMs });
    else await producer.send({ topic, messages: [{ value: 'x', timestamp: String(timestampMs) }] });
    await Promise.all(Array.from({ length: 20 }, () => publish(`${topic}/valve`, 'old')));
    stepClocks();
    const fromMs = clock.now();
    expect(JSON.stringify(await get(`/api/v1/topics/${topic}/offsets?at=${fromMs}`))).toContain(
      '"offset":21',
    );
    await publish(`${topic}/valve`, 'new');
    await client.subscribeAsync(`$replay/${fromMs}/${topic}/valve`, { qos: 1 });
    expect(await messages.next()).toMatchObject({ payload: 'new' });
    expect(await admin.fetchTopicOffsetsByTimestamp(topic, fromMs)).toMatchObject([
      { offset: topic === 'mqtt' ? '21' : '0' },
    ]);
  });

  it('finds a record that arrives during the search for a replay start', async () => {
    await create('busy');
    const { publish } = await connect();
    const search = vi.spyOn(PartitionLog.prototype, 'replayStart');
    onTestFinished(() => search.mockRestore());
    search.mockImplementationOnce(async () => void (await publish('busy/a', 'x')));
    const partition = node.broker.hub.topics.partition('busy', 0)!;
    expect(await partition.offsetForTime(clock.now(), 'highWatermark', 'replay')).toMatchObject({
      offset: 0,
    });
  });

  it('keeps readings from 1970 uncompacted for min.compaction.lag.ms', async () => {
    const config = {
      'cleanup.policy': 'compact',
      'min.compaction.lag.ms': String(7 * 24 * HOUR),
      'min.cleanable.dirty.ratio': '0',
      'segment.ms': '1',
    };
    await create('garden', config);
    await create('control', config);
    const { publish } = await connect();
    await Promise.all(Array.from({ length: 100 }, (_, index) => publish('garden/a', 'x', 1000 + index)));
    // Other backdated records are compacted at once, which shows that compaction has run.
    for (let round = 0; round < 3; round++) {
      await post('topics/control/records', { key: 'k', value: 'x', timestampMs: 1000 });
      await expect
        .poll(() => readingsOf(cluster?.leaderOf('control') ?? node, 'control'), POLL)
        .toHaveLength(1);
    }
    for (const replica of cluster?.nodes ?? [node])
      expect(await readingsOf(replica, 'garden')).toHaveLength(100);
  });

  it.each(['device', 'producer'])(
    "says where retention ends after a %s's record from 1970",
    async (topic) => {
      await create(topic);
      const { publish } = await connect();
      const startMs = clock.now();
      for (const timestampMs of [1000, 2000])
        await (topic === 'device'
          ? publish('device/wrong', '1', timestampMs)
          : post('topics/producer/records', { value: '1', timestampMs }));
      await publish(`${topic}/a`, '2');
      const series = (from: string) => get(`/api/v1/series?filter=${topic}/a&from=${from}`);
      expect((await series('-30d')).retention).toMatchObject({ kafkaTopic: topic, suggestedDays: 30 });
      const partition = node.broker.hub.topics.partition(topic, 0)!;
      await partition.deleteRecords(1);
      await expect.poll(() => partition.logStartOffset, POLL).toBe(1);
      expect((await series('-30d')).retention.startMs).toBeGreaterThanOrEqual(startMs);
      expect((await series('earliest')).fromMs).toBeGreaterThan(startMs - HOUR);
    },
  );

  it('names the senders whose time stays wrong, until it is right', async () => {
    await create('fleet', {}, 3);
    const [slow, uploading] = [await connect({ clientId: 'slow' }), await connect({ clientId: 'uploading' })];
    const sendByHttp = (time: number) =>
      post('mqtt/publish', {
        topic: 'fleet/http',
        payload: '1',
        userProperties: [{ name: 'polylog.timestamp', value: String(time) }],
      });
    const problems = async () =>
      (await itemsOf(cluster?.node(1) ?? node, 'problems')).flatMap(({ kind, message }) =>
        kind === 'device-clock-wrong' ? message : [],
      );
    for (let round = 0; round < 3; round++) {
      expect(await problems()).toEqual([]);
      stepClocks();
      // The lag grows, so that a stall of this process cannot look like an upload.
      await slow.publish('fleet/slow', '1', clock.now() - 20 * MINUTE + (2 - round) * 25_000);
      await uploading.publish('fleet/uploading', '1', clock.now() - (9 - round) * HOUR);
      await sendByHttp(round * 30_000);
    }
    await expect
      .poll(problems, POLL)
      .toEqual([
        expect.stringContaining('client "slow" on "fleet/slow" stays 20 minutes behind'),
        expect.stringMatching(/on "fleet\/http" stays \d+ years behind/),
      ]);
    expect(await (await fetch(`${node.adminUrl}/metrics`)).text()).toContain('polylog_mqtt_wrong_clocks 2');
    await slow.publish('fleet/slow', '1', clock.now());
    await sendByHttp(clock.now());
    await expect.poll(problems, POLL).toEqual([]);
  });
});
