// Opens copies of data directories written by a release and reads their content back through real clients.
import kafkajs, { type KafkaMessage } from 'kafkajs';
import type { IClientOptions, IPublishPacket } from 'mqtt';
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import * as aedes from '../../src/aedes/aedes-store.ts';
import * as polylog from '../../src/polylog.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { inspect } from '../helpers/inspect.ts';
import { Queue } from '../helpers/mqtt-clients.ts';
import { Bytes, RawKafka } from '../helpers/raw-kafka.ts';
import { type Application, connectMqtt, startApplication } from './application.ts';
import { unpackFixture } from './data-archive.ts';
import {
  BILLING_OFFSETS,
  BINARY,
  COUNTER,
  MQTT_BROKERS,
  MQTT5_SESSION,
  ORDERS,
  PRODUCER_OPTIONS,
  PUBLISH_PROPERTIES,
  TOPICS,
} from './sample-data.ts';

const END_TXN = 26;

let application: Application;
let admin: kafkajs.Admin;
let groupCount = 0;

async function consume(topic: string, count: number, readUncommitted = false) {
  const groupId = `reader-${groupCount++}`;
  const consumer = application.kafka.consumer({ groupId, readUncommitted, maxWaitTimeInMs: 10 });
  const queue = new Queue<KafkaMessage & { partition: number }>();
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({
    autoCommit: false,
    eachMessage: async ({ partition, message }) => queue.push({ partition, ...message }),
  });
  const records = await Promise.all(Array.from({ length: count }, () => queue.next()));
  await consumer.disconnect();
  return records.sort((a, b) => a.partition - b.partition);
}

const consumeValues = async (...args: Parameters<typeof consume>): Promise<string[]> =>
  (await consume(...args)).map(({ offset, value }) => `${offset} ${value}`);

async function committedOffsets(groupId: string) {
  const topics = await admin.fetchOffsets({ groupId });
  return topics.flatMap(({ partitions }) => partitions).sort((a, b) => a.partition - b.partition);
}

async function getJson<Body>(path: string): Promise<Body> {
  return (await fetch(`${application.adminUrl}/api/v1/${path}`)).json() as Body;
}

async function mqttClient(broker: (typeof MQTT_BROKERS)[number], options: IClientOptions = {}) {
  const client = await connectMqtt(application.mqttUrls[broker], options);
  onTestFinished(() => client.endAsync(true));
  return client;
}

const summary = ({ topic, payload, qos, retain }: IPublishPacket): string =>
  `${topic} ${payload} qos=${qos}${retain ? ' retained' : ''}`;

