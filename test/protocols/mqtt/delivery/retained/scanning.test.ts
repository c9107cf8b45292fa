// A broad filter is served by scanning the retained table's log. Each message must still be delivered once.
import type { IPublishPacket } from 'mqtt-packet';
import { expect, it } from 'vitest';
import type { Connected } from '../../../../helpers/mqtt-operations.ts';
import { publishPacket, subscribe } from '../../../../helpers/mqtt-operations.ts';
import { untilTrue } from '../../../../helpers/wait.ts';
import type { Serving } from '../../front-end-fixture.ts';
import { serve } from '../../front-end-fixture.ts';
import { PERSISTENT, ping } from '../../sessions/persistence/sessions-fixture.ts';

const TOPICS = Array.from({ length: 120 }, (_, number) => `site/${number % 10}/${number}`);
/** Every message has to be read from the log. */
const UNCACHED = { retainedCacheBytesMax: 0 };
const SMALL_WINDOW = {
  clientId: 'one',
  clean: false,
  properties: { ...PERSISTENT.properties, receiveMaximum: 1 },
};

const logOf = ({ hub }: Serving) => hub.stateLog('__mqtt_retained');

async function retainAll(broker: Serving): Promise<Connected> {
  const publisher = await broker.client(5);
  const emptied = TOPICS.slice(20, 22);
  for (const topic of TOPICS) send(publisher, topic, 'old');
  for (const topic of TOPICS.slice(0, 20)) send(publisher, topic, 'new');
  for (const topic of emptied) send(publisher, topic, '');
  for (let left = TOPICS.length + 22; left > 0; left--) await publisher.expect('puback');
  return publisher;
}

function send(client: Connected, topic: string, payload: string): void {
  client.send(publishPacket(topic, { payload, retain: true, messageId: client.nextPacketId() }));
}

async function retain(client: Connected, topic: string, payload: string): Promise<void> {
  send(client, topic, payload);
  await client.expect('puback');
}

async function receive(client: Connected, count: number): Promise<IPublishPacket[]> {
  const received: IPublishPacket[] = [];
  while (received.length < count) {
    const packet = await client.expect('publish');
    received.push(packet);
    if (packet.qos === 1) client.send({ cmd: 'puback', messageId: packet.messageId! });
  }
  return received;
}

async function dropConnection(client: Connected, { frontEnd }: Serving): Promise<void> {
  const connections = () => frontEnd.listeners()[0]?.connections;
  const before = connections() ?? 0;
  client.socket.destroy();
  await untilTrue(() => connections() === before - 1);
}

const topicsOf = (packets: readonly IPublishPacket[]) => packets.map(({ topic }) => topic).sort();
const RETAINED_TOPICS = TOPICS.filter((topic) => topic !== TOPICS[20] && topic !== TOPICS[21]).sort();

it('delivers the latest message of each topic and skips cleared topics', async () => {
  const broker = await serve(UNCACHED);
  await retainAll(broker);
  const client = await broker.client(5);
  await subscribe(client, 'site/#');
  const received = await receive(client, RETAINED_TOPICS.length);
  expect(topicsOf(received)).toEqual(RETAINED_TOPICS);
  const isNew = ({ payload }: IPublishPacket) => `${payload}` === 'new';
  expect(topicsOf(received.filter(isNew))).toEqual(TOPICS.slice(0, 20).sort());
  expect(logOf(broker)).toMatchObject({ reads: 0 });
  await ping(client);
});

it('delivers only matching topics', async () => {
  const broker = await serve(UNCACHED);
  await retainAll(broker);
  const client = await broker.client(5);
  await subscribe(client, 'site/7/+');
  const matching = RETAINED_TOPICS.filter((topic) => topic.startsWith('site/7/'));
  expect(topicsOf(await receive(client, matching.length))).toEqual(matching);
  expect(logOf(broker)).toMatchObject({ reads: 0 });
  await ping(client);
});

it('resumes after a reconnect, with the new values of replaced messages', async () => {
  const broker = await serve(UNCACHED);
  const publisher = await retainAll(broker);
  const first = await broker.client(5, SMALL_WINDOW);
  await subscribe(first, '#');
  const sent = await receive(first, 40);
  const inFlight = await first.expect('publish');
  await dropConnection(first, broker);
  const delivered = new Set(topicsOf([...sent, inFlight]));
  const changed = RETAINED_TOPICS.filter((topic) => !delivered.has(topic)).slice(0, 5);
  for (const topic of changed) await retain(publisher, topic, 'changed');
  const resumed = await broker.client(5, { ...SMALL_WINDOW, properties: PERSISTENT.properties });
  const rest = await receive(resumed, RETAINED_TOPICS.length - sent.length);
  expect(topicsOf([...sent, ...rest])).toEqual(RETAINED_TOPICS);
  const isChanged = ({ payload }: IPublishPacket) => `${payload}` === 'changed';
  expect(topicsOf(rest.filter(isChanged))).toEqual(changed);
  await ping(resumed);
});

it('uses per-topic reads if the log is mostly obsolete records', async () => {
  const broker = await serve(UNCACHED);
  const publisher = await broker.client(5);
  for (let round = 0; round < 40; round++) {
    for (const topic of TOPICS.slice(0, 10)) send(publisher, topic, round % 2 === 0 ? '' : `${round}`);
    for (let left = 10; left > 0; left--) await publisher.expect('puback');
  }
  const client = await broker.client(5);
  await subscribe(client, '#');
  expect((await receive(client, 10)).map(({ payload }) => `${payload}`)).toEqual(Array(10).fill('39'));
  expect(logOf(broker)).toMatchObject({ reads: 10, scans: 0 });
});

it('delivers cached messages without reading the log', async () => {
  const broker = await serve();
  await retainAll(broker);
  const client = await broker.client(5);
  await subscribe(client, '#');
  expect(topicsOf(await receive(client, RETAINED_TOPICS.length))).toEqual(RETAINED_TOPICS);
  expect(logOf(broker)).toMatchObject({ reads: 0, scans: 0 });
});

it.each([
  ['a scan', UNCACHED],
  ['an index walk', {}],
])('%s sends the values as of SUBSCRIBE before any later message', async (_method, options) => {
  const broker = await serve(options);
  const publisher = await retainAll(broker);
  const client = await broker.client(5, SMALL_WINDOW);
  await subscribe(client, '#');
  publisher.send({ cmd: 'publish', topic: 'site/live', payload: 'live', qos: 0, dup: false, retain: false });
  const updatedTopics = TOPICS.slice(-30);
  for (const topic of updatedTopics) await retain(publisher, topic, 'later');
  const retained = await receive(client, RETAINED_TOPICS.length);
  expect(topicsOf(retained)).toEqual(RETAINED_TOPICS);
  expect(retained.filter((packet) => !packet.retain || String(packet.payload) === 'later')).toEqual([]);
  expect(topicsOf(await receive(client, 31))).toEqual(['site/live', ...updatedTopics].sort());
});

it('sends a message as retained to a SUBSCRIBE that directly follows its PUBLISH', async () => {
  const client = await (await serve()).client(5);
  client.socket.cork();
  client.send({ cmd: 'publish', topic: 'site/1', payload: 'on', qos: 0, dup: false, retain: true });
  client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 'site/1', qos: 0 }] });
  client.socket.uncork();
  await client.expect('suback');
  expect(await client.expect('publish')).toMatchObject({ topic: 'site/1', retain: true });
  await ping(client);
});
