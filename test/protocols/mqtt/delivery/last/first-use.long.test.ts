// The index reads a Kafka topic only once a reader or a retained message needs it.
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test, vi } from 'vitest';
import { HubPartition } from '../../../../../src/hub/partition.ts';
import { subscribe } from '../../../../helpers/mqtt-operations.ts';
import { start } from './fixture.ts';

const RETAIN = { retain: true };

/** Writes several of the index's batches, which end on `value`. */
async function fill(hub, topic: string, value: string, headers = {}) {
  const messages = Array.from({ length: 2000 }, (_, index) => ({
    key: `${topic}/${index % 2}`,
    value: index < 1998 ? 'x'.repeat(300) : value,
    headers,
  }));
  await (await hub.producer()).send({ topic, messages });
}

const status = (hub) => hub.current().broker.messaging.lastValues.status();
const settled = (hub, topics: number) =>
  expect.poll(() => status(hub)).toMatchObject({ topics, unindexedRecords: 0, gap: undefined });

async function deleteAll(hub, topic: string) {
  for (const log of hub.current().broker.hub.topics.get(topic).partitions)
    await log.deleteRecords(log.highWatermark);
}

test('only the topics that a reader has needed are indexed, also after a restart', async () => {
  const hub = await start();
  for (const topic of ['a', 'bulk']) await fill(hub, topic, 'first');
  await hub.restart();
  await settled(hub, 0);
  expect(await hub.values('a/#')).toEqual({ 'a/0': 'first', 'a/1': 'first' });
  await hub.restart();
  for (const topic of ['bulk', 'a']) await fill(hub, topic, 'second');
  await settled(hub, 2);
  const client = await hub.connect();
  await subscribe(client, '$last/bulk/1');
  expect(String((await client.expect('publish')).payload)).toBe('second');
  await settled(hub, 4);
});

test('a retained message starts the index for its Kafka topic only, also when others lose records', async () => {
  const hub = await start();
  await hub.publish({ 'a/0': 'online' }, RETAIN);
  for (const topic of ['bulk', 'a']) await fill(hub, topic, 'new');
  await deleteAll(hub, 'bulk');
  await settled(hub, 2);
  await hub.publish({ 'b/0': 'online' }, RETAIN);
  await fill(hub, 'b', 'new');
  await settled(hub, 4);
});

test('a record of another Kafka topic outdates a retained message before anyone has asked', async () => {
  const hub = await start();
  await hub.publish({ 'a/dead': 'online', 'a/quiet': 'online' }, RETAIN);
  await fill(hub, 'other', 'offline', { 'mqtt.topic': 'a/dead' });
  for (const topic of ['other', 'a']) await deleteAll(hub, topic);
  expect(await hub.values()).toEqual({ 'a/quiet': 'online' });
});

test.each([256, 257])('retained messages under %i first levels are all followed', async (count) => {
  const hub = await start();
  const topics = Array.from({ length: count }, (_, index) => `t${index}/0`);
  await hub.publish(Object.fromEntries(topics.map((topic) => [topic, 'online'])), RETAIN);
  await hub.publish({ [topics.at(-1)!]: 'offline' });
  await deleteAll(hub, `t${count - 1}`);
  expect(await hub.values(topics.at(-1))).toEqual({});
});

/** Writes a log that takes over four seconds to index with {@link slowIndexing}. */
async function fillLarge(hub) {
  const producer = await hub.producer();
  for (let count = 0; count < 22; count++)
    await producer.send({ topic: 'a', messages: [{ key: 'a/0', value: 'x'.repeat(300_000) }] });
  await fill(hub, 'a', 'last');
}

function slowIndexing(onRead = () => {}) {
  const { read } = HubPartition.prototype;
  return vi.spyOn(HubPartition.prototype, 'read').mockImplementation(async function (
    this: HubPartition,
    options,
  ) {
    if (this.topic === 'a' && options.upTo === 'lastStable') {
      await sleep(200);
      onRead();
    }
    return read.call(this, options);
  });
}

test('the first query waits for a log that takes longer than an ordinary wait', async () => {
  const hub = await start();
  await fillLarge(hub);
  const gaps = new Set();
  using _slowDisk = slowIndexing(() => void gaps.add(status(hub).gap));
  expect(await hub.values()).toEqual({ 'a/0': 'last', 'a/1': 'last' });
  expect(gaps).toContain('indexing');
});

test('a removal waits until a large log has been indexed for its first retained messages', async () => {
  const hub = await start();
  await fillLarge(hub);
  await hub.publish({ 'a/0': 'online', 'a/1': 'online' }, RETAIN);
  await hub.publish({ 'a/0': 'offline' });
  using _slowDisk = slowIndexing();
  await deleteAll(hub, 'a');
  expect(await hub.values()).toEqual({ 'a/1': 'online' });
});

test('a removal of the oldest records starts the index for the whole partition', async () => {
  const hub = await start();
  await fillLarge(hub);
  await hub.publish({ 'a/0': 'online' }, RETAIN);
  for (const log of hub.current().broker.hub.topics.get('a').partitions)
    await log.deleteRecords(Math.min(1, log.highWatermark));
  await settled(hub, 2);
});

test('the leftovers of a removed device are counted only once the index is complete', async () => {
  const hub = await start();
  await hub.publish({ 'readings/sold/level': '1' });
  const { devices, lastValues } = hub.current().broker.messaging!;
  const { refresh } = lastValues;
  const waited = new Set();
  using _timeouts = vi.spyOn(lastValues, 'refresh').mockImplementation(async (filter) => {
    if (waited.has(filter)) return refresh.call(lastValues, filter);
    waited.add(filter);
    return 'indexing';
  });
  expect(await devices.countLeftovers('sold', Number.MAX_SAFE_INTEGER)).toEqual({
    retained: 0,
    lastValues: 1,
  });
});
