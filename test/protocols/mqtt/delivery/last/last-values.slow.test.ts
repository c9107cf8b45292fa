import { cpSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test, vi } from 'vitest';
import { HubPartition } from '../../../../../src/hub/partition.ts';
import { RawKafka, recordBatch } from '../../../../helpers/raw-kafka.ts';
import { captureCommand } from '../../../../src/cli/run-command.ts';
import { OFF, start } from './fixture.ts';

const keyed = (count: number, keyOf: (index: number) => string) =>
  Array.from({ length: count }, (_, index) => ({ key: keyOf(index), value: String(index) }));

function spyOnReads(topic: string) {
  const spy = vi.spyOn(HubPartition.prototype, 'read');
  const count = () => spy.mock.contexts.filter((partition) => partition.topic === topic).length;
  return { count, [Symbol.dispose]: () => spy.mockRestore() };
}

test('a quiet topic keeps its value beside a busy one, whichever protocol wrote it', async () => {
  const hub = await start();
  await hub.publish({ 'garden/soil': '41', 'garden/door': 'open', 'shed/light': '' });
  const producer = await hub.producer();
  const kafka = await RawKafka.connect(hub.current().kafkaPort);
  const batch = recordBatch(
    keyed(1000, () => 'garden/meter').map(({ key, value }) => ({
      key: Buffer.from(key),
      value: Buffer.from(value),
      headers: [],
    })),
  );
  for (let count = 0; count < 30; count++) await kafka.produce('garden', 0, batch);
  kafka.close();
  const byHeader = { value: 'shut', headers: { 'mqtt.topic': 'garden/door' } };
  await producer.send({ topic: 'garden', messages: [byHeader, { value: 'plain' }] });
  expect(await hub.values()).toEqual({
    garden: 'plain',
    'garden/door': 'shut',
    'garden/meter': '999',
    'garden/soil': '41',
    'shed/light': '',
  });
  expect((await hub.page('+/soil')).items).toEqual([
    {
      topic: 'garden/soil',
      arrivalMs: expect.any(Number),
      timestampMs: expect.any(Number),
      value: '41',
      valueEncoding: 'utf8',
      bytes: 2,
      qos: 1,
      retain: false,
      expired: false,
      kafkaTopic: 'garden',
      partition: 0,
      offset: 0,
    },
  ]);
});

test('pages follow each other, and end early at the size limit', async () => {
  const hub = await start();
  await hub.publish(Object.fromEntries([...'gfedcba'].map((name) => [`big/${name}`, name.repeat(900_000)])));
  const first = await hub.page('big/+');
  const second = await hub.page('big/+', `&cursor=${first.next}&limit=1`);
  const third = await hub.page('big/+', `&cursor=${second.next}`);
  const names = [first, second, third].map(({ items }) => items.map(({ value }) => value[0]).join(''));
  expect([...names, third.next]).toEqual(['abcde', 'f', 'g', null]);
});

test('a bad filter and a hub without the setting give clear errors', async () => {
  const hub = await start();
  for (const filter of ['a/#/b', '$last/a'])
    expect(JSON.stringify(await hub.page(filter))).toContain('invalid_request');
  await hub.restart(OFF);
  expect(JSON.stringify(await hub.page())).toContain('last_values = false');
});

test('open and aborted transactions do not count', async () => {
  const hub = await start();
  await hub.publish({ 'a/x': 'before' });
  const producer = await hub.producer({ transactionalId: 't' });
  for (const [outcome, expected] of [
    ['abort', 'before'],
    ['commit', 'commit'],
  ] as const) {
    const transaction = await producer.transaction();
    await transaction.send({ topic: 'a', messages: [{ key: 'a/x', value: outcome }] });
    expect(await hub.values()).toEqual({ 'a/x': 'before' });
    await transaction[outcome]();
    const partition = hub.current().broker.hub.topics.partition('a', 0)!;
    await vi.waitUntil(() => partition.lastStableOffset === partition.highWatermark, 15_000);
    expect(await hub.values()).toEqual({ 'a/x': expected });
  }
});

test('values disappear with deleted records, tombstones and deleted topics', async () => {
  const hub = await start();
  const { topics } = hub.current().broker.hub;
  await hub.publish({ 'a/1': '1', 'a/2': '2', 'a/3': '3', 'b/1': '4' });
  expect(Object.keys(await hub.values())).toHaveLength(4);
  await topics.partition('a', 0)!.deleteRecords(1);
  await (await hub.producer()).send({ topic: 'a', messages: [{ key: 'a/2', value: null }] });
  await topics.delete('b');
  await hub.publish({ 'b/2': '5' });
  expect(await hub.values()).toEqual({ 'a/3': '3', 'b/2': '5' });
  const { lastValues } = hub.current().broker.messaging!;
  await vi.waitUntil(() => lastValues.status().topics === 3, 15_000);
});

