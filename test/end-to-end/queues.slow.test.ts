// Kafka and MQTT workers on one queue, over sockets, with the admin API.
import { expect, test } from 'vitest';
import { KafkaSocket } from '../helpers/kafka-socket.ts';
import { api, produceOf } from '../protocols/kafka/kafka-requests.ts';
import { rawBatch, simpleRecord } from '../protocols/kafka/records/raw-batch.ts';
import { CONFIG, SMALL, start, subscribe, take } from './queue-fixture.ts';

test('a failing PUBACK, a disconnect and an expired lock each release the record', async () => {
  const hub = await start();
  const first = await hub.connect('first', { receiveMaximum: 1 });
  expect(await subscribe(first, '$queue/g/jobs/#', 2)).toBe(1);
  await hub.publish('jobs/a', 'one');
  expect(await take(first, 0x80)).toBe('one 1');
  await hub.retry(1);
  expect(await take(first)).toBe('one 2');
  const second = await hub.connect('second', { receiveMaximum: 1 });
  await subscribe(second, '$queue/g/jobs/#');
  first.socket.destroy();
  await hub.retry(1);
  expect(await take(second)).toBe('one 3');
  await hub.publish('jobs/a', 'two');
  await hub.until({
    backlog: 2,
    inFlight: 1,
    members: [{ clientId: 'second', protocol: 'mqtt', inFlight: 1 }],
  });
  hub.clock.skip(31_000);
  await hub.until({ inFlight: 0, counts: { expired: 1 } });
  const third = await hub.connect('third');
  await subscribe(third, '$queue/g/jobs/#');
  expect(await take(third, 0)).toBe('two 1');
  hub.clock.skip(5000);
  expect(await take(third, 0)).toBe('one 4');
  await hub.until({ backlog: 0, oldestTimestampMs: null, counts: { accepted: 2 } });
});

test('records that the filter excludes wait for a Kafka member, also through a restart', async () => {
  const hub = await start();
  const worker = await hub.connect('worker', { sessionExpiryInterval: 600 });
  await subscribe(worker, '$queue/g/jobs/small');
  await hub.publish('jobs/large', 'excluded');
  await hub.publish('jobs/small', 'done', 'held');
  expect([await take(worker, 0), await take(worker)]).toEqual(['done 1', 'held 1']);
  await hub.until({ backlog: 1 });
  await hub.restart();
  const resumed = await hub.connect('worker', { sessionExpiryInterval: 600 });
  expect(await take(resumed, 0)).toBe('held 1');
  const poll = await hub.shareConsumer();
  expect(await poll()).toEqual(['excluded']);
  expect(await poll(0)).toEqual([]);
  await hub.until({ backlog: 0, kafkaMembers: 1, mqttMembers: 1 });
});

test('a changed mapping loses no record for members of either protocol', async () => {
  const hub = await start();
  const rule = (match: string, setting: string) => `${CONFIG}[[mapping]]\nmatch = "${match}"\n${setting}\n`;
  const join = async () => {
    const worker = await hub.connect('worker');
    await subscribe(worker, '$queue/g/jobs/#');
    return worker;
  };
  await hub.restart(rule('jobs/hidden', 'direction = "in"'));
  const worker = await join();
  await hub.publish('jobs/a', 'early');
  expect(await take(worker, 0)).toBe('early 1');
  await hub.publish('jobs/hidden', 'excluded');
  await hub.publish('jobs/a', 'accepted', 'held');
  expect([await take(worker, 0), await take(worker)]).toEqual(['accepted 1', 'held 1']);
  await hub.until({ backlog: 1 });
  // The filter now matches the excluded record, and no longer selects the topic "jobs".
  await hub.restart(rule('jobs/#', 'topic = "work"'));
  expect(await take(await join(), 0)).toMatch(/^held/);
  await hub.until({ backlog: 0 });
  await hub.restart(rule('jobs/#', 'topic = "work"'));
  expect(await (await hub.shareConsumer())()).toEqual(['excluded', 'accepted', 'held']);
});

