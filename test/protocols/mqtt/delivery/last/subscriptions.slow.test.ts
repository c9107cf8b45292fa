import type { IPublishPacket } from 'mqtt-packet';
import { expect, test } from 'vitest';
import { publish, publishPacket, subscribe } from '../../../../helpers/mqtt-operations.ts';
import type { RawMqtt } from '../../../../helpers/raw-mqtt.ts';
import { OFF, start } from './fixture.ts';

const PERSISTENT = {
  clientId: 'panel',
  clean: false,
  properties: { sessionExpiryInterval: 3600, receiveMaximum: 1 },
};

async function receive(client: RawMqtt): Promise<IPublishPacket> {
  const packet = await client.expect('publish');
  if (packet.qos === 1) client.send({ cmd: 'puback', messageId: packet.messageId });
  return packet;
}

/** Returns the messages before the one to `…/end`, with `*` for the retain flag. */
async function receiveToEnd(client: RawMqtt): Promise<string[]> {
  const texts: string[] = [];
  for (let packet = await receive(client); !packet.topic.endsWith('/end'); packet = await receive(client))
    texts.push(`${packet.topic}=${packet.payload}${packet.retain ? '*' : ''}`);
  return texts;
}

test.each([4, 5] as const)('version %i gets each last value once, then live messages', async (version) => {
  const hub = await start();
  await hub.publish({ 'a/1': 'retained', 'a/2': 'retained' }, { retain: true });
  await hub.publish({ 'a/2': 'newer', 'b/1': 'other' });
  const client = await hub.connect({}, version);
  expect(await subscribe(client, '$last/a/#')).toEqual([1]);
  await hub.publish({ 'a/1': 'live', 'a/end': '' });
  expect(await receiveToEnd(client)).toEqual(['a/1=retained*', 'a/2=newer*', 'a/1=live']);
  client.send({ cmd: 'unsubscribe', messageId: 9, unsubscriptions: ['$last/a/#'] });
  await client.expect('unsuback');
  await subscribe(client, 'b/end');
  await hub.publish({ 'a/1': 'unseen', 'b/end': '' });
  expect(await receiveToEnd(client)).toEqual([]);
});

test('a stalled client gets the values as of its SUBSCRIBE, although the index moves on', async () => {
  const hub = await start();
  const topics = Array.from({ length: 300 }, (_, index) => `a/${1000 + index}`);
  const producer = await hub.producer();
  const send = (value: string) =>
    producer.send({ topic: 'a', messages: topics.map((key) => ({ key, value })) });
  await send('0');
  const client = await hub.connect({ properties: { receiveMaximum: 100 } });
  await subscribe(client, '$last/a/#');
  await send('1');
  await hub.publish({ 'a/new': '1' });
  await hub.values();
  await hub.publish({ 'a/end': '' });
  const expected = [
    ...topics.map((topic) => `${topic}=0*`),
    ...topics.map((topic) => `${topic}=1`),
    'a/new=1',
  ];
  expect(await receiveToEnd(client)).toEqual(expected);
});

test('subscriptions made during a stream of publishes see consecutive values', async () => {
  const hub = await start();
  const publisher = await hub.connect();
  await publish(publisher, 'a/n', { payload: '0' });
  const clients = await Promise.all(Array.from({ length: 5 }, () => hub.connect()));
  let count = 0;
  const burst = () =>
    Array.from({ length: 20 }, () => publishPacket('a/n', { payload: String(++count), messageId: count }));
  for (const client of clients) {
    publisher.send(...burst());
    await subscribe(client, '$last/a/+');
  }
  publisher.send(...burst(), publishPacket('a/end', { messageId: 999 }));
  for (const client of clients) {
    const texts = await receiveToEnd(client);
    const first = count + 1 - texts.length;
    expect(texts).toEqual(texts.map((_, index) => `a/n=${first + index}${index === 0 ? '*' : ''}`));
  }
});

test.each(['reconnect', 'restart'])(
  'a persistent session gets the remaining values after a %s',
  async (event) => {
    const hub = await start();
    await hub.publish({ 'a/1': '1', 'a/2': '2', 'a/3': '3' });
    const first = await hub.connect(PERSISTENT);
    await subscribe(first, '$last/a/#');
    await first.expect('publish');
    first.send({ cmd: 'disconnect' });
    await first.end();
    if (event === 'restart') await hub.restart();
    const second = await hub.connect(PERSISTENT);
    const texts = [await receive(second)].map(({ topic }) => topic);
    while (texts.at(-1) !== 'a/3') texts.push((await receive(second)).topic);
    expect(texts).toEqual(event === 'restart' ? ['a/1', 'a/1', 'a/2', 'a/3'] : ['a/1', 'a/2', 'a/3']);
  },
);

test('an open transaction is no gap, at either isolation level', async () => {
  const hub = await start(`[[mapping]]\nmatch = "b/#"\ntopic = "b"\nisolation = "read_uncommitted"\n`);
  await hub.publish({ 'a/x': 'old', 'b/x': 'old' });
  const transaction = await (await hub.producer({ transactionalId: 't' })).transaction();
  const clients = [];
  for (const topic of ['a', 'b']) {
    await transaction.send({ topic, messages: [{ key: `${topic}/x`, value: 'new' }] });
    clients.push(await hub.connect());
    await subscribe(clients.at(-1)!, `$last/${topic}/#`);
  }
  await transaction.commit();
  await hub.publish({ 'a/end': '', 'b/end': '' });
  expect(await Promise.all(clients.map(receiveToEnd))).toEqual([
    ['a/x=old*', 'a/x=new'],
    ['b/x=old*', 'b/x=new'],
  ]);
});

test('mapping rules and other prefixes limit $last/, and without the setting it is an ordinary filter', async () => {
  const rules =
    '[[mapping]]\nmatch = "cmd/#"\ntopic = "cmd"\nreplay = false\n[[mapping]]\nmatch = "a/in"\ntopic = "in"\ndirection = "in"\n';
  const hub = await start(rules);
  await hub.publish({ 'a/in': '1', 'a/out': '2' });
  const client = await hub.connect();
  const filters = ['$last/cmd/#', '$last/$share/g/a', '$last/$replay/0/a', '$replay/0/$last/a', '$last/a/#'];
  expect(await subscribe(client, ...filters)).toEqual([0x9e, 0x8f, 0x8f, 0x8f, 1]);
  await hub.publish({ 'a/end': '' });
  expect(await receiveToEnd(client)).toEqual(['a/out=2*']);

  await hub.restart(OFF);
  const plain = await hub.connect();
  await subscribe(plain, '$last/a/#');
  await hub.publish({ 'a/out': '3', '$last/a/x': '4', '$last/a/end': '' });
  expect(await receiveToEnd(plain)).toEqual(['$last/a/x=4']);
});

test('a reload of the mapping rules does not cut the last values short', async () => {
  const hub = await start();
  await hub.publish({ 'a/1': '1', 'a/2': '2', 'a/3': '3', 'a/4': '4' });
  const client = await hub.connect({ properties: { receiveMaximum: 1 } });
  await subscribe(client, '$last/a/#');
  const first = await client.expect('publish');
  await hub.publish({ 'a/3': 'live', 'a/end': '' });
  await hub.reload(`[[mapping]]\nmatch = "b/#"\ntopic = "b"\n`);
  client.send({ cmd: 'puback', messageId: first.messageId });
  expect(await receiveToEnd(client)).toEqual(['a/2=2*', 'a/4=4*', 'a/3=live']);
});
