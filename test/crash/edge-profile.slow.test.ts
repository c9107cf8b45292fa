// The profile of `init --edge`: what a power cut or a failed flush can lose, and which clients wait for a flush.
import { expect, it, onTestFinished, vi } from 'vitest';
import { createMqttFrontEnd } from '../../protocols/mqtt/front-end.ts';
import { edgeSections } from '../../src/cli/init/profiles.ts';
import { timers } from '../../storage/base/timers.ts';
import { SAMPLE_RECORDS } from '../../storage/write/flush-linger.ts';
import { TestClock } from '../helpers/clocks.ts';
import { FaultyFileSystem } from '../helpers/faulty-file-system.ts';
import { brokerConfigOf } from '../helpers/hub.ts';
import { connect, publish, publishPacket, subscribe } from '../helpers/mqtt-operations.ts';
import { turns } from '../helpers/turns.ts';
import { untilTrue } from '../helpers/wait.ts';
import { copyAsIfKilled, openTestHub, temporaryDirectory } from '../src/hub/hub-fixture.ts';

const LINGER_MS = 250;
const PAUSE_MS = 1000;

async function start(directory = temporaryDirectory(), files = new FaultyFileSystem([directory])) {
  const config = brokerConfigOf(directory, await edgeSections());
  const { flushLingerMs, unacknowledgedFlushMs, journalBytes } = config.storage;
  const clock = new TestClock();
  const { hub, store } = await openTestHub(directory, {
    clock,
    fileSystem: files.process(),
    storage: { flushLingerMs, unacknowledgedFlushMs, journalBytes },
    topics: config.topics,
  });
  const frontEnd = createMqttFrontEnd(hub, config.mqtt);
  const { port } = await frontEnd.listen({ name: 'mqtt', host: '127.0.0.1', port: 0, connectionsMax: 200 });
  onTestFinished(() => frontEnd.close());
  return {
    hub,
    store,
    clock,
    files,
    connect: () => connect(port),
    log: (topic = 'plant') => hub.topics.get(topic).partitions[0].log,
    /** Starts a hub on the data that a power cut would leave now. */
    cutPower() {
      const copy = copyAsIfKilled(directory);
      const image = [...files.durableImage()].map(([path, bytes]) => [path.replace(directory, copy), bytes]);
      return start(copy, FaultyFileSystem.of(new Map(image)));
    },
  };
}

/** A hub with enough occasional messages to linger. A linger lasts until the test or the hub ends it. */
async function startLingering() {
  const running = await start();
  const device = await running.connect();
  for (const topic of ['plant/0', 'lights/0']) await publish(device, topic);
  const { setTimeout } = timers;
  const lingers = [];
  const spy = vi
    .spyOn(timers, 'setTimeout')
    .mockImplementation((callback, ms) =>
      ms === LINGER_MS ? { index: lingers.push(callback) } : setTimeout(callback, ms),
    );
  onTestFinished(() => {
    spy.mockRestore();
    running.store.context.linger.end();
  });
  for (let count = 0; count < 2 * SAMPLE_RECORDS; count++) {
    running.clock.advance(10);
    running.store.context.linger.admits(PAUSE_MS);
  }
  /** Resolves when the hub has appended the message. */
  const send = async (client, topic, fields) => {
    const log = running.log(topic.split('/')[0]);
    const end = log.logEndOffset;
    client.send(publishPacket(topic, fields));
    await untilTrue(() => log.logEndOffset > end);
  };
  return { ...running, device, send, lingers, endLinger: () => lingers.at(-1)() };
}

it('keeps 100 of 100 acknowledged readings through a power cut, with one flush', async () => {
  const running = await startLingering();
  const devices = await Promise.all(Array.from({ length: 100 }, running.connect));
  running.clock.advance(PAUSE_MS);
  for (const [index, device] of devices.entries()) await running.send(device, `plant/${index}`);
  await turns(20);
  expect(devices.flatMap(({ received }) => received.slice(1))).toEqual([]);
  expect([running.lingers.length, running.log().flushedOffset]).toEqual([1, 1]);
  running.endLinger();
  for (const device of devices) expect(await device.expect('puback')).toMatchObject({ reasonCode: 0 });
  expect((await running.cutPower()).log().logEndOffset).toBe(101);
});