// A second start reads what the first one migrated.
describe.each([
  { release: '6687b7e', shutdown: 'killed', starts: 1 },
  { release: '6687b7e', shutdown: 'clean-stop', starts: 2 },
  { release: 'a0536218', shutdown: 'killed', starts: 1 },
  { release: 'a0536218', shutdown: 'clean-stop', starts: 2 },
  { release: '9767107f', shutdown: 'killed', starts: 1 },
  { release: '9767107f', shutdown: 'clean-stop', starts: 2 },
  { release: '20cf921e', shutdown: 'killed', starts: 1 },
  { release: '20cf921e', shutdown: 'clean-stop', starts: 2 },
  { release: '94673f31', shutdown: 'killed', starts: 1 },
  { release: '94673f31', shutdown: 'clean-stop', starts: 2 },
  { release: '33eefbcc', shutdown: 'killed', starts: 1 },
  { release: '33eefbcc', shutdown: 'clean-stop', starts: 2 },
  { release: 'cc2b5241', shutdown: 'killed', starts: 1 },
  { release: 'cc2b5241', shutdown: 'clean-stop', starts: 2 },
  { release: '36d686c2', shutdown: 'killed', starts: 1 },
  { release: '36d686c2', shutdown: 'clean-stop', starts: 2 },
  { release: '02658e27', shutdown: 'killed', starts: 1 },
  { release: '02658e27', shutdown: 'clean-stop', starts: 2 },
  { release: '9824508f', shutdown: 'killed', starts: 1 },
  { release: '9824508f', shutdown: 'clean-stop', starts: 2 },
  { release: '9c126212', shutdown: 'killed', starts: 1 },
  { release: '9c126212', shutdown: 'clean-stop', starts: 2 },
  { release: 'd9077a55', shutdown: 'killed', starts: 1 },
  { release: 'd9077a55', shutdown: 'clean-stop', starts: 2 },
] as const)('data of release $release: $shutdown, start $starts', ({ release, shutdown, starts }) => {
  let directory: ReturnType<typeof temporaryDirectory>;

  beforeAll(async () => {
    directory = temporaryDirectory();
    const { writtenAtMs } = unpackFixture(release, shutdown, directory.path);
    // Run the clock from when the fixture was written; otherwise its transactions, offsets and sessions expire.
    const now = Date.now;
    const ageMs = now() - writtenAtMs;
    vi.spyOn(Date, 'now').mockImplementation(() => now() - ageMs);
    expect((await inspect(directory.path)).errors).toEqual([]);
    if (starts === 2) await (await startApplication({ polylog, aedes }, directory.path)).stop();
    application = await startApplication({ polylog, aedes }, directory.path);
    admin = application.kafka.admin();
    await admin.connect();
  });

  afterAll(async () => {
    try {
      await admin.disconnect();
      await application.stop();
      expect(application.errors).toEqual([]);
      expect((await inspect(directory.path)).errors).toEqual([]);
    } finally {
      vi.restoreAllMocks();
      directory.remove();
    }
  });

  it('keeps topics, partition counts and topic configs', async () => {
    expect(await admin.listTopics()).not.toContain('deleted');
    for (const { topic, numPartitions, config } of TOPICS) {
      expect(await admin.fetchTopicOffsets(topic)).toHaveLength(numPartitions);
      const { resources } = await admin.describeConfigs({
        resources: [{ type: kafkajs.ConfigResourceTypes.TOPIC, name: topic }],
        includeSynonyms: false,
      });
      const overrides = resources[0]!.configEntries
        .filter(({ configSource }) => configSource === kafkajs.ConfigSource.TOPIC_CONFIG)
        .map(({ configName, configValue }) => [configName, configValue]);
      expect(Object.fromEntries(overrides)).toEqual(config);
    }
  });

  it('keeps records with their offsets, timestamps and headers', async () => {
    const records = (await consume('orders', ORDERS.length)).map(
      ({ partition, offset, key, value, headers, timestamp }) => ({
        partition,
        offset,
        key,
        value,
        headers,
        timestamp,
      }),
    );
    expect(records).toEqual(ORDERS);
    expect(await consumeValues('Plant.State', 3)).toEqual(['0 a', '1 b', '2 c']);
    expect(await consumeValues('counter', COUNTER.length)).toEqual(
      COUNTER.map((value, offset) => `${offset} ${value}`),
    );
    expect(await admin.fetchTopicOffsetsByTimestamp('orders', Number(ORDERS[1]!.timestamp))).toContainEqual({
      partition: 0,
      offset: '1',
    });
  });

  it('keeps the log start offset and appends at the log end', async () => {
    const producer = application.kafka.producer({ ...PRODUCER_OPTIONS, idempotent: true });
    onTestFinished(() => producer.disconnect());
    await producer.connect();
    await producer.send({ topic: 'trimmed', messages: [{ value: 'd' }] });
    expect(await consumeValues('trimmed', 2)).toEqual(['2 c', '3 d']);
  });

  it('keeps group offsets, except those of an aborted transaction', async () => {
    expect(await committedOffsets('billing')).toEqual(BILLING_OFFSETS);
    expect(await committedOffsets('group-committed')).toMatchObject([{ partition: 0, offset: '3' }]);
    expect(await committedOffsets('group-aborted')).toEqual([]);
  });

  it('keeps committed and aborted transactions, and lets the open one commit', async () => {
    const committed = ['0 committed-1', '1 committed-2'];
    const open = ['6 open-1', '7 open-2'];
    expect(await consumeValues('payments', 6, true)).toEqual([
      ...committed,
      '3 aborted-1',
      '4 aborted-2',
      ...open,
    ]);
    expect(await getJson('topics/payments/offsets')).toMatchObject({
      partitions: [{ lastStable: 6, highWatermark: 8 }],
    });
    expect(await committedOffsets('group-open')).toEqual([]);

    // No client library resumes another process's transaction, so EndTxn is sent directly.
    const { producerId, producerEpoch } = await getJson<{ producerId: number; producerEpoch: number }>(
      'transactions/open',
    );
    const connection = await RawKafka.connect(application.kafkaPort);
    onTestFinished(() => connection.close());
    const commit = new Bytes().string('open').i64(producerId).i16(producerEpoch).i8(1).done();
    expect((await connection.request(END_TXN, 1, commit)).readInt16BE(4)).toBe(0);
    expect(await consumeValues('payments', 4)).toEqual([...committed, ...open]);
    expect(await committedOffsets('group-open')).toMatchObject([{ partition: 0, offset: '3' }]);
  });

  it('keeps MQTT 5 subscription options, shared subscriptions and message properties', async () => {
    const message = {
      topic: 'five/1',
      payload: BINARY,
      qos: 1,
      retain: true,
      properties: PUBLISH_PROPERTIES,
    };
    const resumed = await mqttClient('hub', MQTT5_SESSION);
    expect(await resumed.messages.next()).toMatchObject({
      ...message,
      properties: { ...PUBLISH_PROPERTIES, subscriptionIdentifier: 7 },
    });
    const member = await mqttClient('hub', { ...MQTT5_SESSION, clientId: 'shared' });
    expect(await member.messages.next()).toMatchObject({ ...message, retain: false });
    const fresh = await mqttClient('hub', { protocolVersion: 5 });
    await fresh.subscribeAsync('five/#', { qos: 1 });
    expect(await fresh.messages.next()).toMatchObject(message);
  });

  describe.each(MQTT_BROKERS)('MQTT state of %s', (broker) => {
    it('keeps published messages, and does not store a resent QoS 2 publish twice', async () => {
      const client = await mqttClient(broker, { clientId: 'unreleased', clean: false });
      await client.publishAsync(`${broker}/once`, 'once', { qos: 2, dup: true });
      await client.publishAsync(`${broker}/end`, 'end', { qos: 2 });
      const expected = [
        'retained/replaced old',
        'retained/replaced new',
        'retained/cleared old',
        'retained/cleared ',
        'queue/1 first',
        'queue/2 second',
        'inflight unacknowledged',
        'once once',
        'end end',
      ];
      const records = await consume(broker, expected.length);
      expect(records.map(({ key, value }) => `${key} ${value}`)).toEqual(
        expected.map((line) => `${broker}/${line}`),
      );
    });

    it('keeps the subscriptions and the queue of an offline session', async () => {
      const client = await mqttClient(broker, { clientId: 'offline', clean: false });
      expect(client.sessionPresent).toBe(true);
      expect(summary(await client.messages.next())).toBe(`${broker}/queue/1 first qos=2`);
      expect(summary(await client.messages.next())).toBe(`${broker}/queue/2 second qos=2`);
      await client.publishAsync(`${broker}/unsubscribed`, 'ignored', { qos: 2 });
      await client.publishAsync(`${broker}/queue/3`, 'third', { qos: 2 });
      expect(summary(await client.messages.next())).toBe(`${broker}/queue/3 third qos=2`);
    });

    it('redelivers an unacknowledged message', async () => {
      const client = await mqttClient(broker, { clientId: 'unacknowledged', clean: false });
      expect(await client.messages.next()).toMatchObject({
        topic: `${broker}/inflight`,
        payload: Buffer.from('unacknowledged'),
      });
    });

    it('keeps the latest retained message and not a cleared one', async () => {
      const client = await mqttClient(broker);
      await client.subscribeAsync(`${broker}/retained/#`, { qos: 2 });
      expect(summary(await client.messages.next())).toBe(`${broker}/retained/replaced new qos=2 retained`);
      await client.publishAsync(`${broker}/retained/end`, 'end', { qos: 2 });
      expect(summary(await client.messages.next())).toBe(`${broker}/retained/end end qos=2`);
    });

    it('keeps the will of a client that was connected', async () => {
      const will = { topic: `wills/${broker}`, payload: Buffer.from('gone'), qos: 1 };
      if (broker === 'aedes' && shutdown === 'killed') {
        // aedes publishes a dead broker's wills only after several minutes.
        expect(await application.store.persistence.getWill({ id: 'with-will' })).toMatchObject(will);
        return;
      }
      const client = await mqttClient(broker);
      await client.subscribeAsync(will.topic, { qos: 1 });
      expect(await client.messages.next()).toMatchObject(will);
    });
  });
});
