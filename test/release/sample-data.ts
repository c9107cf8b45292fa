// The content of the release fixtures, and the client calls that write it. Existing values must not change.
import { CompressionTypes, Partitioners } from 'kafkajs';
import { Store } from 'mqtt';
import { type Application, connectMqtt } from './application.ts';

export const BINARY = Buffer.from([0x00, 0xff, 0xc3, 0x28, 0x0a]);

export const TOPICS = [
  { topic: 'orders', numPartitions: 2, config: { 'retention.ms': '-1', 'max.message.bytes': '65536' } },
  // Upper case, because directory names matter on case-insensitive file systems.
  { topic: 'Plant.State', numPartitions: 1, config: { 'cleanup.policy': 'compact' } },
  { topic: 'trimmed', numPartitions: 1, config: { 'retention.bytes': '1000000' } },
  { topic: 'payments', numPartitions: 1, config: {} },
];

export const ORDERS = [
  { partition: 0, offset: '0', key: Buffer.from('a'), value: Buffer.from('größe'), headers: {} },
  { partition: 0, offset: '1', key: BINARY, value: BINARY, headers: { twice: [BINARY, Buffer.from('2')] } },
  { partition: 0, offset: '2', key: null, value: Buffer.alloc(0), headers: {} },
  { partition: 1, offset: '0', key: Buffer.from('b'), value: null, headers: { unit: Buffer.from('C') } },
  { partition: 1, offset: '1', key: Buffer.from('c'), value: Buffer.alloc(5000, 'large'), headers: {} },
].map((record, index) => ({ ...record, timestamp: `${1_700_000_000_000 + index * 1000}` }));

export const BILLING_OFFSETS = [
  { partition: 0, offset: '2', metadata: 'checkpoint' },
  { partition: 1, offset: '1', metadata: null },
];

export const PUBLISH_PROPERTIES = {
  contentType: 'application/octet-stream',
  responseTopic: 'replies/1',
  correlationData: BINARY,
  userProperties: { unit: 'C', seen: ['1', '2'] },
};

export const MQTT5_SESSION = {
  clientId: 'version-5',
  protocolVersion: 5,
  clean: false,
  properties: { sessionExpiryInterval: 86_400 },
} as const;

/** Both MQTT brokers get the same traffic, each under its own name as the first topic level. */
export const MQTT_BROKERS = ['hub', 'aedes'] as const;

export const PRODUCER_OPTIONS = { createPartitioner: Partitioners.DefaultPartitioner };

/** Enough small appends for the log to preallocate its segment. */
export const COUNTER = Array.from({ length: 80 }, (_, index) => `${index}`.padEnd(4000, '.'));

/** Follows `writeRecords`. Leaves clients connected and one transaction open. */
export async function writeClientState(application: Application): Promise<void> {
  await writeGroupOffsets(application);
  await writeTransactions(application);
  await writeMqtt5State(application.mqttUrls.hub);
  for (const broker of MQTT_BROKERS) await writeMqttState(application.mqttUrls[broker], broker);
  const producer = application.kafka.producer(PRODUCER_OPTIONS);
  await producer.connect();
  for (const value of COUNTER) await producer.send({ topic: 'counter', messages: [{ value }] });
}

export async function writeRecords({ kafka }: Application): Promise<void> {
  const admin = kafka.admin();
  await admin.connect();
  await admin.createTopics({
    topics: [...TOPICS, { topic: 'deleted', config: {} }].map(({ config, ...topic }) => ({
      ...topic,
      configEntries: Object.entries(config).map(([name, value]) => ({ name, value })),
    })),
  });
  const producer = kafka.producer({ ...PRODUCER_OPTIONS, idempotent: true });
  await producer.connect();
  await producer.send({ topic: 'orders', messages: ORDERS.slice(0, 2) });
  await producer.send({ topic: 'orders', messages: ORDERS.slice(2), compression: CompressionTypes.GZIP });
  for (const topic of ['Plant.State', 'trimmed', 'deleted']) {
    await producer.send({ topic, messages: ['a', 'b', 'c'].map((value) => ({ key: value, value })) });
  }
  // deleteTopicRecords needs the topic in the client's metadata cache.
  await admin.fetchTopicOffsets('trimmed');
  await admin.deleteTopicRecords({ topic: 'trimmed', partitions: [{ partition: 0, offset: '2' }] });
  await admin.deleteTopics({ topics: ['deleted'] });
}

