// Last values and replays carry the time of their record.
import mqtt from 'mqtt';
import { expect, test } from 'vitest';
import { publish, subscribe } from '../../../../helpers/mqtt-operations.ts';
import { eventually } from '../../../../helpers/wait.ts';
import { start } from './fixture.ts';

const YESTERDAY_MS = Date.now() - 86_400_000;
const timeOf = ({ properties }) => properties?.userProperties?.['polylog.timestamp'];

async function withReading() {
  const hub = await start();
  const producer = await hub.producer();
  await producer.send({ topic: 'a', messages: [{ key: 'a/1', value: '90', timestamp: `${YESTERDAY_MS}` }] });
  return hub;
}

test.each(['$last/', '$replay/earliest/'])(
  '%s dates stored messages, and leaves live ones alone',
  async (prefix) => {
    const hub = await withReading();
    const stated = '2026-01-01T00:00:00Z';
    await hub.publish({ 'a/2': '1' }, { properties: { userProperties: { 'polylog.timestamp': stated } } });
    await hub.publish({ 'a/3': '1' }, { retain: true });
    const { timestampMs } = (await hub.page('a/3')).items[0];
    for (const qos of [0, 1]) {
      const client = await hub.connect();
      await subscribe(client, { topic: `${prefix}a/#`, qos });
      const times = new Set();
      // A replay also gets the retained message.
      for (let left = prefix === '$last/' ? 3 : 4; left > 0; left--) {
        const packet = await client.expect('publish');
        times.add(`${packet.topic} ${timeOf(packet)}`);
      }
      expect(times).toEqual(new Set([`a/1 ${YESTERDAY_MS}`, `a/2 ${stated}`, `a/3 ${timestampMs}`]));
      if (qos === 0) continue;
      await hub.publish({ 'a/4': 'live' });
      expect(timeOf(await client.expect('publish'))).toBeUndefined();
    }
    const ordinary = await hub.connect();
    await subscribe(ordinary, 'a/#');
    expect(timeOf(await ordinary.expect('publish'))).toBeUndefined();
  },
);

test.each(['$last/', '$replay/earliest/'])('%s sends a message again with its time', async (prefix) => {
  const hub = await withReading();
  const session = { clientId: 'service', clean: false, properties: { sessionExpiryInterval: 600 } };
  const client = await hub.connect(session);
  await subscribe(client, `${prefix}a/#`);
  await client.expect('publish');
  for (const interrupt of [() => {}, () => hub.restart()]) {
    await interrupt();
    const again = await (await hub.connect(session)).expect('publish');
    expect([again.dup, timeOf(again)]).toEqual([true, `${YESTERDAY_MS}`]);
  }
});

test('MQTT.js gets only the last values again with their time', async () => {
  const hub = await withReading();
  await hub.publish({ 'a/2': '1', 'b/1': '1' }, { retain: true });
  const { timestampMs } = (await hub.page('a/2')).items[0];
  const expected = { 'a/1': `${YESTERDAY_MS}`, 'a/2': `${timestampMs}`, 'a/3': undefined, 'b/1': undefined };
  for (const step of ['subscribe', 'resume', 'restart', 'resume']) {
    if (step === 'restart') await hub.restart();
    const client = mqtt.connect(`mqtt://127.0.0.1:${hub.current().mqttPort}`, {
      protocolVersion: 5,
      clientId: 'service',
      clean: false,
      reconnectPeriod: 0,
      properties: { sessionExpiryInterval: 600 },
    });
    const times = {};
    // After an error, MQTT.js sends no PUBACK.
    client.handleMessage = (_packet, done) => done(new Error('Not processed'));
    client.on('packetreceive', (packet) => {
      if (packet.cmd === 'publish') times[packet.topic] = timeOf(packet);
    });
    if (step === 'subscribe') {
      await client.subscribeAsync(['$last/a/#', 'b/#'], { qos: 1 });
      await hub.publish({ 'a/3': 'live' });
    }
    await eventually(() => Object.keys(times).length === 4);
    await client.endAsync();
    expect(times, step).toEqual(expected);
  }
});

test('with Retain As Published, a $last/ subscription gets each message again as it got it first', async () => {
  const hub = await withReading();
  const session = { clientId: 'service', clean: false, properties: { sessionExpiryInterval: 600 } };
  const client = await hub.connect(session);
  await subscribe(client, { topic: '$last/a/#', qos: 1, rap: true });
  const first = [await client.expect('publish')];
  for (const retain of [true, false]) {
    await hub.publish({ 'a/2': 'live' }, { retain });
    first.push(await client.expect('publish'));
  }
  for (const interrupt of [() => {}, () => hub.restart()]) {
    await interrupt();
    const resumed = await hub.connect(session);
    for (const packet of first) expect(await resumed.expect('publish')).toEqual({ ...packet, dup: true });
  }
  expect(first.map((packet) => timeOf(packet) !== undefined)).toEqual([true, true, false]);
});

test('an ordinary subscription that replaces a $last/ one gets a retained message again without a time', async () => {
  const hub = await start();
  const session = { clientId: 'service', clean: false, properties: { sessionExpiryInterval: 600 } };
  const client = await hub.connect(session);
  await subscribe(client, '$last/a/#');
  await hub.publish({ 'a/1': '1' }, { retain: true });
  client.send({ cmd: 'puback', messageId: (await client.expect('publish')).messageId });
  await subscribe(client, 'a/#');
  const first = await client.expect('publish');
  expect([first.retain, timeOf(first)]).toEqual([true, undefined]);
  expect(await (await hub.connect(session)).expect('publish')).toEqual({ ...first, dup: true });
});

test('an ordinary persistent session gets an old message again as it got it first', async () => {
  const hub = await start();
  const session = { clientId: 'service', clean: false, properties: { sessionExpiryInterval: 600 } };
  const client = await hub.connect(session);
  await subscribe(client, 'a/#');
  const producer = await hub.producer();
  await producer.send({ topic: 'a', messages: [{ key: 'a/1', value: '90', timestamp: `${YESTERDAY_MS}` }] });
  expect(timeOf(await client.expect('publish'))).toBeUndefined();
  const again = await (await hub.connect(session)).expect('publish');
  expect([again.dup, timeOf(again)]).toEqual([true, undefined]);
});

test('a client with a small Maximum Packet Size gets the value without the time', async () => {
  const hub = await withReading();
  const client = await hub.connect({ properties: { maximumPacketSize: 40 } });
  await subscribe(client, '$last/a/#');
  const packet = await client.expect('publish');
  expect([`${packet.payload}`, timeOf(packet)]).toEqual(['90', undefined]);
});

test("a service that copies the properties gives its result the reading's time", async () => {
  const hub = await withReading();
  const service = await hub.connect();
  await subscribe(service, '$last/a/#');
  const { properties } = await service.expect('publish');
  await publish(service, 'b/1', { payload: '194', properties });
  expect((await hub.page('b/1')).items).toMatchObject([{ value: '194', timestampMs: YESTERDAY_MS }]);
});
