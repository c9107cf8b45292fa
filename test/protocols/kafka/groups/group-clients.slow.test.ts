// Groups with real clients: the consumer protocol (KIP-848), mixed groups and admin clients.

import { once } from 'node:events';
import { Admin, Consumer, type Message } from '@platformatic/kafka';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { kafkajsOn } from '../../../helpers/kafka-clients.ts';
import { openKafka, type TestKafka } from '../kafka-fixture.ts';
import { commit } from './group-client.ts';

let kafka: TestKafka;
beforeAll(async () => {
  kafka = await openKafka({ groupConsumerHeartbeatIntervalMs: 40 });
});
afterAll(() => kafka.close());

const soon = { initialRetryTime: 20, retries: 10 };

async function produce(topic: string, prefix: string, partitions: number): Promise<void> {
  const producer = kafkajsOn(kafka.port).producer({ retry: soon });
  await producer.connect();
  const messages = Array.from({ length: partitions }, (_, partition) => ({
    value: `${prefix}-${partition}`,
    partition,
  }));
  await producer.send({ topic, messages });
  await producer.disconnect();
}

interface Reader {
  readonly values: string[];
  readonly consumer: Consumer;
  /**
   * Waits until the client reads exactly `count` partitions. The group is stable earlier than that: the client still
   * delivers a pending fetch for revoked partitions, and rewinds to the committed offsets when it gains partitions.
   * Records produced in between arrive twice.
   */
  waitForPartitions(count: number): Promise<void>;
  stop(): Promise<void>;
}

/** Starts a consumer-protocol member and collects its records. */
async function read(groupId: string, topic: string, groupInstanceId?: string): Promise<Reader> {
  const consumer = new Consumer({
    clientId: 'new',
    groupId,
    bootstrapBrokers: [`127.0.0.1:${kafka.port}`],
    autocommit: 50,
    groupProtocol: 'consumer' as const,
    maxWaitTime: 50,
    ...(groupInstanceId === undefined ? {} : { groupInstanceId }),
  });
  const stream = await consumer.consume({
    topics: [topic],
    mode: 'committed',
    fallbackMode: 'earliest',
    maxWaitTime: 50,
  });
  const values: string[] = [];
  stream.on('data', (message: Message<Buffer, Buffer, Buffer, Buffer>) => values.push(`${message.value}`));
  const assignedCount = () => consumer.assignments?.[0]?.partitions.length ?? 0;
  let positionedCount = 0;
  let fetchingCount = 0;
  stream.on('offsets', () => {
    positionedCount = assignedCount();
  });
  // Emitted when a fetch ends; the next one uses the current assignment.
  stream.on('fetch', () => {
    positionedCount = Math.min(positionedCount, assignedCount());
    fetchingCount = positionedCount;
  });
  const waitForPartitions = async (count: number): Promise<void> => {
    while (fetchingCount !== count) await once(stream, 'fetch');
  };
  let stopped: Promise<void> | undefined;
  const stop = (): Promise<void> => {
    stopped ??= stream.close().then(() => consumer.close(true));
    return stopped;
  };
  onTestFinished(stop);
  return { values, consumer, waitForPartitions, stop };
}

const sharesOf = (groupId: string): number[] =>
  (kafka.frontEnd.groups?.get(groupId)?.members ?? []).map(({ assignment }) =>
    assignment.reduce((count, { partitions }) => count + partitions.length, 0),
  );

const settled = (groupId: string, ...shares: number[]) =>
  expect
    .poll(() => ({ state: kafka.frontEnd.groups?.get(groupId)?.state, shares: sharesOf(groupId) }), {
      timeout: 10_000,
    })
    .toEqual({ state: 'stable', shares });

const ofAll = (prefix: string): string[] => [0, 1, 2, 3].map((partition) => `${prefix}-${partition}`);