test('tombstones give their memory back', async () => {
  const hub = await start();
  const messages = keyed(1500, (index) => `a/${index}`);
  const producer = await hub.producer();
  await producer.send({ topic: 'a', messages });
  await producer.send({ topic: 'a', messages: messages.slice(1).map(({ key }) => ({ key, value: null })) });
  expect(await hub.values()).toEqual({ 'a/0': '0' });
  await vi.waitUntil(() => hub.current().broker.messaging!.lastValues.status().topics === 1, 15_000);
});

test('a value whose record compaction has removed is dropped', async () => {
  const hub = await start();
  const config = { 'cleanup.policy': 'compact', 'segment.bytes': '65536', 'min.cleanable.dirty.ratio': '0' };
  await hub.createTopic('a', 1, config);
  const producer = await hub.producer();
  const send = (key: string, topic: string, value: string) =>
    producer.send({ topic: 'a', messages: [{ key, value, headers: { 'mqtt.topic': topic } }] });
  await send('same', 'a/old', '1');
  await send('same', 'a/new', '2');
  for (let count = 0; count < 3; count++) await send('filler', 'b', 'x'.repeat(60_000));
  expect(await hub.values('a/+')).toEqual({ 'a/new': '2', 'a/old': '1' });
  await hub.restart(`[storage]\ncheck_interval = "100ms"\n`);
  const partition = hub.current().broker.hub.topics.partition('a', 0)!;
  await vi.waitUntil(() => partition.compactionCount > 0, 20_000);
  expect(await hub.values('a/+')).toEqual({ 'a/new': '2' });
});

test('the last arrival decides, whatever its partition and timestamp', async () => {
  const hub = await start();
  await hub.createTopic('a', 2);
  const producer = await hub.producer();
  const send = (partition: number, ageMs: number, value: string | null) =>
    producer.send({
      topic: 'a',
      messages: [{ key: 'a/x', partition, value, timestamp: String(Date.now() - ageMs) }],
    });
  await send(1, 1000, 'newer');
  await send(0, 60_000, 'older');
  expect(await hub.values()).toEqual({ 'a/x': 'older' });
  await send(1, 30_000, 'late');
  expect(await hub.values()).toEqual({ 'a/x': 'late' });
  await send(1, 0, null);
  expect(await hub.values()).toEqual({});
  await hub.current().broker.hub.topics.partition('a', 1)!.deleteRecords(3);
  expect(await hub.values()).toEqual({ 'a/x': 'older' });
});

test.each([0, 1])(
  'a timestamp from a wrong clock in partition %i does not hide a later value',
  async (wrong) => {
    const hub = await start();
    await hub.createTopic('a', 2, { 'message.timestamp.after.max.ms': '9223372036854775807' });
    const producer = await hub.producer();
    const send = (partition: number, timeMs: number, value: string) =>
      producer.send({ topic: 'a', messages: [{ key: 'a/x', partition, value, timestamp: String(timeMs) }] });
    await send(wrong, Date.UTC(2099, 0), 'wrong');
    expect(await hub.values()).toEqual({ 'a/x': 'wrong' });
    await send(1 - wrong, Date.now(), 'later');
    expect(await hub.values()).toEqual({ 'a/x': 'later' });
  },
);

test('single messages cause no read until someone asks', async () => {
  const hub = await start();
  await hub.publish({ 'a/1': '0' });
  await hub.values();
  using reads = spyOnReads('a');
  await hub.publish(Object.fromEntries(Array.from({ length: 20 }, (_, index) => [`a/${index}`, 'new'])));
  expect(reads.count()).toBe(0);
  expect(await hub.values('a/1')).toEqual({ 'a/1': 'new' });
});

test('switching the setting on finds old values, and says so meanwhile', async () => {
  const hub = await start(OFF);
  await hub.publish({ 'a/old': '1' });
  const { promise: released, resolve: release } = withResolvers();
  const { read } = HubPartition.prototype;
  using _slowDisk = vi.spyOn(HubPartition.prototype, 'read').mockImplementation(async function (
    this: HubPartition,
    options,
  ) {
    if (this.topic === 'a' && options.maxBytes === 256 * 1024 && options.upTo === 'lastStable')
      await released;
    return read.call(this, options);
  });
  await hub.restart('');
  const values = hub.values();
  await expect
    .poll(async () => (await fetch(`${hub.current().adminUrl}/metrics`)).text())
    .toContain('polylog_mqtt_last_values_partial{reason="indexing"} 1');
  release();
  expect(await values).toEqual({ 'a/old': '1' });
});