it('stores an acknowledged command whose flush fails at first', async () => {
  const running = await start();
  const backend = await running.connect();
  await publish(backend, 'plant/valve', { payload: 'open', retain: true });
  running.files.arm({ kind: 'write-fails', code: 'EIO', afterBytes: 0 }, { kind: 'datasync-fails' });
  backend.send(publishPacket('plant/valve', { payload: 'close', retain: true }));
  await untilTrue(() => {
    running.clock.advance(10);
    return backend.received.length === 3;
  });
  expect(backend.received.at(-1)).toMatchObject({ cmd: 'puback', reasonCode: 0 });
  const valve = await (await running.cutPower()).connect();
  await subscribe(valve, 'plant/valve');
  expect(`${(await valve.expect('publish')).payload}`).toBe('close');
});

it('flushes at once for a client that sends again when it is acknowledged', async () => {
  const { device, clock, send, lingers, endLinger } = await startLingering();
  clock.advance(PAUSE_MS);
  await send(device, 'plant/1');
  clock.advance(LINGER_MS);
  endLinger();
  await device.expect('puback');
  for (let count = 0; count < 20; count++) {
    // The round trip of a slow link.
    clock.advance(200);
    expect(await publish(device, 'plant/1')).toBe(0);
  }
  expect(lingers).toHaveLength(1);
});

it.each([0, 1])('flushes at once for a client that fills its window at QoS %i', async (qos) => {
  const running = await startLingering();
  const uploader = await running.connect();
  const { receiveMaximum } = uploader.connack.properties;
  running.clock.advance(PAUSE_MS);
  await running.send(running.device, 'plant/1');
  uploader.send(
    ...Array.from({ length: receiveMaximum }, (_, index) =>
      publishPacket('plant/2', { qos, messageId: index + 1 }),
    ),
  );
  await running.device.expect('puback');
  await untilTrue(() => running.log().highWatermark === 2 + receiveMaximum);
});

it('delivers QoS 0 before its flush, which follows within 10 seconds', async () => {
  const running = await startLingering();
  const lamp = await running.connect();
  await subscribe(lamp, { topic: 'lights/#', qos: 0 });
  for (let count = 0; count < 10; count++) {
    await running.send(running.device, 'lights/1', { qos: 0, retain: true });
    await lamp.expect('publish');
  }
  await untilTrue(() => running.files.isIdle);
  expect([running.lingers.length, running.log('lights').flushedOffset]).toEqual([0, 1]);
  // A reader has seen the offsets of the lost messages, so they are not used again.
  const restarted = await running.cutPower();
  await publish(await restarted.connect(), 'lights/1');
  expect(restarted.log('lights').logEndOffset).toBeGreaterThan(12);
  running.clock.advance(10_000);
  await untilTrue(() => running.log('lights').flushedOffset === 11);
});

it('lets neither QoS 0 nor QoS 1 change the other’s flush', async () => {
  const running = await startLingering();
  const chatty = await running.connect();
  running.clock.advance(PAUSE_MS);
  // In one read, so that the QoS 1 message joins a write that needed no flush.
  running.device.send(publishPacket('plant/1', { qos: 0 }), publishPacket('plant/1'));
  await untilTrue(() => running.log().logEndOffset === 3);
  for (const topic of ['plant/2', 'lights/2', 'plant/2']) await running.send(chatty, topic, { qos: 0 });
  await untilTrue(() => running.log('lights').highWatermark === 2);
  await turns(20);
  expect([running.log().flushedOffset, running.device.received.length]).toEqual([1, 3]);
  running.endLinger();
  await running.device.expect('puback');
  expect(running.log().flushedOffset).toBe(5);
});

it('keeps an acknowledged retained message if a power cut loses its QoS 0 successor', async () => {
  const running = await start();
  const device = await running.connect();
  await subscribe(device, { topic: 'plant/#', qos: 0 });
  for (const payload of ['old', 'acknowledged', 'unflushed']) {
    device.send(publishPacket('plant/1', { payload, retain: true, qos: payload === 'unflushed' ? 0 : 1 }));
    await untilTrue(() => device.received.some((packet) => `${packet.payload}` === payload));
  }
  const subscriber = await (await running.cutPower()).connect();
  await subscribe(subscriber, 'plant/1');
  expect(`${(await subscriber.expect('publish')).payload}`).toBe('acknowledged');
});