describe('@platformatic/kafka with the consumer protocol', () => {
  test('two members share the partitions; when one leaves the other takes them over', async () => {
    await kafka.createTopic('shared', {}, 4);
    const first = await read('sharing', 'shared');
    await settled('sharing', 4);
    await first.waitForPartitions(4);
    await produce('shared', 'alone', 4);
    await expect.poll(() => [...first.values].sort()).toEqual(ofAll('alone'));
    const second = await read('sharing', 'shared');
    await settled('sharing', 2, 2);
    await Promise.all([first.waitForPartitions(2), second.waitForPartitions(2)]);
    await produce('shared', 'both', 4);
    const both = () => [...first.values, ...second.values].filter((value) => value.startsWith('both')).sort();
    await expect.poll(both, { timeout: 10_000 }).toEqual(ofAll('both'));
    expect(second.values.filter((value) => value.startsWith('both'))).toHaveLength(2);
    await second.stop();
    await settled('sharing', 4);
    await first.waitForPartitions(4);
    await produce('shared', 'left', 4);
    await expect
      .poll(() => first.values.filter((value) => value.startsWith('left')).sort())
      .toEqual(ofAll('left'));
  });

  test('upgrades a kafkajs group, which is downgraded when it leaves', async () => {
    await kafka.createTopic('mixed', {}, 4);
    const classic = kafkajsOn(kafka.port).consumer({
      groupId: 'mixing',
      heartbeatInterval: 40,
      retry: soon,
      maxWaitTimeInMs: 50,
    });
    onTestFinished(() => classic.disconnect());
    const classicValues: string[] = [];
    await classic.connect();
    await classic.subscribe({ topic: 'mixed', fromBeginning: true });
    await classic.run({ eachMessage: async ({ message }) => void classicValues.push(`${message.value}`) });
    await settled('mixing', 4);
    const modern = await read('mixing', 'mixed');
    await settled('mixing', 2, 2);
    await produce('mixed', 'both', 4);
    await expect
      .poll(() => [...new Set([...classicValues, ...modern.values])].sort(), { timeout: 10_000 })
      .toEqual(ofAll('both'));
    await modern.stop();
    await settled('mixing', 4);
    await produce('mixed', 'left', 4);
    const left = () => [...new Set(classicValues.filter((value) => value.startsWith('left')))].sort();
    await expect.poll(left, { timeout: 10_000 }).toEqual(ofAll('left'));
  });
});

describe('admin clients', () => {
  test('kafkajs lists, describes and deletes, and fetches offsets', async () => {
    await kafka.createTopic('reset', {}, 4);
    await produce('reset', 'v', 4);
    const admin = kafkajsOn(kafka.port).admin({ retry: soon });
    onTestFinished(() => admin.disconnect());
    await admin.connect();
    // Commit directly: the kafkajs reset joins the group and waits five seconds for a fetch.
    expect(await commit(await kafka.connect(), 'resetting', 1, { topic: 'reset' })).toBe(0);
    const [offsets] = await admin.fetchOffsets({ groupId: 'resetting', topics: ['reset'] });
    expect(offsets?.partitions).toContainEqual({ partition: 0, offset: '1', metadata: null });
    expect((await admin.listGroups()).groups).toContainEqual({
      groupId: 'resetting',
      protocolType: '',
    });
    const { groups } = await admin.describeGroups(['resetting']);
    expect(groups).toMatchObject([{ errorCode: 0, groupId: 'resetting', state: 'Empty', members: [] }]);
    expect(await admin.deleteGroups(['resetting'])).toMatchObject([{ groupId: 'resetting', errorCode: 0 }]);
    expect(kafka.frontEnd.groups?.get('resetting')).toBeUndefined();
  });

  test('@platformatic/kafka lists, describes, alters and deletes', async () => {
    await kafka.createTopic('altered', {}, 2);
    const admin = new Admin({ clientId: 'test', bootstrapBrokers: [`127.0.0.1:${kafka.port}`] });
    onTestFinished(() => admin.close());
    const partitionOffsets = [{ partition: 1, offset: 5n }];
    await admin.alterConsumerGroupOffsets({
      groupId: 'altering',
      topics: [{ name: 'altered', partitionOffsets }],
    });
    expect((await admin.listGroups()).get('altering')).toMatchObject({ id: 'altering', state: 'Empty' });
    expect((await admin.describeGroups({ groups: ['altering'] })).get('altering')).toMatchObject({
      state: 'Empty',
    });
    const [listed] = await admin.listConsumerGroupOffsets({ groups: ['altering'] });
    expect(listed?.topics).toMatchObject([
      { name: 'altered', partitions: [{ partitionIndex: 1, committedOffset: 5n }] },
    ]);
    const topics = [{ name: 'altered', partitionIndexes: [1] }];
    await admin.deleteConsumerGroupOffsets({ groupId: 'altering', topics });
    expect(kafka.frontEnd.groups?.get('altering')).toBeUndefined();
    await admin.alterConsumerGroupOffsets({
      groupId: 'altering',
      topics: [{ name: 'altered', partitionOffsets }],
    });
    await admin.deleteGroups({ groups: ['altering'] });
    expect(kafka.frontEnd.groups?.get('altering')).toBeUndefined();
  });
});
