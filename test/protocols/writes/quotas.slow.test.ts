// The producer quotas count what a client's request makes the hub store.
import { afterAll, afterEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { anonymousPrincipal } from '../../../protocols/access/principals.ts';
import { DELAY_HEADER, DELAY_TOPIC } from '../../../protocols/records/delay-topic.ts';
import { Meter } from '../../../src/security/quotas/meter.ts';
import { KafkaSocket } from '../../helpers/kafka-socket.ts';
import { connect, publish } from '../../helpers/mqtt-operations.ts';
import { TEST_ACTOR } from '../../helpers/secure-hub.ts';
import { eventually } from '../../helpers/wait.ts';
import { acl, startMockService } from '../../src/security/http-logins/mock-service.ts';
import { whenCalled } from '../kafka/kafka-fixture.ts';
import { api } from '../kafka/kafka-requests.ts';
import { rawBatch } from '../kafka/records/raw-batch.ts';
import { credentials, disconnect } from '../mqtt/server/security/fixture.ts';
import {
  COPY_RECORDS,
  DEAD_LETTER_TOPIC,
  encodeRecord,
  MESSAGE,
  recordsOf,
  startWritesHub,
  store,
  VALIDATED,
} from './fixture.ts';

const service = await startMockService();
const running = await startWritesHub(service.toml);
afterAll(() => running.stop().then(service.close));
const { hub, clock, create, createSource } = running;
await hub.delays!.open();

const setQuota = (rates: Record<string, number | null>) =>
  hub.quotas.alter(TEST_ACTOR, { user: '*' }, new Map(Object.entries(rates)));
const anonymousMeter = () => hub.quotas.meter(anonymousPrincipal('', ''), '');
afterEach(() => setQuota({ producer_byte_rate: null, producer_message_rate: null }));

/** Sets a quota that throttles nobody, and returns the amounts that `work` is charged and adds to the topic's size. */
async function measure(topic: string, work: () => Promise<unknown>) {
  await setQuota({ producer_byte_rate: 2 ** 30 });
  const charge = vi.spyOn(Meter.prototype, 'charge');
  onTestFinished(() => charge.mockRestore());
  const partition = hub.topics.partition(topic, 0)!;
  const { byteSize } = partition;
  await work();
  const total = (key: string) =>
    charge.mock.calls.reduce((sum, call) => sum + (call[0] === key ? call[1] : 0), 0);
  const bytes = total('producer_byte_rate');
  const messages = total('producer_message_rate');
  return { messages, bytes, uncharged: partition.byteSize - byteSize - bytes };
}

/** The frame of a batch and the hub's own fields of a record. */
const FRAMING_BYTES_MAX = 400;
const batchOf = (count: number, named?: Record<string, string>) =>
  rawBatch(Array.from({ length: count }, (_, index) => encodeRecord(MESSAGE, index, named)));
const delayTo = (topic: string) => ({
  [DELAY_HEADER.TOPIC]: topic,
  [DELAY_HEADER.DUE]: String(Math.floor(clock.now()) + 86_400_000),
});
const rejectingTo = async (target: string) =>
  createSource({ ...VALIDATED, 'polylog.schema.rejects.topic': await create(target) });

test('a delayed publish is charged with the login rules that are stored with it', async () => {
  const topic = await createSource();
  const rules = Array.from({ length: 249 }, (_, index) => `allow all ${'level/'.repeat(10)}${index}`);
  service.replies.set('device', acl(...rules, `allow all ${topic}/#`));
  const client = await connect(running.port('mqtt'), credentials('device'));
  const usage = await measure(DELAY_TOPIC, () => publish(client, `$delayed/86400/${topic}/a`));
  expect(usage.bytes).toBeGreaterThan(20_000);
  expect(usage.uncharged).toBeLessThan(FRAMING_BYTES_MAX);
  expect(usage.messages).toBe(1);
});

test('delayed Kafka records are charged as they are stored', async () => {
  const batch = batchOf(100, delayTo(await createSource()));
  const usage = await measure(DELAY_TOPIC, () => running.produceBatch(DELAY_TOPIC, batch));
  expect(usage.uncharged).toBeLessThan(FRAMING_BYTES_MAX);
  expect(usage.messages).toBe(100);
});

test('a publish is charged the client ID and the aliased topic that are stored with it', async () => {
  const topic = await createSource();
  const client = await connect(running.port('mqtt'), { clientId: 'c'.repeat(1000) });
  const properties = { topicAlias: 1 };
  expect(await publish(client, `${topic}/${'t'.repeat(1000)}`, { properties })).toBeLessThan(0x80);
  const usage = await measure(topic, () => publish(client, '', { properties }));
  expect(usage.bytes).toBeGreaterThan(2500);
  expect(usage.uncharged).toBeLessThan(FRAMING_BYTES_MAX);
});

test('a will is charged the client ID that is stored with it', async () => {
  const topic = await createSource();
  const usage = await measure(topic, async () => {
    const will = { topic: `${topic}/a`, payload: 'gone' };
    await disconnect(await connect(running.port('mqtt'), { clientId: 'w'.repeat(1000), will }), 0x04);
    await eventually(async () => expect(await recordsOf(hub, topic)).toHaveLength(1));
  });
  expect(usage.uncharged).toBeLessThan(FRAMING_BYTES_MAX);
});

test('invalid Kafka records count as messages, and their rejects as bytes', async () => {
  const source = await rejectingTo('kafka-rejects');
  const usage = await measure('kafka-rejects', () => running.produceBatch(source, batchOf(100)));
  expect(usage.messages).toBe(100);
  // The log's frame adds about 60 bytes to each record and its headers.
  expect(usage.uncharged).toBeLessThan(100 * 70);
});

test('an invalid publish counts as one message, and its reject as bytes', async () => {
  const source = await rejectingTo('mqtt-rejects');
  const client = await connect(running.port('mqtt'), { clientId: 'r'.repeat(1000) });
  const usage = await measure('mqtt-rejects', () => publish(client, `${source}/a`));
  expect(usage.messages).toBe(1);
  expect(usage.uncharged).toBeLessThan(FRAMING_BYTES_MAX);
});

test('an invalid will that is kept at CONNECT counts as a message', async () => {
  const will = { topic: `${await rejectingTo('will-rejects')}/a`, payload: 'gone' };
  const usage = await measure('will-rejects', () => connect(running.port('mqtt'), { will }));
  expect(usage.messages).toBe(1);
});

test.each(['rejects', 'delayed'])(
  'a request with %s records waits for the quota between its batches',
  async (kind) => {
    const isDelayed = kind === 'delayed';
    const name = isDelayed ? DELAY_TOPIC : await rejectingTo('slow-rejects');
    const records = batchOf(100, isDelayed ? delayTo(await createSource()) : undefined);
    const stored = hub.topics.partition(isDelayed ? DELAY_TOPIC : 'slow-rejects', 0)!;
    const startOffset = stored.highWatermark;
    // Another rate starts another budget, without the debt of the previous case.
    await setQuota({ producer_byte_rate: isDelayed ? 2 : 1 });
    const socket = await KafkaSocket.connect(running.port('kafka'));
    const topicData = [{ name, partitionData: Array(3).fill({ index: 0, records }) }];
    const response = socket.request(api.produce, 9, { acks: -1, timeoutMs: 10_000, topicData });
    await eventually(() => expect(stored.highWatermark).toBeGreaterThan(startOffset));
    expect(stored.logEndOffset - startOffset).toBe(100);
    await setQuota({ producer_byte_rate: null });
    await response;
    expect(stored.highWatermark - startOffset).toBe(300);
  },
);

test('a request with rejects takes its turn among publishers that keep the quota exhausted', async () => {
  const name = await rejectingTo('busy-rejects');
  const stored = hub.topics.partition('busy-rejects', 0)!;
  await setQuota({ producer_message_rate: 20 });
  const socket = await KafkaSocket.connect(running.port('kafka'));
  const topicData = [{ name, partitionData: Array(2).fill({ index: 0, records: batchOf(60) }) }];
  const response = socket.request(api.produce, 9, { acks: -1, timeoutMs: 10_000, topicData });
  await eventually(() => expect(stored.highWatermark).toBeGreaterThan(0));
  await eventually(() => {
    anonymousMeter().charge('producer_message_rate', 40);
    clock.skip(1000);
    expect(stored.highWatermark).toBe(120);
  });
  await response;
});

test("dead letters wait for the quota of the setting's user, which is not a problem", async () => {
  const [source, target] = [await createSource(), await create('dlq.slow')];
  for (let count = 0; count < 3; count++)
    await store(hub, source, { ...MESSAGE, value: 'v'.repeat(100_000) });
  await running.configureQueue(source, { [DEAD_LETTER_TOPIC]: target, [COPY_RECORDS]: 'true' });
  await setQuota({ producer_byte_rate: 100 });
  await running.rejectJobs(source, source, 3);
  const describe = () => hub.queues.ask('describe', source, {});
  await eventually(async () => expect(await describe()).toMatchObject({ backlog: 2 }));
  const retried = whenCalled(hub.quotas, 'meter');
  clock.skip(1000);
  await retried;
  expect(await describe()).toMatchObject({ backlog: 2, problem: null });
  await setQuota({ producer_byte_rate: null });
  clock.skip(1000);
  await eventually(async () => expect(await describe()).toMatchObject({ backlog: 0 }));
});

test('dead letters take their turn among publishers that keep the quota exhausted', async () => {
  const [source, target] = [await createSource(), await create('dlq.busy')];
  for (let count = 0; count < 2; count++) await store(hub, source, MESSAGE);
  await running.configureQueue(source, { [DEAD_LETTER_TOPIC]: target });
  await setQuota({ producer_message_rate: 10 });
  anonymousMeter().charge('producer_message_rate', 30);
  await running.rejectJobs(source, source, 2);
  await eventually(async () => {
    anonymousMeter().charge('producer_message_rate', 11);
    clock.skip(1000);
    expect(await recordsOf(hub, target)).toHaveLength(2);
  });
  expect(anonymousMeter().throttle(['producer_message_rate'])).toBeGreaterThan(0);
});

describe('client events', () => {
  const clientId = 'e'.repeat(1000);
  const useEvents = async (topic: string) => {
    await running.useEventsTopic(await create(topic));
    onTestFinished(() => running.useEventsTopic(undefined));
  };

  test('are charged, and a user whose events are far over the quota must connect later', async () => {
    await useEvents('events');
    const usage = await measure('events', async () => {
      await disconnect(await connect(running.port('mqtt'), { clientId }));
      await eventually(async () => expect(await recordsOf(hub, 'events')).toHaveLength(2));
    });
    expect(usage.messages).toBe(1);
    expect(usage.uncharged).toBeLessThan(2 * FRAMING_BYTES_MAX);
    await setQuota({ producer_byte_rate: 10 });
    expect((await connect(running.port('mqtt'), { clientId })).connack.reasonCode).toBe(0);
    await expect(connect(running.port('mqtt'), { clientId })).rejects.toThrow('the connection ended');
    expect(running.logged.join()).toContain('The client events exceed a producer quota');
  });

  test("do not keep a device out while its user's publishes are throttled", async () => {
    await useEvents('events-throttled');
    await setQuota({ producer_message_rate: 2 });
    anonymousMeter().charge('producer_message_rate', 2000);
    expect((await connect(running.port('mqtt'))).connack.reasonCode).toBe(0);
  });

  test('do not delay the message of a device that connects, publishes and leaves', async () => {
    await useEvents('events-brief');
    const topic = await createSource();
    await setQuota({ producer_byte_rate: 11 });
    const client = await connect(running.port('mqtt'), { clientId });
    expect(anonymousMeter().throttle(['producer_byte_rate'])).toBe(0);
    expect(await publish(client, `${topic}/a`)).toBeLessThan(0x80);
  });

  test('let a fleet reconnect at once if the quota allows each device a message per minute', async () => {
    await useEvents('events-fleet');
    await setQuota({ producer_message_rate: 1 });
    for (let device = 0; device < 60; device++) await disconnect(await connect(running.port('mqtt')));
  });
});
