// A device's backlog against its quota and against a slow disk. At one message a second, its bucket holds 600.
import { describe, expect, it } from 'vitest';
import { FINAL_INPUT_MS_MAX } from '../../../../../protocols/mqtt/server/input/final-input.ts';
import { InputLosses } from '../../../../../protocols/mqtt/server/input/input-losses.ts';
import { InputBudget } from '../../../../../protocols/mqtt/wire/limits/input-budget.ts';
import { CLIENTS_MAX, REPORTED_MS } from '../../../../../protocols/mqtt/wire/limits/recent-clients.ts';
import { nextTurn } from '../../../../../storage/base/event-loop.ts';
import { TestClock } from '../../../../helpers/clocks.ts';
import { publish, publishPacket, subscribe } from '../../../../helpers/mqtt-operations.ts';
import { untilTrue } from '../../../../helpers/wait.ts';
import { ping } from '../../sessions/persistence/sessions-fixture.ts';
import { readings, serveDevices, TOPIC } from './upload-fixture.ts';

const ONE_A_SECOND = { producer_message_rate: 1 };
const BUCKET = 600;
const WILL = { topic: 'status/pump', payload: 'offline', qos: 0, retain: false };
const DISCONNECT = { cmd: 'disconnect' } as const;

describe('an upload beyond the bucket', () => {
  it('continues at the rate after the client has closed, and nothing resets the client', async () => {
    const broker = await serveDevices(ONE_A_SECOND);
    const device = await broker.device({ keepalive: 2 });
    await broker.upload(device, [...readings(BUCKET + 20), DISCONNECT]);
    await broker.stored(BUCKET);
    broker.hub.clock.advance(10_000);
    expect(broker.partition.logEndOffset).toBe(BUCKET + 10);
    broker.hub.clock.advance(10_000);
    expect(await device.end()).toEqual([]);
    expect(broker.partition.logEndOffset).toBe(BUCKET + 20);
    expect(broker.losses()).toEqual([]);
  });

  it('is stored before a takeover, with its DISCONNECT, and the next connection pays for it', async () => {
    const broker = await serveDevices(ONE_A_SECOND);
    await broker.upload(await broker.device({ will: WILL }), [...readings(BUCKET + 100), DISCONNECT]);
    const next = await broker.device();
    expect(broker.partition.logEndOffset).toBe(BUCKET + 100);
    await broker.upload(next, readings(1, 1));
    broker.hub.clock.advance(100_000);
    expect(broker.partition.logEndOffset).toBe(BUCKET + 100);
    broker.hub.clock.advance(1000);
    await next.expect('puback');
    expect(broker.hub.topics.get('status')).toBeUndefined();
    expect(broker.losses()).toEqual([]);
  });

  it.each([10, 2000])('does not lock out a device whose will has %i bytes', async (willBytes) => {
    const broker = await serveDevices(ONE_A_SECOND);
    await broker.upload(await broker.device(), readings(BUCKET + 500));
    await broker.device();
    const next = await broker.device({ will: { ...WILL, payload: Buffer.alloc(willBytes) } });
    expect(next.connack.returnCode).toBe(0);
  });

  it.each(['reset', 'shutdown'])('is stored at a %s', async (ending) => {
    const broker = await serveDevices(ONE_A_SECOND);
    const device = await broker.device();
    await broker.upload(device, readings(BUCKET + 100));
    if (ending === 'reset') device.socket.resetAndDestroy();
    else await broker.frontEnd.drain();
    await broker.stored(BUCKET + 100);
    expect(broker.counters.discardedAtQos0).toBe(0);
  });

  it('gains a device that reconnects in a loop one more bucket, and the rest is counted and named', async () => {
    const broker = await serveDevices(ONE_A_SECOND);
    for (let round = 0; round < 5; round++) await broker.upload(await broker.device(), readings(500));
    await broker.device();
    await untilTrue(() => broker.partition.logEndOffset + broker.counters.discardedAtQos0 === 2500);
    expect(broker.partition.logEndOffset).toBeGreaterThanOrEqual(2 * BUCKET - 1);
    expect(broker.partition.logEndOffset).toBeLessThanOrEqual(2 * BUCKET);
    expect(broker.losses()).toMatchObject([
      { clientId: 'pump', count: broker.counters.discardedAtQos0, cause: 'throttled', mayBeMore: false },
    ]);
  });

  it('at QoS 1 is left for the client to send again, and is counted without a problem', async () => {
    const broker = await serveDevices(ONE_A_SECOND);
    await broker.upload(await broker.device(), readings(BUCKET + 100, 1));
    await broker.stored(BUCKET);
    await broker.device();
    await untilTrue(() => broker.counters.discardedUnacknowledged === 100);
    expect(broker.partition.logEndOffset).toBe(BUCKET);
    expect(broker.losses()).toEqual([]);
  });
});