async function writeGroupOffsets({ kafka }: Application): Promise<void> {
  const consumer = kafka.consumer({ groupId: 'billing', maxWaitTimeInMs: 20 });
  await consumer.subscribe({ topic: 'orders' });
  await consumer.run({ autoCommit: false, eachMessage: async () => {} });
  await consumer.commitOffsets(BILLING_OFFSETS.map((offset) => ({ topic: 'orders', ...offset })));
  await consumer.disconnect();
}

async function writeTransactions({ kafka }: Application): Promise<void> {
  for (const name of ['committed', 'aborted', 'open']) {
    const producer = kafka.producer({
      ...PRODUCER_OPTIONS,
      transactionalId: name,
      transactionTimeout: 900_000,
    });
    await producer.connect();
    const transaction = await producer.transaction();
    await transaction.send({ topic: 'payments', messages: [{ value: `${name}-1` }, { value: `${name}-2` }] });
    await transaction.sendOffsets({
      consumerGroupId: `group-${name}`,
      topics: [{ topic: 'orders', partitions: [{ partition: 0, offset: '3' }] }],
    });
    if (name === 'committed') await transaction.commit();
    if (name === 'aborted') await transaction.abort();
  }
}

async function writeMqtt5State(url: string): Promise<void> {
  const subscriber = await connectMqtt(url, MQTT5_SESSION);
  await subscriber.subscribeAsync('five/#', { qos: 1, rap: true, properties: { subscriptionIdentifier: 7 } });
  await subscriber.endAsync();
  const member = await connectMqtt(url, { ...MQTT5_SESSION, clientId: 'shared' });
  await member.subscribeAsync('$share/workers/five/#', { qos: 1 });
  await member.endAsync();
  const publisher = await connectMqtt(url, { clientId: 'publisher-5', protocolVersion: 5 });
  await publisher.publishAsync('five/1', BINARY, { qos: 1, retain: true, properties: PUBLISH_PROPERTIES });
}

async function writeMqttState(url: string, root: string): Promise<void> {
  const publisher = await connectMqtt(url, { clientId: 'publisher' });
  const publish = (topic: string, payload: string, retain = false) =>
    publisher.publishAsync(`${root}/${topic}`, payload, { qos: 2, retain });

  await publish('retained/replaced', 'old', true);
  await publish('retained/replaced', 'new', true);
  await publish('retained/cleared', 'old', true);
  await publish('retained/cleared', '', true);

  const offline = await connectMqtt(url, { clientId: 'offline', clean: false });
  await offline.subscribeAsync([`${root}/queue/+`, `${root}/unsubscribed`], { qos: 2 });
  await offline.unsubscribeAsync(`${root}/unsubscribed`);
  await offline.endAsync();
  await publish('queue/1', 'first');
  await publish('queue/2', 'second');

  const unacknowledged = await connectMqtt(url, { clientId: 'unacknowledged', clean: false });
  // MQTT.js sends PUBACK from this method's callback.
  unacknowledged.handleMessage = () => {};
  await unacknowledged.subscribeAsync(`${root}/inflight`, { qos: 1 });
  await publish('inflight', 'unacknowledged');
  await unacknowledged.messages.next();

  const will = { topic: `wills/${root}`, payload: Buffer.from('gone'), qos: 1, retain: true } as const;
  await connectMqtt(url, { clientId: 'with-will', clean: false, will });

  await publishWithoutRelease(url, `${root}/once`);
}

/** Stops a QoS 2 publish after PUBREC: MQTT.js sends PUBREL only when its store has accepted the packet. */
async function publishWithoutRelease(url: string, topic: string): Promise<void> {
  const outgoingStore = new Store();
  const client = await connectMqtt(url, { clientId: 'unreleased', clean: false, outgoingStore });
  const put = outgoingStore.put.bind(outgoingStore);
  await new Promise<void>((resolve) => {
    outgoingStore.put = (packet, callback) => {
      if (packet.cmd !== 'pubrel') return put(packet, callback);
      resolve();
      return outgoingStore;
    };
    client.publish(topic, 'once', { qos: 2 });
  });
}