function withResolvers() {
  let resolve = () => {};
  const promise = new Promise<void>((onResolved) => (resolve = onResolved));
  return { promise, resolve };
}

test('a start continues from the checkpoint, and rebuilds a damaged one', async () => {
  const hub = await start();
  const producer = await hub.producer();
  await hub.publish({ 'a/quiet': 'first' });
  for (let count = 0; count < 10; count++)
    await producer.send({ topic: 'a', messages: [{ key: 'a/busy', value: 'x'.repeat(300_000) }] });
  await hub.values();
  await hub.restart();
  await hub.publish({ 'a/busy': 'last' });
  const expected = { 'a/busy': 'last', 'a/quiet': 'first' };
  using reads = spyOnReads('a');
  await hub.crash();
  const before = reads.count();
  expect(await hub.values()).toEqual(expected);
  expect([before, reads.count()].map((count) => count < 6)).toEqual([true, true]);

  const file = join(hub.dataDirectory(), 'last-values.cache');
  await hub.restart('', () => writeFileSync(file, readFileSync(file).fill(7, 20, 30)));
  expect(await hub.values()).toEqual(expected);
  expect(reads.count()).toBeGreaterThan(10);
});

test('a checkpoint is not trusted for records that the log has lost', async () => {
  const hub = await start();
  await hub.publish({ 'a/x': 'kept' });
  const older = join(hub.dataDirectory(), '..', 'older');
  await hub.restart('', () => cpSync(hub.dataDirectory(), older, { recursive: true }));
  await hub.restart();
  await hub.publish({ 'a/x': 'lost', 'a/y': 'lost' });
  await hub.values();
  const file = join(hub.dataDirectory(), 'last-values.cache');
  let checkpoint: Buffer;
  await hub.restart('', () => {
    checkpoint = readFileSync(file);
    hub.replaceData(older);
  });
  await hub.publish({ 'a/1': '1', 'a/2': '2', 'a/3': '3' });
  await hub.restart('', () => writeFileSync(file, checkpoint));
  expect(await hub.values()).toEqual({ 'a/1': '1', 'a/2': '2', 'a/3': '3', 'a/x': 'kept' });
});

test('new mapping rules give records their new topics', async () => {
  const hub = await start();
  await (await hub.producer()).send({ topic: 'meters', messages: [{ key: '7', value: '1' }] });
  expect(await hub.values()).toEqual({ meters: '1' });
  await hub.restart(`[[mapping]]\nmatch = "plant/{id}"\ntopic = "meters"\nkey = "{id}"\n`);
  expect(await hub.values()).toEqual({ 'plant/7': '1' });
});

test('a record with an extreme timestamp does not fail the page or the tree', async () => {
  const hub = await start();
  await hub.createTopic('a', 1, { 'message.timestamp.after.max.ms': '9223372036854775807' });
  const producer = await hub.producer();
  const timestamps = { 'a/far': '9000000000000000', 'a/none': '-1' };
  for (const [key, timestamp] of Object.entries(timestamps))
    await producer.send({ topic: 'a', messages: [{ key, value: '1', timestamp }] });
  await hub.values();
  await hub.restart();
  expect(await hub.values()).toEqual({ 'a/far': '1', 'a/none': '1' });
  expect((await hub.get('mqtt/topics?parent=a')).items).toHaveLength(2);
});

test('values survive added partitions, and a backup restores them without the checkpoint', async () => {
  const hub = await start();
  const names = Array.from({ length: 12 }, (_, index) => `a/${index}`);
  const valuesOf = (topics: string[], value: string) =>
    Object.fromEntries(topics.map((name) => [name, value]));
  await hub.publish(valuesOf(names, 'old'));
  await hub.values();
  await hub.current().broker.hub.topics.addPartitions('a', 4);
  await hub.publish(valuesOf(names.slice(4), 'new'));
  const expected = { ...valuesOf(names, 'old'), ...valuesOf(names.slice(4), 'new') };
  expect(await hub.values()).toEqual(expected);
  expect(new Set((await hub.page()).items.map(({ partition }) => partition)).size).toBeGreaterThan(1);
  await hub.restart();
  const archive = join(hub.dataDirectory(), '..', 'backup');
  const run = async (command: string) =>
    expect(await captureCommand(command, '', {})).toMatchObject({ exitCode: 0 });
  await run(`backup ${archive} --admin ${hub.current().adminUrl}`);
  await hub.publish({ 'a/0': 'lost' });
  await hub.restart('', async () => {
    rmSync(hub.dataDirectory(), { recursive: true });
    await run(`restore ${archive} ${hub.dataDirectory()}`);
  });
  expect(await hub.values()).toEqual(expected);
  expect((await hub.get('mqtt/devices')).items).toMatchObject([{ clientId: 'publisher' }]);
});
