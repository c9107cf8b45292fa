// A small site's topics and groups, written through the Kafka protocol so that a hub or Apache Kafka can hold them.
import { deepEqual, equal, ok } from 'node:assert/strict';
import kafkajs from 'kafkajs';
import { kafkajsOn } from '../../helpers/kafka-clients.ts';
import { RawKafka, recordBatch } from '../../helpers/raw-kafka.ts';
import { until } from '../../helpers/wait.ts';

export const DAY_MS = 86_400_000;
const TOPICS = {
  appended: { 'message.timestamp.type': 'LogAppendTime' },
  emptied: {},
  history: {},
  orders: { 'max.message.bytes': '3000000' },
  payments: {},
  unused: {},
};

export const numbered = (from: number, to: number) =>
  Array.from({ length: to - from }, (_, index) => ({ key: 'k', value: String(from + index), partition: 0 }));

/** JSON of about 200 bytes, with a few fields that vary. */
export const readings = (from: number, to: number) =>
  numbered(from, to).map(({ value }) => {
    const count = Number(value);
    const noise = Math.imul(count, 0x9e3779b1) >>> 8;
    const fixed = {
      site: 'north-plant',
      line: 'bottling-2',
      model: 'centrifugal-400',
      firmware: '4.18.2',
      state: 'running',
    };
    const reading = { ...fixed, count, celsius: (noise % 400) / 10, kilopascal: noise % 997, alarms: [] };
    return { partition: 0, key: `plant/pump${count % 50}`, value: JSON.stringify(reading) };
  });

/** A version as Confluent's registry stores it in its topic. */
export const registration = ({ subject, version, ...rest }) => ({
  key: JSON.stringify({ keytype: 'SCHEMA', subject, version, magic: 1 }),
  value: JSON.stringify({ subject, version, ...rest, deleted: false }),
});

export async function using(client, use) {
  await client.connect();
  try {
    return await use(client);
  } finally {
    await client.disconnect();
  }
}

export const withAdmin = (port: number, use) => using(kafkajsOn(port).admin(), use);

export const send = (port: number, topic: string, messages, options = {}) =>
  using(kafkajsOn(port).producer(), (producer) => producer.send({ topic, messages, ...options }));

export function createTopic(port: number, topic: string, config = {}, numPartitions = 1) {
  const configEntries = Object.entries(config).map(([name, value]) => ({ name, value }));
  return withAdmin(port, async (admin) => {
    await admin.createTopics({ topics: [{ topic, numPartitions, configEntries }], waitForLeaders: false });
    await until(`the leaders of ${topic}`, () => admin.fetchTopicOffsets(topic));
  });
}

export function deleteRecords(port: number, topic: string, offset: number) {
  return withAdmin(port, async (admin) => {
    // KafkaJS does not load the topic's metadata for a deletion.
    await admin.fetchTopicOffsets(topic);
    await admin.deleteTopicRecords({ topic, partitions: [{ partition: 0, offset: String(offset) }] });
  });
}

/** Reads with a stock consumer group, up to the record with the value `last`, and commits. */
export function consume(port: number, groupId: string, topic: string, last: string, options = {}) {
  return using(kafkajsOn(port).consumer({ groupId, maxWaitTimeInMs: 50, ...options }), async (consumer) => {
    const seen: string[] = [];
    let isDone = false;
    await consumer.subscribe({ topic, fromBeginning: true });
    await consumer.run({
      autoCommit: false,
      eachMessage: async ({ partition, message: { offset, value } }) => {
        if (isDone) return;
        seen.push(`${offset}=${value}`);
        if (String(value) !== last) return;
        await consumer.commitOffsets([
          { topic, partition, offset: String(Number(offset) + 1), metadata: 'µ' },
        ]);
        isDone = true;
      },
    });
    await until(`${last} in ${topic}`, () => ok(isDone));
    return seen;
  });
}

export async function fillSite(port: number): Promise<void> {
  for (const [topic, config] of Object.entries(TOPICS)) await createTopic(port, topic, config, 2);
  for (const topic of ['appended', 'emptied', 'orders']) await send(port, topic, numbered(0, 10));
  await send(port, 'orders', numbered(10, 20), { compression: kafkajs.CompressionTypes.GZIP });
  await deleteRecords(port, 'orders', 3);
  await deleteRecords(port, 'emptied', 10);
  await fillHistory(port);
  await fillPayments(port);
  await consume(port, 'billing', 'orders', '16');
  await consume(port, 'billing', 'payments', 'first');
}

