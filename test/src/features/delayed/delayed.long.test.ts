// Delayed delivery on one node, over sockets. The clock is skipped to make messages due.

import { join } from 'node:path';
import { Readable } from 'node:stream';
import kafkajs from 'kafkajs';
import { afterAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { anonymousPrincipal } from '../../../../protocols/access/principals.ts';
import { ERROR_CODES } from '../../../../protocols/kafka/error-codes.ts';
import type { DelayedView } from '../../../../protocols/port/index.ts';
import { DELAY_TOPIC } from '../../../../protocols/records/delay-topic.ts';
import { restoreBackup } from '../../../../src/backup/restore.ts';
import { LANE_WAIT_MS } from '../../../../src/features/delayed/ordered-append.ts';
import { SkippingClock } from '../../../helpers/clocks.ts';
import { temporaryDirectory } from '../../../helpers/hub-process.ts';
import { connect, publish, publishPacket, subscribe } from '../../../helpers/mqtt-operations.ts';
import { RawKafka, recordBatch } from '../../../helpers/raw-kafka.ts';
import { startSecureHub } from '../../../helpers/secure-hub.ts';
import { eventually } from '../../../helpers/wait.ts';
import { passwordOf } from '../../../protocols/mqtt/server/security/credentials.ts';
import {
  credentials,
  disconnect,
  listener,
  persistent,
  USERS_AND_RULES,
} from '../../../protocols/mqtt/server/security/fixture.ts';
import { delayRecords, untilSummary, valuesOf } from './fixture.ts';

const HOUR_MS = 3_600_000;
const configOf = (settings = '', rest = '') => `
${['mqtt', 'kafka', 'http'].map((name) => listener(name, settings, name)).join('')}
[topics]
state_partitions = 1
[mqtt]
delayed_publish = true
${rest}`;

function delayed(value: string, headers: Record<string, string | number>, key: string | null = null) {
  const named = Object.entries(headers).map(
    ([name, item]) => [name.replace(/^(?!x)/, 'polylog.delay.'), Buffer.from(String(item))] as const,
  );
  return { key: key === null ? null : Buffer.from(key), value: Buffer.from(value), headers: named };
}

describe('an open hub', async () => {
  const clock = new SkippingClock();
  const running = await startSecureHub(configOf('', 'client_events_topic = "events"'), { clock });
  afterAll(() => running.stop());
  const { hub } = running;
  const api = (path: string, method = 'GET') =>
    fetch(`http://127.0.0.1:${running.port('http')}${path}`, { method });
  const list = async (query: string) =>
    (await (await api(`/api/v1/delayed/messages?${query}`)).json()) as { items: DelayedView[]; next: string };

  it('has no delay topic until a message is delayed', async () => {
    expect(await (await api('/api/v1/delayed')).json()).toMatchObject({ pending: 0 });
    expect([hub.topics.get(DELAY_TOPIC), hub.delays?.queue]).toEqual([undefined, undefined]);
  });

  it('delivers MQTT messages in order of due time, with their properties and retain flag', async () => {
    const [client, subscriber] = [await connect(running.port('mqtt')), await connect(running.port('mqtt'))];
    await subscribe(subscriber, { topic: 'plant/#', qos: 2 });
    const properties = { contentType: 'text/plain', userProperties: { a: 'b' } };
    expect(await publish(client, '$delayed/7200/plant/b', { qos: 2, retain: true, properties })).toBe(0);
    expect(await publish(client, '$delayed/3600/plant/a')).toBe(0);
    await publish(client, '$delayed/0/plant/now');
    expect((await subscriber.expect('publish')).topic).toBe('plant/now');
    expect(await valuesOf(hub, 'plant')).toHaveLength(1);
    clock.skip(2 * HOUR_MS);
    expect(await subscriber.expect('publish')).toMatchObject({ topic: 'plant/a', qos: 1 });
    const second = await subscriber.expect('publish');
    expect(second).toMatchObject({ topic: 'plant/b', qos: 2 });
    expect(second.properties).toEqual(properties);
    await subscribe(client, 'plant/b');
    expect(await client.expect('publish')).toMatchObject({ topic: 'plant/b', retain: true });
    await untilSummary(hub, { pending: 0, bytes: 0, delivered: 3 });
    const metrics = await (await api('/metrics')).text();
    expect(metrics).toContain('polylog_delayed_messages_total{result="delivered"} 3');
    expect(metrics).toContain('polylog_delayed_lateness_seconds_count 3');
  });

  it('refuses malformed prefixes and targets, and keeps the connection', async () => {
    const client = await connect(running.port('mqtt'));
    const reserved = ['$SYS/a', '__a', DELAY_TOPIC, 'events/a', '$delayed/1/a'].map((topic) => `1/${topic}`);
    for (const rest of ['', '5', '5/', '-1/a', '1.5/a', '99999999/a', ...reserved])
      expect([rest, await publish(client, `$delayed/${rest}`)]).toEqual([rest, 0x90]);
  });

  it('delays a will', async () => {
    const will = {
      topic: '$delayed/3600/wills/a',
      payload: Buffer.from('gone'),
      qos: 1,
      retain: false,
    } as const;
    await disconnect(await connect(running.port('mqtt'), { will }), 0x04);
    await untilSummary(hub, { pending: 1 });
    clock.skip(HOUR_MS);
    await eventually(async () => expect(await valuesOf(hub, 'wills')).toEqual(['gone']));
    await untilSummary(hub, { pending: 0 });
  });

  it("stores an idempotent producer's retry once, and delivers keys and headers", async () => {
    await hub.topics.create({ name: 'orders', partitions: 2, replicationFactor: 1, config: {} });
    const producer = await RawKafka.connect(running.port('kafka'));
    const due = new Date(clock.now() + HOUR_MS).toISOString().replace('Z', '+0000');
    const batch = recordBatch([delayed('v', { topic: 'orders', due, partition: 1, x: 'y' }, 'k')], {
      producer: { id: 7, epoch: 0, sequence: 0 },
    });
    const first = await producer.produce(DELAY_TOPIC, 0, batch);
    expect([first.error, await producer.produce(DELAY_TOPIC, 0, batch)]).toEqual([0, first]);
    await untilSummary(hub, { pending: 1 });
    const { items } = await list('topic=orders');
    expect(items).toMatchObject([{ protocol: 'kafka', dueMs: Date.parse(due) }]);
    producer.close();
    clock.skip(HOUR_MS);
    await untilSummary(hub, { pending: 0 });
    const consumer = await RawKafka.connect(running.port('kafka'));
    const headers = [
      ['x', Buffer.from('y')],
      ['polylog.delay.id', Buffer.from(items[0]!.id)],
    ];
    expect(await consumer.fetchAll('orders', 1)).toMatchObject([{ ...delayed('v', {}, 'k'), headers }]);
    consumer.close();
  });

  it('refuses a Kafka batch with an invalid record', async () => {
    const producer = await RawKafka.connect(running.port('kafka'));
    const valid = { topic: 'orders', due: clock.now() + HOUR_MS };
    for (const headers of [
      { due: 1 },
      { topic: 'orders' },
      { ...valid, due: '2030-01-01' },
      { ...valid, due: '9'.repeat(16) },
      { ...valid, partition: 2 },
      { ...valid, topic: 'a b' },
      ...[DELAY_TOPIC, '__consumer_offsets', '__mqtt_unused', 'events'].map((topic) => ({ ...valid, topic })),
    ]) {
      const batch = recordBatch([delayed('', valid), delayed('', headers)]);
      expect((await producer.produce(DELAY_TOPIC, 0, batch)).error).toBe(ERROR_CODES.INVALID_RECORD);
    }
    expect((await list('')).items).toEqual([]);
    producer.close();
  });

  it('lists by page, cancels, and creates a missing target when it is due', async () => {
    const ids = await delayRecords(hub, 'jobs', clock.now() + HOUR_MS, ['a', 'b', 'c']);
    await untilSummary(hub, { pending: 3 });
    const page = await list('limit=2');
    const rest = await list(`cursor=${page.next}`);
    expect([[...page.items, ...rest.items].map(({ id }) => id), rest.next]).toEqual([ids, null]);
    const cancel = async () => (await api(`/api/v1/delayed/messages/${ids[1]}`, 'DELETE')).status;
    expect([await cancel(), await cancel()]).toEqual([200, 404]);
    clock.skip(HOUR_MS);
    await untilSummary(hub, { pending: 0, cancelled: 1 });
    expect(await valuesOf(hub, 'jobs')).toEqual(['a', 'c']);
  });

  it('delivers to other partitions while one refuses appends', async () => {
    for (const name of ['stuck', 'free']) await hub.topics.ensure(name);
    const original = hub.publish.bind(hub);
    const refusing = vi
      .spyOn(hub, 'publish')
      .mockImplementation(async (partition, fill) =>
        partition.topic === 'stuck' ? { refused: 'disk-full', message: 'full' } : original(partition, fill),
      );
    onTestFinished(() => refusing.mockRestore());
    await delayRecords(hub, 'stuck', 0, ['a', 'b']);
    await delayRecords(hub, 'free', 0, ['c']);
    await untilSummary(hub, { pending: 2, overdueReason: 'Cannot append to stuck/0: full' });
    refusing.mockRestore();
    await untilSummary(hub, { pending: 0 });
    expect([await valuesOf(hub, 'stuck'), await valuesOf(hub, 'free')]).toEqual([['a', 'b'], ['c']]);
  });

  it('does not let a message overtake one whose topic could not be created', async () => {
    const ensure = vi
      .spyOn(hub.topics, 'ensure')
      .mockResolvedValueOnce({ error: 'storage', message: 'busy' });
    onTestFinished(() => ensure.mockRestore());
    const failures = () => ensure.mock.settledResults.length;
    await delayRecords(hub, 'lamps', clock.now(), ['off']);
    await eventually(() => expect(failures()).toBeGreaterThan(0));
    await delayRecords(hub, 'lamps', clock.now(), ['on']);
    await untilSummary(hub, { pending: 0 });
    expect(await valuesOf(hub, 'lamps')).toEqual(['off', 'on']);
  });

  it('keeps the order of several rounds over more partitions than run alone at once', async () => {
    await hub.topics.create({ name: 'wide', partitions: 70, replicationFactor: 1, config: {} });
    const [client, subscriber] = [await connect(running.port('mqtt')), await connect(running.port('mqtt'))];
    await subscribe(subscriber, { topic: 'wide/#', qos: 0 });
    const topics = Array.from({ length: 1200 }, (_, index) => `wide/${index}`);
    client.send(publishPacket('$delayed/7200/wide/last', { qos: 0 }));
    for (const topic of topics) client.send(publishPacket(`$delayed/3600/${topic}`, { qos: 0 }));
    await untilSummary(hub, { pending: topics.length + 1 });
    // The appends are acknowledged at once, so that no lane is late on a slow disk.
    const appended: string[] = [];
    const append = hub.publish.bind(hub);
    const spy = vi.spyOn(hub, 'publish').mockImplementation((partition, fill) => {
      const write = append(partition, fill);
      return partition.topic === 'wide' ? Promise.resolve({ baseOffset: 0 }) : write;
    });
    onTestFinished(() => spy.mockRestore());
    clock.skip(2 * HOUR_MS);
    while (appended.length <= topics.length) appended.push((await subscriber.expect('publish')).topic);
    expect(appended).toEqual([...topics, 'wide/last']);
    await untilSummary(hub, { pending: 0 });
  });

  it('delivers to other partitions while the append to one hangs', async () => {
    for (const name of ['hung', 'healthy']) await hub.topics.ensure(name);
    let release!: () => void;
    const held = new Promise<void>((resolve) => {
      release = resolve;
    });
    const append = hub.publish.bind(hub);
    const spy = vi.spyOn(hub, 'publish').mockImplementation((partition, fill) => {
      const write = append(partition, fill);
      return partition.topic === 'hung' ? held.then(() => write) : write;
    });
    onTestFinished(() => spy.mockRestore());
    for (const value of ['a', 'b', 'c']) {
      for (const name of ['hung', 'healthy']) await delayRecords(hub, name, clock.now(), [value]);
      await eventually(async () => expect(await valuesOf(hub, 'healthy')).toContain(value));
    }
    release();
    await untilSummary(hub, { pending: 0 });
    expect(await valuesOf(hub, 'hung')).toEqual(['a', 'b', 'c']);
  });

  it('appends each message once when a round fails directly after another', async () => {
    await hub.topics.ensure('rounds');
    // More than one round takes.
    const values = Array.from({ length: 12 }, (_, index) => `${index}`.padEnd(70_000));
    await delayRecords(hub, 'rounds', clock.now() + HOUR_MS, values);
    await untilSummary(hub, { pending: values.length });
    const original = hub.publish.bind(hub);
    let count = 0;
    const failing = vi.spyOn(hub, 'publish').mockImplementation(async (partition, fill) => {
      const isLost = partition.topic === 'rounds' && ++count === 10;
      const result = await original(partition, fill);
      return isLost ? { refused: 'timeout', message: 'unknown' } : result;
    });
    onTestFinished(() => failing.mockRestore());
    clock.skip(HOUR_MS);
    await untilSummary(hub, { pending: 0, overdueReason: null });
    expect((await valuesOf(hub, 'rounds')).map(Number)).toEqual(values.map(Number));
  });
});

it('settles an interrupted append and a QoS 2 flow after a restart', async () => {
  const directory = temporaryDirectory();
  const clock = new SkippingClock();
  const start = () => startSecureHub(configOf(), { clock, directory: directory.path });
  let running = await start();
  onTestFinished(() => running.stop().then(directory.remove));
  const send = async (payload: string, messageId: number) => {
    const client = await connect(running.port('mqtt'), {
      ...persistent('sender'),
      properties: { sessionExpiryInterval: 1e6 },
    });
    client.send(publishPacket('$delayed/3600/plant/a', { qos: 2, payload, messageId }));
    await client.expect('pubrec');
  };
  await send('appended', 1);
  await send('lost', 2);
  await untilSummary(running.hub, { pending: 2 });
  // Only the first message reaches the log, and the scheduler never learns the outcome.
  const { hub } = running;
  const original = hub.publish.bind(hub);
  vi.spyOn(hub, 'publish')
    .mockImplementation(async () => ({ refused: 'timeout', message: 'unknown' }))
    .mockImplementationOnce(original);
  vi.spyOn(hub.topics.partition('plant', 0)!, 'read').mockResolvedValue({
    refused: 'storage',
    message: 'no',
  });
  clock.skip(HOUR_MS);
  await untilSummary(hub, {
    pending: 2,
    overdueReason: 'Cannot append to plant/0: plant-0 cannot be read: no',
  });
  await running.stop();

  running = await start();
  await send('lost', 2);
  await untilSummary(running.hub, { pending: 0, delivered: 2 });
  expect(await valuesOf(running.hub, 'plant')).toEqual(['appended', 'lost']);
});

it('delivers the pending messages of a backup on the restored hub', async () => {
  const directory = temporaryDirectory();
  const clock = new SkippingClock();
  let running = await startSecureHub(configOf(), { clock });
  onTestFinished(() => running.stop().then(directory.remove));
  const client = await connect(running.port('mqtt'));
  for (const payload of ['0', '3600']) await publish(client, `$delayed/${payload}/plant/a`, { payload });
  const response = await fetch(`http://127.0.0.1:${running.port('http')}/api/v1/backup`, { method: 'POST' });
  const archive = Readable.from(Buffer.from(await response.arrayBuffer()));
  await restoreBackup(archive, join(directory.path, 'data'), { onCorruptLog: () => expect.unreachable() });
  await running.stop();

  running = await startSecureHub(configOf(), { clock, directory: directory.path });
  await untilSummary(running.hub, { pending: 1 });
  clock.skip(HOUR_MS);
  await untilSummary(running.hub, { pending: 0 });
  expect(await valuesOf(running.hub, 'plant')).toEqual(['0', '3600']);
});

it("delivers a user's message amid another user's burst", async () => {
  const clock = new SkippingClock();
  const rules = ['alice', 'bob'].map(
    (user) => `[[access]]\nuser = "${user}"\nallow = ["write"]\ntopic = "jobs"\n`,
  );
  const rest = `[[topic]]\nname = "jobs"\n${USERS_AND_RULES}${rules.join('')}`;
  const running = await startSecureHub(configOf('auth = ["plain"]', rest), { clock });
  onTestFinished(() => running.stop());
  const { hub } = running;
  const burst = Array.from({ length: 4000 }, (_, at) => `${at}`);
  const dueMs = clock.now() + HOUR_MS;
  const as = (name: string) => ({ ...anonymousPrincipal('mqtt', '127.0.0.1'), name });
  for (let at = 0; at < burst.length; at += 1000)
    await delayRecords(hub, 'jobs', dueMs, burst.slice(at, at + 1000), as('alice'));
  await delayRecords(hub, 'jobs', dueMs + 1, ['bob'], as('bob'));
  clock.skip(HOUR_MS + 1);
  await untilSummary(hub, { pending: 0 });
  const values = await valuesOf(hub, 'jobs');
  expect(values.indexOf('bob')).toBeLessThan(2000);
  expect(values.filter((value) => value !== 'bob')).toEqual(burst);
});

it("delivers a user's messages while another user's wait for a slow partition", async () => {
  const clock = new SkippingClock();
  const topics = ['slow', 'jobs'].map(
    (name) => `[[topic]]\nname = "${name}"\n[[access]]\nuser = "*"\nallow = ["write"]\ntopic = "${name}"\n`,
  );
  const running = await startSecureHub(configOf('auth = ["plain"]', topics.join('') + USERS_AND_RULES), {
    clock,
  });
  onTestFinished(() => running.stop());
  const { hub } = running;
  // The slow lane never becomes late, which would release everyone.
  const setTimer = hub.clock.setTimer.bind(hub.clock);
  vi.spyOn(hub.clock, 'setTimer').mockImplementation((delayMs, callback) =>
    setTimer(delayMs === LANE_WAIT_MS ? HOUR_MS : delayMs, callback),
  );
  let release!: () => void;
  const held = new Promise<void>((resolve) => {
    release = resolve;
  });
  const append = hub.publish.bind(hub);
  vi.spyOn(hub, 'publish').mockImplementation((partition, fill) => {
    const write = append(partition, fill);
    return partition.topic === 'slow' ? held.then(() => write) : write;
  });
  const send = (name: string, topic: string, value: string) =>
    delayRecords(hub, topic, clock.now(), [value], { ...anonymousPrincipal('mqtt', '127.0.0.1'), name });
  const until = (topic: string, values: string[]) =>
    eventually(async () => expect(await valuesOf(hub, topic)).toEqual(values));
  await send('alice', 'slow', 'a1');
  await until('slow', ['a1']);
  await send('alice', 'slow', 'a2');
  await send('alice', 'jobs', 'a3');
  await send('bob', 'jobs', 'b1');
  await until('jobs', ['b1']);
  await send('bob', 'jobs', 'b2');
  await until('jobs', ['b1', 'b2']);
  release();
  await until('jobs', ['b1', 'b2', 'a3']);
  await until('slow', ['a1', 'a2']);
});

it('refuses a due date that the calendar does not have', async () => {
  const running = await startSecureHub(configOf('', '[[topic]]\nname = "jobs"\n'));
  onTestFinished(() => running.stop());
  const producer = new kafkajs.Kafka({
    brokers: [`127.0.0.1:${running.port('kafka')}`],
    logLevel: kafkajs.logLevel.NOTHING,
  }).producer({ createPartitioner: kafkajs.Partitioners.DefaultPartitioner });
  await producer.connect();
  const produce = (due: string) => {
    const headers = { 'polylog.delay.topic': 'jobs', 'polylog.delay.due': due };
    return producer.send({ topic: DELAY_TOPIC, messages: [{ value: due, headers }] });
  };
  for (const due of ['2023-02-31T12:00Z', '2023-02-29T12:00:00+01:00', '2024-02-29T12:00'])
    await expect(produce(due)).rejects.toMatchObject({ type: 'INVALID_RECORD' });
  await produce('2024-02-29T12:00:00.123456+0100');
  await producer.disconnect();
  await untilSummary(running.hub, { pending: 0, delivered: 1 });
  expect(await valuesOf(running.hub, 'jobs')).toEqual(['2024-02-29T12:00:00.123456+0100']);
});

it("checks rights when a message is sent and when it is due, and bounds each user's bytes", async () => {
  const clock = new SkippingClock();
  const rule = (topic: string) => `[[access]]\nuser = "bob"\nallow = ["write"]\ntopic = "${topic}"\n`;
  const base = `[delayed]\nuser_size_max = "2KiB"\n[[topic]]\nname = "jobs"\n${USERS_AND_RULES}${rule(DELAY_TOPIC)}`;
  const running = await startSecureHub(configOf('auth = ["plain"]', base + rule('jobs')), { clock });
  onTestFinished(() => running.stop());
  const { hub } = running;
  const producer = new kafkajs.Kafka({
    brokers: [`127.0.0.1:${running.port('kafka')}`],
    logLevel: kafkajs.logLevel.NOTHING,
    sasl: { mechanism: 'plain', username: 'bob', password: passwordOf('bob') },
  }).producer({ createPartitioner: kafkajs.Partitioners.DefaultPartitioner });
  await producer.connect();
  const produce = (topic: string, value = 'x') => {
    const headers = { 'polylog.delay.topic': topic, 'polylog.delay.due': String(clock.now() + HOUR_MS) };
    return producer.send({ topic: DELAY_TOPIC, messages: [{ value, headers }] });
  };
  await produce('jobs');
  await expect(produce('other')).rejects.toMatchObject({ type: 'TOPIC_AUTHORIZATION_FAILED' });
  await expect(produce('jobs', 'x'.repeat(2048))).rejects.toMatchObject({ type: 'POLICY_VIOLATION' });
  await producer.disconnect();

  const alice = await connect(running.port('mqtt'), credentials('alice'));
  const bob = await connect(running.port('mqtt'), credentials('bob'));
  const payload = 'x'.repeat(1000);
  expect(await publish(alice, '$delayed/3600/plant/bob/a')).toBe(0x87);
  expect(await publish(alice, '$delayed/3600/plant/alice/a', { payload })).toBe(0);
  expect(await publish(alice, '$delayed/3600/plant/alice/a', { payload })).toBe(0x97);
  expect(await publish(bob, '$delayed/3600/plant/bob/a', { payload: 'bob' })).toBe(0);

  const denial = '[[access]]\nuser = "alice"\ndeny = ["write"]\nmqtt = "plant/#"\n';
  await running.reload(configOf('auth = ["plain"]', base + denial));
  clock.skip(HOUR_MS);
  await untilSummary(hub, { pending: 0, delivered: 1, dropped: 2 });
  expect([await valuesOf(hub, 'plant'), await valuesOf(hub, 'jobs')]).toEqual([['bob'], []]);
  expect(running.logged.join('\n')).toContain('delayed-message-dropped');
});
