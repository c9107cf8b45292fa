// Slow topic creation does not hold up the connection whose Metadata request caused it.
import { expect, test, vi } from 'vitest';
import { ERROR_CODES } from '../../../protocols/kafka/error-codes.ts';
import { kafkajsOn } from '../../helpers/kafka-clients.ts';
import { recordBatch } from '../../helpers/raw-kafka.ts';
import { openTestKafka } from './kafka-fixture.ts';
import { api, produceOf } from './kafka-requests.ts';

const namesOf = (count: number) => Array.from({ length: count }, (_, at) => `new-${at}`);

/** No new partition opens until `resume` is called. */
async function openStalled(autoCreateLimit = 1000) {
  const kafka = await openTestKafka({ topics: { autoCreateLimit } });
  await kafka.createTopic('old');
  let resume = () => {};
  const resumed = new Promise<void>((resolve) => {
    resume = resolve;
  });
  const open = kafka.store.openPartition.bind(kafka.store);
  vi.spyOn(kafka.store, 'openPartition').mockImplementation((...args) => resumed.then(() => open(...args)));
  const client = await kafka.connect();
  const codesOf = async (names: string[]) => {
    const request = { topics: names.map((name) => ({ name })), allowAutoTopicCreation: true };
    return (await client.request(api.metadata, 12, request)).topics.map(({ errorCode }) => errorCode);
  };
  const createdCount = () => kafka.hub.topics.list().filter(({ name }) => name.startsWith('new-')).length;
  return { kafka, client, resume, codesOf, createdCount };
}

test.each([1, 200])('writes continue while %i topics are being created', async (count) => {
  const { kafka, client, resume, codesOf, createdCount } = await openStalled();
  const ensure = vi.spyOn(kafka.hub.topics, 'ensure');
  const names = namesOf(count);
  for (const _attempt of [1, 2])
    expect(await codesOf([...names, 'old'])).toEqual([
      ...names.map(() => ERROR_CODES.LEADER_NOT_AVAILABLE),
      0,
    ]);
  expect(ensure.mock.calls.length).toBeLessThanOrEqual(8);
  const batch = recordBatch([{ key: null, value: Buffer.from('v'), headers: [] }]);
  const { responses } = await client.request(api.produce, 7, produceOf('old', batch));
  expect(responses[0].partitionResponses[0].errorCode).toBe(0);
  resume();
  await expect.poll(createdCount, { timeout: 30_000 }).toBe(count);
  expect(await codesOf(names)).toEqual(names.map(() => 0));
});

test('large requests share one limit on concurrent creations, and take turns', async () => {
  const { kafka, resume, codesOf, createdCount } = await openStalled();
  const ensure = vi.spyOn(kafka.hub.topics, 'ensure');
  for (const count of [30, 40]) await codesOf(namesOf(count));
  const startedCount = ensure.mock.calls.length;
  resume();
  await expect.poll(createdCount, { timeout: 30_000 }).toBe(40);
  expect(startedCount).toBe(8);
  expect(ensure.mock.calls[8][0]).toBe('new-30');
});

test('a request creates some of its topics while the queue is full', async () => {
  const { kafka, resume, codesOf } = await openStalled();
  await codesOf(namesOf(10_000));
  vi.spyOn(kafka.store, 'openPartition').mockRestore();
  await codesOf(namesOf(20).map((name) => `other-${name}`));
  const drained = kafka.frontEnd.drain();
  resume();
  await drained;
  expect(kafka.hub.topics.list().filter(({ name }) => name.startsWith('other-'))).toHaveLength(8);
});

test('a large request reports the limit on auto-creation', async () => {
  const { codesOf } = await openStalled(1);
  expect(await codesOf(namesOf(50))).toEqual(Array(50).fill(ERROR_CODES.POLICY_VIOLATION));
});

test('shutdown finishes the running creations and starts no others', async () => {
  const { kafka, resume, codesOf, createdCount } = await openStalled();
  await codesOf(namesOf(50));
  const drained = kafka.frontEnd.drain();
  resume();
  await drained;
  expect(createdCount()).toBe(8);
});

test('KafkaJS writes to many new topics in one call', async () => {
  const producer = kafkajsOn((await openTestKafka()).port).producer({ retry: { retries: 10 } });
  await producer.connect();
  const topicMessages = namesOf(20).map((topic) => ({ topic, messages: [{ value: 'v' }] }));
  expect(await producer.sendBatch({ topicMessages })).toHaveLength(20);
  await producer.disconnect();
});
