// The records that a queue delivers after a change of its isolation level, and from a small backlog.
import { expect, test } from 'vitest';
import { KafkaSocket } from '../helpers/kafka-socket.ts';
import { api, produceOf } from '../protocols/kafka/kafka-requests.ts';
import { rawBatch, simpleRecord } from '../protocols/kafka/records/raw-batch.ts';
import { jobs, start, subscribe, take } from './queue-fixture.ts';

const RELEASE = 2;

async function startQueue(
  settings: Record<string, string> = { 'share.isolation.level': 'read_uncommitted' },
) {
  const hub = await start();
  await hub.createTopic('jobs');
  await hub.configure({ ...settings, 'share.auto.offset.reset': 'earliest' });
  /** Writes a job in a transaction, and returns the function that ends it. */
  async function begin(transactionalId: string) {
    const socket = await KafkaSocket.connect(hub.current().kafkaPort);
    const { producerId, producerEpoch } = await socket.request(api.initProducerId, 1, {
      transactionalId,
      transactionTimeoutMs: 60_000,
    });
    const options = { attributes: 0x10, producerId: BigInt(producerId), producerEpoch, baseSequence: 0 };
    const batch = rawBatch([simpleRecord(0, null, Buffer.from(transactionalId))], {
      ...options,
      baseTimestamp: BigInt(Date.now()),
    });
    await socket.request(api.produce, 12, { ...produceOf('jobs', batch), transactionalId });
    return (committed: boolean) =>
      socket.request(api.endTxn, 3, { transactionalId, producerId, producerEpoch, committed });
  }
  return { ...hub, begin };
}

test('after a switch to read_committed, released jobs wait for their transactions and return only if committed', async () => {
  const hub = await startQueue();
  const endGood = await hub.begin('good');
  const endBad = await hub.begin('bad');
  const poll = await hub.shareConsumer({ outcome: RELEASE });
  expect(await poll()).toEqual(['good', 'bad']);
  await hub.configure({ 'share.isolation.level': 'read_committed' });
  expect(await poll(0)).toEqual([]);
  await hub.until({ backlog: 2, inFlight: 0 });
  await endBad(false);
  await endGood(true);
  expect(await poll()).toEqual(['good']);
  await hub.until({ backlog: 1, inFlight: 1 });
});

test('an aborted job that was held during the switch does not reach an MQTT member after a restart', async () => {
  const hub = await startQueue();
  await (await hub.begin('bad'))(false);
  await hub.publish('jobs/a', 'good');
  const poll = await hub.shareConsumer({ outcome: RELEASE });
  for (const _attempt of [1, 2]) expect(await poll()).toEqual(['bad', 'good']);
  await hub.configure({ 'share.isolation.level': 'read_committed' });
  await hub.restart();
  hub.clock.skip(10_000);
  const worker = await hub.connect('worker');
  await subscribe(worker, '$queue/g/jobs/#');
  expect(await take(worker, 0)).toMatch(/^good/);
  await hub.until({ backlog: 0, counts: { accepted: 1 } });
});

test('an MQTT member gets no aborted job from a queue that a Kafka member created', async () => {
  const hub = await startQueue({});
  await (await hub.begin('bad'))(false);
  const endGood = await hub.begin('good');
  const poll = await hub.shareConsumer({ outcome: RELEASE });
  expect(await poll()).toEqual(['bad', 'good']);
  const worker = await hub.connect('worker');
  await subscribe(worker, '$queue/g/jobs/#');
  expect(await poll(0)).toEqual([]);
  await endGood(true);
  expect(await take(worker, 0)).toMatch(/^good/);

  // Removing the setting does not bring back Kafka's default.
  await hub.configure({ 'share.isolation.level': null });
  await (await hub.begin('worse'))(false);
  await hub.publish('jobs/a', 'last');
  expect(await take(worker, 0)).toMatch(/^last/);
});

test('a Kafka member waits for an open transaction once an MQTT member has joined, unless the queue is set not to', async () => {
  const hub = await startQueue({});
  const poll = await hub.shareConsumer();
  const worker = await hub.connect('worker');
  await subscribe(worker, '$queue/g/jobs/images');
  const end = await hub.begin('first');
  expect(await poll(0)).toEqual([]);
  await end(true);
  expect(await poll()).toEqual(['first']);
  await hub.configure({ 'share.isolation.level': 'read_uncommitted' });
  await hub.begin('open');
  expect(await poll()).toEqual(['open']);
});

test('a poll returns a small backlog whole, across segments and together with released jobs', async () => {
  const hub = await startQueue();
  for (const [at, job] of jobs(10).entries()) {
    await hub.produce([job]);
    if (at === 3) await hub.restart();
  }
  const poll = await hub.shareConsumer({ outcome: RELEASE });
  expect(await poll()).toEqual(jobs(10));
  await hub.produce(['job 10']);
  expect(await poll()).toEqual(jobs(11));
});

test('the first poll covers every partition', async () => {
  const hub = await startQueue();
  const { topics, queues } = hub.current().broker.hub;
  await topics.addPartitions('jobs', 3);
  const partitions = [0, 1, 2].map((partition) => ({ topicId: topics.get('jobs')!.topicId, partition }));
  for (const { partition } of partitions) await hub.produce(jobs(2), partition);
  await hub.shareConsumer();
  const worker = await queues.worker('g', 'm');
  expect(await worker.acquire({ partitions, recordsMax: 100, waitMs: 20_000 })).toMatchObject({
    grants: Array(3).fill({ runs: [{ firstOffset: 0, lastOffset: 1 }] }),
  });
});