/** Takes several fetches, each of which ends inside a batch. */
async function fillHistory(port: number): Promise<void> {
  const raw = await RawKafka.connect(port);
  const [empty, binary] = [Buffer.alloc(0), Buffer.from([0, 255, 128])];
  for (const days of [80, 60, 40, 20, 0]) {
    const records = [
      { key: null, value: Buffer.alloc(400_000, days), headers: [] },
      {
        key: empty,
        value: null,
        headers: [
          ['a', binary],
          ['a', null],
          ['', empty],
        ],
      },
      { key: binary, value: empty, headers: [] },
    ];
    const timestampsMs = [0, 2, 1].map((age) => Date.now() - days * DAY_MS - age);
    equal((await raw.produce('history', 0, recordBatch(records, { timestampsMs }))).error, 0);
  }
  raw.close();
}

/** Offsets: 0 first, 2 aborted, 3 plain, 5 second, 7 aborted. The others, up to 8, are markers. */
async function fillPayments(port: number): Promise<void> {
  const messages = (value: string) => [{ value, partition: 0 }];
  await using(kafkajsOn(port).producer({ transactionalId: 'till', idempotent: true }), async (producer) => {
    for (const [index, value] of ['first', 'aborted', 'second', 'aborted'].entries()) {
      const transaction = await producer.transaction();
      await transaction.send({ topic: 'payments', messages: messages(value) });
      if (index === 1) await send(port, 'payments', messages('plain'));
      await (value === 'aborted' ? transaction.abort() : transaction.commit());
    }
  });
  await until('the last marker', async () => equal((await boundsOf(port, 'payments'))[0].high, '9'));
}

export async function boundsOf(port: number, topic: string) {
  const bounds = await withAdmin(port, (admin) => admin.fetchTopicOffsets(topic));
  return bounds.sort((a, b) => a.partition - b.partition);
}

export async function recordsOf(port: number, topic: string, partition = 0, offset = 0) {
  const raw = await RawKafka.connect(port);
  return raw.fetchAll(topic, partition, offset).finally(() => raw.close());
}

/** Compares through the Kafka protocol, and then continues the site's group on the copy. */
export async function checkSite(sourcePort: number, port: number): Promise<void> {
  const same = async (read) => deepEqual(await read(port), await read(sourcePort));
  for (const [name, config] of Object.entries(TOPICS)) {
    await same((at) => boundsOf(at, name));
    await same(async (at) => {
      const resources = [{ type: 2, name, configNames: ['retention.ms', ...Object.keys(config)] }];
      const described = await withAdmin(at, (admin) => admin.describeConfigs({ resources }));
      return described.resources[0].configEntries
        .map((entry) => `${entry.configName}=${entry.configValue}`)
        .sort();
    });
  }
  await same((at) => recordsOf(at, 'history'));
  for (const topic of ['appended', 'history'])
    await same(async (at) => {
      const raw = await RawKafka.connect(at);
      return raw.listOffset(topic, Date.now() - 50 * DAY_MS).finally(() => raw.close());
    });
  await same((at) =>
    withAdmin(at, async (admin) => {
      const [{ partitions }] = await admin.fetchOffsets({ groupId: 'billing', topics: ['orders'] });
      return partitions.find(({ partition }) => partition === 0);
    }),
  );
  await send(port, 'orders', numbered(20, 21));
  await send(port, 'payments', [{ value: 'new', partition: 0 }]);
  equal((await send(port, 'emptied', numbered(10, 11)))[0].baseOffset, '10');
  deepEqual(await consume(port, 'billing', 'orders', '20'), ['17=17', '18=18', '19=19', '20=20']);
  deepEqual(await consume(port, 'billing', 'payments', 'new'), ['3=plain', '5=second', '9=new']);
  deepEqual(await consume(port, 'audit', 'payments', 'new', { readUncommitted: true }), [
    '0=first',
    '3=plain',
    '5=second',
    '9=new',
  ]);
  deepEqual(
    await consume(port, 'audit', 'orders', '20'),
    numbered(3, 21).map(({ value }) => `${value}=${value}`),
  );
}