describe.each([
  ['a quota', ONE_A_SECOND, {}, BUCKET],
  ['the rate limit', undefined, { publishRateMax: 1 }, 1],
])('behind publishes that %s delays', (_name, rates, options, burst) => {
  it('PUBACK and PINGREQ are handled at once, and the publishes keep their order', async () => {
    const broker = await serveDevices(rates, { ...options, inflightMax: 1 });
    const device = await broker.device();
    const backend = await broker.client(4);
    await subscribe(device, 'commands/pump');
    await subscribe(backend, { topic: TOPIC, qos: 0 });
    const upload = readings(burst + 30);
    await broker.upload(device, upload.slice(0, -20));
    for (const [index, value] of ['open', 'close'].entries()) {
      await broker.hub.produce('commands', { key: 'commands/pump', value });
      const { payload, messageId } = await device.expect('publish');
      expect(`${payload}`).toBe(value);
      const next = upload.slice(-20).slice(10 * index, 10 * index + 10);
      await broker.upload(device, [...next.slice(0, 5), { cmd: 'puback', messageId }, ...next.slice(5)]);
      await ping(device);
    }
    await broker.stored(burst);
    expect(broker.partition.logEndOffset).toBe(burst);
    broker.hub.clock.advance(30_000);
    for (const { payload } of upload) expect(`${(await backend.expect('publish')).payload}`).toBe(payload);
  });

  it('an invalid packet closes the connection only in its turn', async () => {
    const broker = await serveDevices(rates, options);
    const device = await broker.device();
    await broker.upload(device, [...readings(burst + 2), '30 ff ff ff ff 01', { cmd: 'pingreq' }]);
    await broker.stored(burst);
    broker.hub.clock.advance(2000);
    expect(await device.end()).toEqual([]);
    expect(broker.partition.logEndOffset).toBe(burst + 2);
  });
});

it('a device in a loop takes a bounded part of the input budget, and is kept alive', async () => {
  const inputBytesTotalMax = 2 * 1024 * 1024;
  const broker = await serveDevices({ producer_byte_rate: 1 }, { inputBytesTotalMax });
  const device = await broker.device({ keepalive: 2 });
  device.send(...readings(300, 0, 10_000));
  await untilTrue(() => broker.counters.bytesReceived >= inputBytesTotalMax / 16);
  const other = await broker.client(4);
  for (let second = 0; second < 12; second++) {
    for (let turn = 0; turn < 5; turn++) await ping(other);
    broker.hub.clock.advance(1000);
  }
  await device.until(() => device.received.filter(({ cmd }) => cmd === 'pingresp').length >= 10);
  expect(broker.counters.bytesReceived).toBeGreaterThan(inputBytesTotalMax / 6);
  expect(broker.counters.bytesReceived).toBeLessThan(inputBytesTotalMax / 3);
  expect(broker.counters.memoryEvictions).toBe(0);

  // The hub notices the reset at a write, and cannot tell what the kernel has discarded.
  device.socket.resetAndDestroy();
  while (broker.losses().length === 0) {
    await ping(other);
    broker.hub.clock.advance(1000);
  }
  expect(broker.losses()).toMatchObject([{ clientId: 'pump', cause: 'throttled', mayBeMore: true }]);
  expect(broker.counters.uploadsTruncated).toBe(1);
});

describe('clients in a loop', () => {
  const MIB = 1024 * 1024;

  it("leave room to read the next throttled client's PINGREQ", async () => {
    const broker = await serveDevices(undefined, { publishRateMax: 1, inputBytesTotalMax: 16 * MIB });
    // Each may read 2 MiB ahead, so four would fill the half of the budget that is available.
    for (const expectedMib of [1.5, 3.5, 5.5, 6.5]) {
      (await broker.client(4)).send(...readings(30, 0, 100_000));
      await untilTrue(() => broker.counters.bytesReceived >= expectedMib * MIB);
    }
    const device = await broker.device();
    for (let turn = 0; turn < 50; turn++) await ping(device);
    await broker.upload(device, readings(3));
    await ping(device);
    expect(broker.counters.memoryEvictions).toBe(0);
  });

  it('share one allowance if they have the same user', () => {
    const budget = new InputBudget(16 * MIB);
    for (let index = 0; index < 4; index++) budget.set({ onInputEvicted() {} }, 'looping', MIB, false);
    expect(budget.hasSpareRoom('looping', 0)).toBe(false);
    expect(budget.hasSpareRoom('pump', 0)).toBe(true);
  });
});

