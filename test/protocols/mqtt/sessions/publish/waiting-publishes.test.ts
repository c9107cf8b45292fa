// Publishes that meet a temporary fault: retries, order, limits, and the connection's other packets.
import { expect, it } from 'vitest';
import { APPEND_ERROR_CLASSES } from '../../../../../protocols/writes/error-classes.ts';
import type { FakePartition } from '../../../../helpers/fake-mqtt-hub.ts';
import { publishPacket } from '../../../../helpers/mqtt-operations.ts';
import type { RawMqtt } from '../../../../helpers/raw-mqtt.ts';
import { serve } from '../../front-end-fixture.ts';

const FULL = { refused: 'disk-full', message: 'the disk is full' } as const;

/** Also shows that no other packet has arrived. */
async function ping(client: RawMqtt): Promise<void> {
  client.send({ cmd: 'pingreq' });
  await client.expect('pingresp');
}

/** Topic "a" has failed, and topic "b" works. */
async function start(version: 4 | 5 = 5, options = {}) {
  const { client, hub, frontEnd } = await serve(options);
  const [a, b] = ['a', 'b'].map((name) => hub.topics.getOrCreate(name).partitions[0] as FakePartition);
  a.rejection = FULL;
  const [device, watcher] = [await client(version), await client(5)];
  watcher.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: '#', qos: 0 }] });
  await watcher.expect('suback');
  return {
    ...{ hub, a, b, device, watcher, counters: frontEnd.counters },
    async publish(topic: string, messageId: number, fields = {}) {
      device.send(publishPacket(topic, { messageId, payload: `${messageId}`, ...fields }));
      await ping(device);
    },
    retry: () => hub.clock.advance(5000),
    async expectAnswers(...ids: number[]) {
      for (const id of ids) {
        const { messageId, reasonCode = 0 } = await device.next();
        expect([messageId, reasonCode]).toEqual([id, 0]);
      }
    },
    async expectDelivered(...ids: number[]) {
      for (const id of ids) expect(`${(await watcher.expect('publish')).payload}`).toBe(`${id}`);
      await ping(watcher);
    },
  };
}

it.each([4, 5] as const)(
  'stores publishes once and in order after any error that can pass (level %i)',
  async (version) => {
    const { a, device, counters, publish, retry, expectAnswers, expectDelivered } = await start(version);
    await publish('a', 1, { qos: 2 });
    await publish('b', 2);
    await publish('a', 3, { qos: 2, retain: true });
    await publish('a', 3, { qos: 2, retain: true, dup: true });
    for (const [refused, errorClass] of Object.entries(APPEND_ERROR_CLASSES)) {
      if (errorClass !== 'final') a.rejection = { refused, message: 'no' };
      retry();
      await ping(device);
    }
    expect(counters.publishesWaiting).toBe(3);
    a.rejection = undefined;
    retry();
    await expectAnswers(1, 2, 3);
    device.send(publishPacket('b', { messageId: 4, payload: '4' }));
    await expectAnswers(4);
    await expectDelivered(1, 2, 3, 4);
    expect(counters).toMatchObject({
      publishesWaiting: 0,
      publishesReceived: 4,
      publishesStored: 4,
      publishesRefused: 0,
    });
  },
);

it('retries within 2 s, however long the fault has lasted', async () => {
  const { hub, a, device, publish, retry, expectAnswers } = await start();
  await publish('a', 1);
  for (let attempt = 0; attempt < 12; attempt++) {
    retry();
    await ping(device);
  }
  a.rejection = undefined;
  hub.clock.advance(2000);
  await expectAnswers(1);
});

it('keeps the order when partitions recover at different times', async () => {
  const { a, b, publish, retry, expectAnswers, expectDelivered } = await start();
  for (const [index, topic] of [...'aaba'].entries()) await publish(topic, index + 1);
  [a.rejection, b.rejection] = [undefined, FULL];
  retry();
  await expectAnswers(1, 2);
  await expectDelivered(1, 2);
  b.rejection = undefined;
  retry();
  await expectAnswers(3, 4);
  await expectDelivered(3, 4);
});

it('lets other topics pass a disk that keeps failing, and still answers in order', async () => {
  const { a, b, device, publish, retry, expectAnswers, expectDelivered } = await start();
  a.rejection = { refused: 'storage', message: 'EIO' };
  await publish('a', 1);
  await publish('b', 2, { qos: 2 });
  for (let attempt = 0; attempt < 7; attempt++) {
    expect(b.logEndOffset).toBe(0);
    retry();
    await ping(device);
  }
  await expectDelivered(2);
  await publish('a', 3);
  await publish('a/other', 4);
  await publish('b', 5);
  await expectDelivered(5);
  await publish('b', 6, { qos: 0 });
  await expectDelivered(6);
  a.rejection = undefined;
  device.send(publishPacket('a/new', { messageId: 7, payload: '7' }));
  await expectAnswers(1, 2, 3, 4, 5, 7);
  await expectDelivered(1, 3, 4, 7);
});