test('reports a partition that fills with records that no member can receive, until one takes them', async () => {
  const hub = await start();
  await hub.http('PATCH', 'queues/g/settings', { settings: { 'share.partition.max.record.locks': '100' } });
  const small = await hub.connect('small', { maximumPacketSize: 200 });
  await subscribe(small, '$queue/g/jobs/#');
  await hub.publish('jobs/a', 'first');
  const record = (index: number) => simpleRecord(index, null, Buffer.alloc(200));
  const socket = await KafkaSocket.connect(hub.current().kafkaPort);
  await socket.request(api.produce, 12, produceOf('jobs', rawBatch([...Array(100).keys()].map(record))));
  await hub.publish('jobs/a', 'behind');
  expect([await take(small, 0), await take(small, 0)]).toEqual(['first 1', 'behind 1']);
  await hub.until({ backlog: 100, problem: expect.stringContaining('jobs-0 has 100 records that no MQTT') });
  expect(JSON.stringify(await hub.http('GET', 'problems'))).toContain('queue-failing');
  await subscribe(await hub.connect('large'), '$queue/g/jobs/#');
  await hub.until({ problem: null, inFlight: 20 });
});

test('refuses a conflicting filter, a malformed one, QoS 0, a replay and publishes to the prefix', async () => {
  const hub = await start();
  const client = await hub.connect('worker');
  expect(await subscribe(client, '$queue/g/jobs/#', 0)).toBe(0x83);
  expect(await subscribe(client, '$queue/g')).toBe(0x8f);
  expect(await subscribe(client, '$queue/+/jobs')).toBe(0x8f);
  expect(await subscribe(client, '$replay/earliest/$queue/g/jobs')).toBe(0x9e);
  expect(hub.current().broker.hub.queues.isInUse).toBe(false);
  expect(await subscribe(client, '$queue/g/jobs/#')).toBe(1);
  expect(await subscribe(client, '$queue/g/jobs/a')).toBe(0x8f);
  client.send({
    cmd: 'publish',
    topic: '$queue/g/jobs/a',
    payload: '',
    qos: 1,
    messageId: 1,
    dup: false,
    retain: false,
  });
  expect((await client.expect('puback')).reasonCode).toBe(0x90);
  expect(await hub.http('DELETE', 'queues/g')).toMatchObject({ status: 409 });
  client.send({ cmd: 'unsubscribe', messageId: 2, unsubscriptions: ['$queue/g/jobs/#'] });
  await client.expect('unsuback');
  await hub.until({ mqttMembers: 0 });
  expect(await hub.http('DELETE', 'queues/g')).toEqual({ status: 204 });
  expect(await subscribe(client, '$queue/g/jobs/a')).toBe(1);
});

test('without mqtt.queues the prefix is an ordinary topic, and reading about queues stores nothing', async () => {
  const hub = await start(`${SMALL}[mqtt]\nqueues = false\n`);
  const client = await hub.connect('subscriber');
  await subscribe(client, '$queue/g/jobs');
  await hub.publish('$queue/g/jobs', 'plain');
  expect(await take(client)).toBe('plain undefined');
  expect(await hub.http('GET', 'queues')).toMatchObject({ items: [] });
  expect(await hub.http('GET', 'queues/g/settings')).toMatchObject({ status: 200 });
  expect(await hub.http('PATCH', 'queues/g/settings', { settings: { nope: '1' } })).toMatchObject({
    status: 400,
  });
  expect(hub.current().broker.hub.queues.isInUse).toBe(false);
});