describe('an upload that waits for the disk', () => {
  async function setUp() {
    const broker = await serveDevices(undefined, { receiveMaximum: 10 });
    broker.hub.flushMode = 'manual';
    const device = await broker.device();
    await broker.upload(device, readings(100));
    return { broker, device };
  }

  it.each(['takeover', 'reset', 'shutdown'])('is stored before a %s', async (ending) => {
    const { broker, device } = await setUp();
    const { counters, partition } = broker;
    if (ending === 'reset') device.socket.resetAndDestroy();
    const ended = ending === 'takeover' ? broker.device() : ending === 'shutdown' && broker.frontEnd.drain();
    if (ending === 'takeover') await untilTrue(() => counters.received[1] === 2);
    for (let turn = 0; turn < 10; turn++) await nextTurn();
    expect(partition.logEndOffset).toBe(10);
    broker.hub.flushMode = 'immediate';
    partition.flush();
    await ended;
    await broker.stored(100);
    expect(counters.discardedAtQos0).toBe(0);
  });

  it("does not hide the client's PINGREQ for more than half its keep alive", async () => {
    const broker = await serveDevices(undefined, { receiveMaximum: 10 });
    broker.hub.flushMode = 'manual';
    const device = await broker.device({ keepalive: 4 });
    await broker.upload(device, readings(20));
    device.send(...readings(200, 0, 1000), { cmd: 'pingreq' });
    broker.hub.clock.advance(2000);
    await device.expect('pingresp');
    expect(broker.counters.received[12]).toBe(1);
    broker.hub.flushMode = 'immediate';
    broker.partition.flush();
    await broker.stored(220);
  });

  it('is not read ahead while it advances quickly', async () => {
    const broker = await serveDevices(undefined, { receiveMaximum: 10 });
    const { hub, partition, counters } = broker;
    const other = await broker.client(4);
    const device = await broker.device({ keepalive: 4 });
    hub.flushMode = 'manual';
    await broker.upload(device, readings(20));
    hub.clock.advance(1000);
    hub.flushMode = 'immediate';
    partition.flush();
    await broker.upload(device, readings(17, 0, 1_000_000));
    await broker.stored(37);
    hub.flushMode = 'manual';
    await broker.upload(device, [...readings(20), { cmd: 'pingreq' }]);
    hub.clock.advance(1000);
    await ping(other);
    expect(counters.received[12]).toBe(1);
    hub.clock.advance(1000);
    await device.expect('pingresp');
    hub.flushMode = 'immediate';
    partition.flush();
  });

  it('delays a takeover only for a limited time, and is then counted and named', async () => {
    const { broker } = await setUp();
    const next = broker.device();
    await untilTrue(() => broker.counters.received[1] === 2);
    broker.hub.clock.advance(FINAL_INPUT_MS_MAX);
    await next;
    await untilTrue(() => broker.losses().length > 0);
    expect(broker.losses()).toMatchObject([{ clientId: 'pump', count: 90, cause: 'unhandled' }]);
    broker.partition.flush();
  });
});

describe('other losses at QoS 0', () => {
  it('names a device whose packet is too large, and counts the publishes behind it', async () => {
    const broker = await serveDevices(undefined, { packetBytesMax: 1000 });
    const device = await broker.device();
    device.send(...readings(1, 0, 2000), ...readings(3), ...readings(2, 1));
    await untilTrue(() => broker.losses().length > 0);
    expect(broker.losses()).toMatchObject([{ clientId: 'pump', count: 4 }]);
    expect(broker.counters.discardedUnacknowledged).toBe(2);
  });

  it('names a device whose messages the log refuses', async () => {
    const broker = await serveDevices(undefined);
    broker.partition.rejection = { refused: 'storage', message: 'The disk is full' };
    const device = await broker.device();
    device.send(...readings(3));
    await untilTrue(() => broker.counters.publishesRefused === 3);
    expect(broker.losses()).toMatchObject([{ clientId: 'pump', count: 3, cause: 'refused' }]);
  });

  it('does not blame the hub for a packet that a power cut has truncated', async () => {
    const broker = await serveDevices(undefined);
    const device = await broker.device();
    await publish(device, TOPIC);
    device.socket.end(device.encode(publishPacket(TOPIC, { qos: 0 })).subarray(0, -1));
    await untilTrue(() => broker.frontEnd.listeners()[0].connections === 0);
    expect(broker.counters.discardedAtQos0).toBe(0);
    expect(broker.losses()).toEqual([]);
  });

  it('remembers a bounded number of clients for an hour', () => {
    const clock = new TestClock();
    const losses = new InputLosses(clock);
    const add = (clientId: string) =>
      losses.add({ clientId, owner: undefined, count: 1, mayBeMore: false, cause: 'refused' });
    for (let index = 0; index <= CLIENTS_MAX; index++) add(`pump-${index}`);
    expect(losses.recent()).toHaveLength(CLIENTS_MAX);
    clock.advance(REPORTED_MS - 1);
    add('pump-1');
    clock.advance(1);
    expect(losses.recent()).toMatchObject([{ clientId: 'pump-1', count: 2 }]);
  });
});