it('answers in order, without a second copy, a publish that was stored before an earlier one failed', async () => {
  const { hub, a, b, device, publish, retry, expectAnswers } = await start();
  a.rejection = undefined;
  hub.flushMode = 'manual';
  await publish('a', 1);
  await publish('b', 2);
  await publish('$SYS/final', 3);
  b.flush();
  a.fail({ refused: 'storage', message: 'flush failed' });
  await ping(device);
  hub.flushMode = 'immediate';
  retry();
  await expectAnswers(1, 2);
  expect(await device.expect('puback')).toMatchObject({ messageId: 3, reasonCode: 0x90 });
  expect([a.highWatermark, b.highWatermark]).toEqual([1, 1]);
});

it('resolves a topic alias when the publish arrives', async () => {
  const { a, b, publish, retry, expectAnswers } = await start();
  for (const [index, topic] of ['a', '', 'b'].entries())
    await publish(topic, index + 1, { properties: { topicAlias: 1 } });
  a.rejection = undefined;
  retry();
  await expectAnswers(1, 2, 3);
  expect([a.highWatermark, b.highWatermark]).toEqual([2, 1]);
});

it('retries the creation of a topic', async () => {
  const { hub, device, publish, retry, expectAnswers } = await start();
  hub.topics.ensureError = { error: 'storage', message: 'no' };
  await publish('new', 1);
  retry();
  await ping(device);
  hub.topics.ensureError = undefined;
  retry();
  await expectAnswers(1);
});

it('lets QoS 0 pass, except on the topic of a waiting publish', async () => {
  const { counters, publish, expectDelivered } = await start();
  await publish('a', 1);
  await publish('b/waiting', 2);
  await publish('b/waiting', 3, { qos: 0 });
  await publish('b/other', 4, { qos: 0 });
  await expectDelivered(4);
  expect(counters.publishesRefused).toBe(1);
});

it('serves commands beyond the memory limit, and closes only after the fault', async () => {
  const { a, device, watcher, counters, publish, retry, expectAnswers } = await start(5, {
    unstoredBytesMax: 1000,
    inflightMax: 1,
  });
  for (const id of [1, 2, 3, 4]) await publish('a', id);
  expect(counters.publishesWaiting).toBe(2);
  device.send({ cmd: 'subscribe', messageId: 9, subscriptions: [{ topic: 'b', qos: 1 }] });
  await device.expect('suback');
  for (let messageId = 1; messageId <= 5; messageId++) {
    retry();
    watcher.send(publishPacket('b', { messageId }));
    device.send({ cmd: 'puback', messageId: (await device.expect('publish')).messageId });
  }
  a.rejection = undefined;
  retry();
  await expectAnswers(1, 2);
  retry();
  expect(await device.end()).toEqual([]);
});

it('closes after a pause if no publish fits', async () => {
  const { hub, device, publish } = await start(5, { unstoredBytesTotalMax: 100 });
  await publish('a', 1);
  hub.clock.advance(4999);
  await ping(device);
  hub.clock.advance(1);
  expect(await device.end()).toEqual([]);
});

it('closes, and retries nothing more, if a retry may have been stored', async () => {
  const { a, b, device, counters, publish, retry } = await start();
  await publish('a', 1, { qos: 2 });
  await publish('b', 2);
  a.rejection = { refused: 'timeout', message: 'no reply', isUncertain: true };
  retry();
  expect(await device.end()).toEqual([]);
  a.rejection = undefined;
  retry();
  expect([a.logEndOffset, b.logEndOffset, counters.publishesWaiting]).toEqual([0, 0, 0]);
});

it('closes instead of retrying under a new broker epoch, because the client may have moved', async () => {
  const { hub, a, device, publish, retry } = await start();
  await publish('a', 1);
  a.rejection = undefined;
  hub.cluster.multiNode = { dataPlane: { brokerEpoch: 2 } };
  hub.clock.advance(100);
  hub.cluster.multiNode = undefined;
  expect(await device.end()).toEqual([]);
  retry();
  expect(a.logEndOffset).toBe(0);
});

const BRIDGED = { properties: { userProperties: { 'polylog.via': 'AbC123' } } };

it('lets the publish of a current bridge wait', async () => {
  const { client, hub, frontEnd } = await serve();
  (hub.topics.getOrCreate('a').partitions[0] as FakePartition).rejection = FULL;
  const bridge = await client(5, { properties: { requestProblemInformation: true } });
  bridge.send(publishPacket('a', { messageId: 1, ...BRIDGED }));
  await ping(bridge);
  await ping(bridge);
  expect(frontEnd.counters.publishesWaiting).toBe(1);
});
