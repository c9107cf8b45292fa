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

test('the first query waits for a log that takes longer than an ordinary wait', async () => {
  const hub = await start();
  for (const value of ['first', 'second']) await fill(hub, 'a', value);
  for (let count = 0; count < 20; count++)
    await (await hub.producer()).send({ topic: 'a', messages: [{ key: 'a/0', value: 'x'.repeat(300_000) }] });
  await fill(hub, 'a', 'last');
  const { read } = HubPartition.prototype;
  const gaps = new Set();
  using _slowDisk = vi.spyOn(HubPartition.prototype, 'read').mockImplementation(async function (
    this: HubPartition,
    options,
  ) {
    if (this.topic === 'a' && options.upTo === 'lastStable') {
      await sleep(200);
      gaps.add(status(hub).gap);
    }
    return read.call(this, options);
  });
  expect(await hub.values()).toEqual({ 'a/0': 'last', 'a/1': 'last' });
  expect(gaps).toContain('indexing');
});
