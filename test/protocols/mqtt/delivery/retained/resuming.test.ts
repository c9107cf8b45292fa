// Retained messages that were not yet sent are part of a persistent session and are delivered on reconnect (section
// 4.1).
import type { IPublishPacket } from 'mqtt-packet';
import { expect, it } from 'vitest';
import type { Connected } from '../../../../helpers/mqtt-operations.ts';
import { publish, subscribe } from '../../../../helpers/mqtt-operations.ts';
import { turns } from '../../../../helpers/turns.ts';
import { untilTrue } from '../../../../helpers/wait.ts';
import type { Serving } from '../../front-end-fixture.ts';
import { serve } from '../../front-end-fixture.ts';
import { crash, PERSISTENT, ping } from '../../sessions/persistence/sessions-fixture.ts';

const TOPICS = ['a', 'b', 'c', 'd', 'e'];
const SMALL_WINDOW = {
  clientId: 'one',
  clean: false,
  properties: { ...PERSISTENT.properties, receiveMaximum: 1 },
};

async function serveWithRetained(): Promise<Serving> {
  const broker = await serve();
  const publisher = await broker.client(5);
  for (const topic of TOPICS) await publish(publisher, topic, { payload: `of ${topic}`, retain: true });
  return broker;
}

/** Receives and acknowledges `count` messages. */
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

const topicsOf = (packets: readonly IPublishPacket[]) => packets.map(({ topic }) => topic);

it('resumes in order, repeating only the in-flight message', async () => {
  const broker = await serveWithRetained();
  const first = await broker.client(5, SMALL_WINDOW);
  await subscribe(first, '#');
  const sent = topicsOf(await receive(first, 2));
  const inFlight = await first.expect('publish');
  await dropConnection(first, broker);
  const resumed = await broker.client(5, SMALL_WINDOW);
  const rest = await receive(resumed, 3);
  expect(rest[0]).toMatchObject({ topic: inFlight.topic, dup: true, retain: true });
  expect(rest[1]).toMatchObject({ dup: false, retain: true });
  expect([...sent, ...topicsOf(rest)]).toEqual(TOPICS);
  await ping(resumed);
});

it('delivers only the new value of a message replaced while offline', async () => {
  const broker = await serveWithRetained();
  const first = await broker.client(5, SMALL_WINDOW);
  await subscribe(first, '#');
  await first.expect('publish');
  await dropConnection(first, broker);
  await publish(await broker.client(5), 'd', { payload: 'new', retain: true });
  const resumed = await broker.client(5, { ...SMALL_WINDOW, properties: PERSISTENT.properties });
  const received = await receive(resumed, 5);
  expect(received.filter(({ topic }) => topic === 'd').map(({ payload }) => `${payload}`)).toEqual(['new']);
  await ping(resumed);
});

it('delivers all retained messages after a crash during delivery', async () => {
  const broker = await serveWithRetained();
  const first = await broker.client(5, SMALL_WINDOW);
  await subscribe(first, '#');
  await first.expect('publish');
  const connect = await crash(broker);
  const resumed = await connect('one');
  const received = topicsOf(await receive(resumed, TOPICS.length));
  expect(new Set(received)).toEqual(new Set(TOPICS));
});

it('does not repeat a completed, checkpointed delivery after a crash', async () => {
  const broker = await serveWithRetained();
  const first = await broker.client(5, { clientId: 'one', ...PERSISTENT });
  await subscribe(first, '#');
  await receive(first, TOPICS.length);
  await ping(first);
  await turns(20);
  broker.hub.clock.advance(1000);
  await turns(20);
  const connect = await crash(broker);
  const resumed = await connect('one');
  await turns(20);
  await ping(resumed);
});

it('does not resume after UNSUBSCRIBE', async () => {
  const broker = await serveWithRetained();
  const first = await broker.client(5, SMALL_WINDOW);
  await subscribe(first, '#');
  const inFlight = await first.expect('publish');
  first.send({ cmd: 'unsubscribe', messageId: 2, unsubscriptions: ['#'] });
  await first.expect('unsuback');
  first.send({ cmd: 'puback', messageId: inFlight.messageId! });
  await turns(20);
  await dropConnection(first, broker);
  const resumed = await broker.client(5, SMALL_WINDOW);
  await turns(20);
  await ping(resumed);
});

it('does not resume at QoS 0', async () => {
  const broker = await serve({ outputBytesMax: 0 });
  const publisher = await broker.client(5);
  await publish(publisher, 'a', { retain: true });
  const first = await broker.client(5, { clientId: 'one', ...PERSISTENT });
  await subscribe(first, { topic: 'a', qos: 0 });
  await dropConnection(first, broker);
  const resumed = await broker.client(5, { clientId: 'one', ...PERSISTENT });
  await turns(20);
  await ping(resumed);
});

it('does not resume after a clean start', async () => {
  const broker = await serveWithRetained();
  const first = await broker.client(5, SMALL_WINDOW);
  await subscribe(first, '#');
  await first.expect('publish');
  await dropConnection(first, broker);
  const resumed = await broker.client(5, { ...SMALL_WINDOW, clean: true });
  await turns(20);
  await ping(resumed);
});

it('delivers the retained messages of a repeated SUBSCRIBE after a crash during delivery', async () => {
  const broker = await serveWithRetained();
  const first = await broker.client(5, SMALL_WINDOW);
  await subscribe(first, '#');
  await receive(first, TOPICS.length);
  await dropConnection(first, broker);
  await subscribe(await broker.client(5, SMALL_WINDOW), '#');
  const resumed = await (await crash(broker))('one');
  expect(new Set(topicsOf(await receive(resumed, TOPICS.length)))).toEqual(new Set(TOPICS));
});

it('stores a SUBSCRIBE that changes only the options of a filter', async () => {
  const broker = await serve();
  const first = await broker.client(5, SMALL_WINDOW);
  for (const qos of [0, 1] as const) await subscribe(first, { topic: 'a', qos });
  const connect = await crash(broker);
  await broker.hub.produce('a', { value: 'queued' });
  expect(await receive(await connect('one'), 1)).toMatchObject([{ topic: 'a', qos: 1 }]);
});