test('an exhausted record waits for its dead-letter topic without blocking others, and is sent back once', async () => {
  const hub = await start();
  const settings = {
    'share.delivery.count.limit': '2',
    'polylog.retry.delay.ms': '0',
    'errors.deadletterqueue.topic.name': 'dlq.jobs',
  };
  await hub.http('PATCH', 'queues/g/settings', { settings });
  const worker = await hub.connect('worker', { receiveMaximum: 1 });
  await subscribe(worker, '$queue/g/jobs/#');
  await hub.publish('jobs/a', 'bad', 'good');
  expect([await take(worker, 0x80), await take(worker, 0x80), await take(worker, 0)]).toEqual([
    'bad 1',
    'bad 2',
    'good 1',
  ]);
  await hub.until({ backlog: 1, problem: expect.stringContaining('"dlq.jobs" does not exist') });
  expect(JSON.stringify(await hub.http('POST', 'queues/g/dead-letters:redrive'))).toContain('does not exist');
  const config = { 'errors.deadletterqueue.group.enable': 'true', 'polylog.schema.validation': 'true' };
  const { topics } = hub.current().broker.hub;
  await topics.create({ name: 'dlq.jobs', partitions: 1, replicationFactor: 1, config });
  hub.clock.skip(1000);
  await hub.until({ backlog: 1, problem: expect.stringContaining('must not set polylog.schema.validation') });
  await topics.alterConfig('dlq.jobs', [
    { name: 'polylog.schema.validation', operation: 'delete', value: '' },
  ]);
  hub.clock.skip(1000);
  await hub.until({ backlog: 0, problem: null, counts: { deadLettered: 1 } });
  const metrics = await (await fetch(`${hub.current().adminUrl}/metrics`)).text();
  expect(metrics).toContain('polylog_queue_records_total{queue="g",outcome="dead_lettered"} 1');
  expect(await hub.http('POST', 'queues/g/dead-letters:redrive')).toMatchObject({
    count: 1,
    missing: 0,
    isComplete: true,
  });
  expect(await take(worker, 0)).toBe('bad 1');
  expect(await hub.http('POST', 'queues/g/dead-letters:redrive')).toMatchObject({ count: 0 });
});

test('read_committed skips aborted records, and records beyond MaxBytes keep their delivery count', async () => {
  const hub = await start();
  const settings = { 'share.isolation.level': 'read_committed', 'share.auto.offset.reset': 'earliest' };
  await hub.http('PATCH', 'queues/g/settings', { settings });
  await hub.publish('jobs/a', 'before');
  const socket = await KafkaSocket.connect(hub.current().kafkaPort);
  const transactionalId = 't';
  const { producerId, producerEpoch } = await socket.request(api.initProducerId, 1, {
    transactionalId,
    transactionTimeoutMs: 60_000,
  });
  const options = { attributes: 0x10, producerId: BigInt(producerId), producerEpoch, baseSequence: 0 };
  const batch = rawBatch([simpleRecord(0, null, Buffer.from('aborted'))], options);
  await socket.request(api.produce, 12, { ...produceOf('jobs', batch), transactionalId });
  await hub.publish('jobs/a', 'after 1', 'after 2', 'after 3');
  const poll = await hub.shareConsumer();
  expect(await poll()).toEqual(['before']);
  await socket.request(api.endTxn, 3, { transactionalId, producerId, producerEpoch, committed: false });
  expect(await poll(20_000, 1)).toEqual(['after 1']);
  const worker = await hub.connect('worker');
  await subscribe(worker, '$queue/g/jobs/#');
  expect([await take(worker), await take(worker)]).toEqual(['after 2 1', 'after 3 1']);
});

test('a queue that is ahead of its log loses no later record, and a closing worker uses up no unsent delivery', async () => {
  const hub = await start();
  await hub.publish('jobs/a', 'old');
  const partition = { topicId: hub.current().broker.hub.topics.get('jobs')!.topicId, partition: 0 };
  const queues = () => hub.current().broker.hub.queues;
  await queues().ask('reset', 'g', { offsets: [{ ...partition, offset: 2 }], owner: undefined });
  await hub.restart();
  await hub.publish('jobs/a', 'new');
  await hub.restart();
  for (const awaitsReply of [true, false, true]) {
    const worker = await queues().worker('g', 'm');
    const reply = worker.acquire({ partitions: [partition], recordsMax: 9, waitMs: 10_000 });
    if (awaitsReply)
      expect(await reply).toMatchObject({ grants: [{ runs: [{ firstOffset: 1, deliveryCount: 1 }] }] });
    await worker.close();
  }
});
